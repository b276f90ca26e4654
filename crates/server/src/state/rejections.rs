//! Adds what the state knows to the pool's rejections.

use std::mem;

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::outcome::Refusal;

use crate::convert::rejections;
use crate::convert::visibility::Visibility;
use crate::state::AppState;

/// Bounds the search for a similar quota name. It compares this many names from the start of the
/// list, and as many with the same first character.
const CANDIDATES_MAX: usize = 500;

impl AppState {
    /// Builds the error response. A full cluster is blamed on its disks if they are the cause.
    pub(crate) fn refusal(&self, refusal: Refusal) -> ProblemDetails {
        if refusal == Refusal::ClusterFull && self.replica.are_disks_full() {
            let detail = "the nodes' disks are almost full; `fermata cluster health` names them";
            return ProblemDetails::new(ErrorCode::ClusterFull, detail);
        }
        rejections::refusal(refusal)
    }

    /// Like [`Self::refusal`]. For an unknown quota, it suggests the closest visible name.
    pub(crate) fn rejection(&self, refusal: Refusal, visibility: &Visibility) -> ProblemDetails {
        let closest = match &refusal {
            Refusal::UnknownQuota { quota } => self.closest_quota(quota, visibility),
            _ => None,
        };
        let mut problem = self.refusal(refusal);
        if let Some(name) = closest {
            problem.detail = format!("{}; did you mean \"{name}\"?", problem.detail);
        }
        problem
    }

    /// Like [`Self::rejection`] for the items of a batch, which get one search in total.
    pub(crate) fn batch_rejections<'a>(
        &'a self,
        visibility: &'a Visibility,
    ) -> impl FnMut(Refusal) -> ProblemDetails + 'a {
        let mut has_searched = false;
        move |refusal| {
            let is_unknown = matches!(refusal, Refusal::UnknownQuota { .. });
            match is_unknown && !mem::replace(&mut has_searched, true) {
                true => self.rejection(refusal, visibility),
                false => self.refusal(refusal),
            }
        }
    }

    pub(crate) fn unknown_quota(&self, name: &str, visibility: &Visibility) -> ProblemDetails {
        self.rejection(Refusal::UnknownQuota { quota: name.into() }, visibility)
    }

    fn closest_quota(&self, given: &str, visibility: &Visibility) -> Option<Box<str>> {
        let initial: String = given.chars().take(1).collect();
        let names: Vec<Box<str>> = self.replica.read(|pool| {
            if let Some(names) = visibility.quotas(pool) {
                return names.into_iter().map(Into::into).collect();
            }
            let first = pool.quotas("").take(CANDIDATES_MAX);
            let quotas = first.chain(pool.quotas(&initial).take(CANDIDATES_MAX));
            quotas.map(|it| it.definition.name.clone()).collect()
        });
        let given = given.to_lowercase();
        let edits = |name: &str| strsim::osa_distance(&given, &name.to_lowercase());
        names.into_iter().min_by_key(|name| edits(name))
    }
}

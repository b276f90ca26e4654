//! Adds what the state knows to the pool's rejections.

use std::mem;

use fermata_api::problem::ProblemDetails;
use fermata_pool::outcome::Refusal;

use crate::convert::rejections;
use crate::state::AppState;

/// How many of the first names are compared, and how many of those with the same first character.
const CANDIDATES_MAX: usize = 500;

impl AppState {
    /// Builds the problem. That of an unknown quota has the closest name.
    pub(crate) fn rejection(&self, refusal: Refusal) -> ProblemDetails {
        let closest = match &refusal {
            Refusal::UnknownQuota { quota } => self.closest_quota(quota),
            _ => None,
        };
        let mut problem = rejections::refusal(refusal);
        if let Some(name) = closest {
            problem.detail = format!("{}; did you mean \"{name}\"?", problem.detail);
        }
        problem
    }

    /// Like [`Self::rejection`] for the items of a batch, which get one search in total.
    pub(crate) fn batch_rejections(&self) -> impl FnMut(Refusal) -> ProblemDetails + '_ {
        let mut has_searched = false;
        move |refusal| {
            let is_unknown = matches!(refusal, Refusal::UnknownQuota { .. });
            match is_unknown && !mem::replace(&mut has_searched, true) {
                true => self.rejection(refusal),
                false => rejections::refusal(refusal),
            }
        }
    }

    pub(crate) fn unknown_quota(&self, name: &str) -> ProblemDetails {
        self.rejection(Refusal::UnknownQuota { quota: name.into() })
    }

    fn closest_quota(&self, given: &str) -> Option<Box<str>> {
        let initial: String = given.chars().take(1).collect();
        let names: Vec<Box<str>> = self.replica.read(|pool| {
            let first = pool.quotas("").take(CANDIDATES_MAX);
            let quotas = first.chain(pool.quotas(&initial).take(CANDIDATES_MAX));
            quotas.map(|it| it.definition.name.clone()).collect()
        });
        let given = given.to_lowercase();
        let edits = |name: &str| strsim::osa_distance(&given, &name.to_lowercase());
        names.into_iter().min_by_key(|name| edits(name))
    }
}

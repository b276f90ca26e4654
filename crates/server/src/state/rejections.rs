//! Adds what the state knows to the pool's rejections.

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::outcome::Refusal;

use crate::convert::rejections;
use crate::convert::visibility::Visibility;
use crate::state::AppState;

/// Bounds the search for a similar quota name. It compares this many names from the start of the
/// list, and as many with the same first character.
const CANDIDATES_MAX: usize = 500;

/// How many distinct unknown quota names of one batch get a suggestion.
const SUGGESTIONS_MAX: usize = 4;

/// Which unknown quotas of one request get a suggested name. Each suggestion costs a search.
pub(crate) enum Suggestions {
    /// The first few distinct names, wherever they occur. Has the problems built so far.
    ForEachName(Vec<(Refusal, ProblemDetails)>),
    /// Only the first occurrence of any name.
    ForFirst,
    Exhausted,
}

impl Suggestions {
    /// Like [`AppState::rejection`], but without a suggestion once the searches are used up.
    pub(crate) fn rejection(
        &mut self,
        app: &AppState,
        refusal: Refusal,
        visibility: &Visibility,
    ) -> ProblemDetails {
        if !matches!(refusal, Refusal::UnknownQuota { .. }) {
            return app.refusal(refusal);
        }
        match self {
            Self::ForEachName(known) => {
                if let Some((_, problem)) = known.iter().find(|(it, _)| *it == refusal) {
                    return problem.clone();
                }
                if known.len() == SUGGESTIONS_MAX {
                    return app.refusal(refusal);
                }
                let problem = app.rejection(refusal.clone(), visibility);
                known.push((refusal, problem.clone()));
                problem
            }
            Self::ForFirst => {
                *self = Self::Exhausted;
                app.rejection(refusal, visibility)
            }
            Self::Exhausted => app.refusal(refusal),
        }
    }
}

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

    pub(crate) fn unknown_quota(&self, name: &str, visibility: &Visibility) -> ProblemDetails {
        self.rejection(Refusal::UnknownQuota { quota: name.into() }, visibility)
    }

    fn closest_quota(&self, given: &str, visibility: &Visibility) -> Option<Box<str>> {
        let initial: String = given.chars().take(1).collect();
        let names: Vec<Box<str>> = self.replica.read(|state| {
            if let Some(names) = visibility.quotas(state) {
                return names.into_iter().map(Into::into).collect();
            }
            let first = state.quotas("").take(CANDIDATES_MAX);
            let quotas = first.chain(state.quotas(&initial).take(CANDIDATES_MAX));
            quotas.map(|it| it.definition.name.clone()).collect()
        });
        let given = given.to_lowercase();
        let edits = |name: &str| strsim::osa_distance(&given, &name.to_lowercase());
        names.into_iter().min_by_key(|name| edits(name))
    }
}

//! Decides which event filter a `PUT` of a worker leaves (S184, S205).

use std::collections::BTreeSet;

use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::worker::EventFilters;

use crate::convert::from_api;

pub(super) struct FilterEdit {
    /// An edit that omits the field keeps the filter.
    pub(super) given: Option<Vec<String>>,
    pub(super) is_admin: bool,
    /// A worker sends it at its start. Without API keys, that worker is an admin too.
    pub(super) is_registration: bool,
    /// It names a revision, so its sender has read the worker first.
    pub(super) is_conditional: bool,
}

impl FilterEdit {
    pub(super) fn into_attribute(
        self,
        state: &ClusterState,
        id: &str,
    ) -> Result<Option<Attribute>, ProblemDetails> {
        let stored = state.worker_events(id);
        // Sending back what was read, as with another `max_jobs`, must not make the worker's list an admin's.
        let is_echo = |given: &Vec<String>| {
            let stored = BTreeSet::from_iter(stored.iter().map(|it| &**it));
            self.is_conditional
                && !self.is_registration
                && !given.is_empty()
                && BTreeSet::from_iter(given.iter().map(String::as_str)) == stored
        };
        let given = self.given.as_ref().filter(|given| !is_echo(given));
        let given = given.map(|given| event_names(given)).transpose()?;
        let known = state.worker_event_filters(id).cloned();
        if known.is_none() && given.is_none() && !self.is_registration {
            return Ok((!stored.is_empty()).then(|| Attribute::Events(stored.to_vec())));
        }
        let mut filters = known.unwrap_or_else(|| self.guess_author(state, id));
        match given {
            Some(given) if self.is_admin && !self.is_registration => filters.admin = given,
            Some(given) => filters.worker = given,
            None if self.is_registration => filters.worker.clear(),
            None => {}
        }
        if filters == EventFilters::default() {
            return Ok(None);
        }
        Ok(Some(Attribute::EventFilters(Box::new(filters))))
    }

    /// A filter from format 6 has no author. It counts as an admin's wherever that format kept it
    /// against this sender.
    fn guess_author(&self, state: &ClusterState, id: &str) -> EventFilters {
        let stored = state.worker_events(id).to_vec();
        let is_admins = match &self.given {
            Some(_) if self.is_admin => !self.is_registration,
            Some(_) => state.admin_groups(id).is_some(),
            None => !state.is_self_registered(id),
        };
        let (admin, worker) = if is_admins {
            (stored, Vec::new())
        } else {
            (Vec::new(), stored)
        };
        EventFilters { admin, worker }
    }
}

fn event_names(given: &[String]) -> Result<Vec<Box<str>>, ProblemDetails> {
    let names = given.iter().enumerate();
    names
        .map(|(position, name)| from_api::id(&format!("events[{position}]"), name))
        .collect()
}

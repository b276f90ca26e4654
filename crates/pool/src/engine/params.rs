//! Stores job parameters, and shares those that jobs inherit from an event (S56).

use crate::collections::digest::hash_of;
use crate::model::command::Launch;
use crate::model::job::{JobNumber, Params};
use crate::model::job_spec::Terms;
use crate::state::Pool;
use crate::state::index::usage::SharedRow;

/// Keys depend only on the content, so editing or deleting an event needs no bookkeeping.
pub(crate) fn params_key(params: &[u8]) -> u64 {
    hash_of(serde_bytes::Bytes::new(params))
}

impl Pool {
    pub(super) fn store_params(&mut self, number: JobNumber, launch: &Launch, terms: &Terms) {
        if let Some(own) = &launch.params {
            self.params.insert(number, Params(own.clone()));
            return;
        }
        let event = terms.event.as_ref().and_then(|id| self.events.get(id));
        let Some(inherited) = event.and_then(|stored| stored.event.params.as_ref()) else {
            return;
        };
        if self.features().shares_inherited_params() {
            let key = params_key(inherited);
            if self.shared_params.get(&key).is_none() {
                self.shared_params.insert(key, Params(inherited.clone()));
            }
            // After a hash collision, the job gets its own copy.
            if self
                .shared_params
                .get(&key)
                .is_some_and(|it| it.0 == *inherited)
            {
                self.params_keys.insert(number, key);
                return;
            }
        }
        self.params.insert(number, Params(inherited.clone()));
    }

    /// Removes the parameters of a job whose usage was already subtracted.
    pub(super) fn remove_params(&mut self, number: JobNumber) {
        self.params.remove(&number);
        if let Some(key) = self.params_keys.remove(&number)
            && !self.index.usage.all.refers_to(SharedRow::Params(key))
        {
            self.shared_params.remove(&key);
        }
    }

    pub(crate) fn params_of(&self, number: JobNumber) -> Option<&[u8]> {
        let shared = || self.shared_params.get(self.params_keys.get(&number)?);
        Some(&self.params.get(&number).or_else(shared)?.0)
    }

    /// The length of the parameters that this launch's job has, or would have.
    #[must_use]
    pub fn params_len(&self, launch: &Launch) -> usize {
        let inherited = || {
            self.definition_of(launch, None)
                .ok()?
                .event?
                .params
                .as_deref()
        };
        let params = match self
            .holder_of_id(&launch.id)
            .and_then(|it| self.job_behind(it))
        {
            Some(number) => self.params_of(number),
            None => launch.params.as_deref().or_else(inherited),
        };
        params.map_or(0, <[u8]>::len)
    }
}

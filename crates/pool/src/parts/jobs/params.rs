//! Stores job parameters, and shares those that jobs inherit from an event (S56).

use crate::collections::digest::hash_of;
use crate::model::format::Features;
use crate::model::job::{JobNumber, Params};
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::sizes::SharedRow;

#[derive(Clone, Copy)]
pub(crate) enum NewParams<'a> {
    Own(&'a [u8]),
    Inherited(&'a [u8]),
}

/// Keys depend only on the content, so editing or deleting an event needs no bookkeeping.
pub(crate) fn params_key(params: &[u8]) -> u64 {
    hash_of(serde_bytes::Bytes::new(params))
}

impl Jobs {
    pub(super) fn store_params(
        &mut self,
        number: JobNumber,
        params: NewParams<'_>,
        features: Features,
    ) {
        let (NewParams::Own(bytes) | NewParams::Inherited(bytes)) = params;
        if matches!(params, NewParams::Inherited(_)) && features.shares_inherited_params() {
            let (key, shared) = (params_key(bytes), &mut self.tables.shared_params);
            if shared.get(&key).is_none() {
                shared.insert(key, Params(bytes.into()));
            }
            // After a hash collision, the job gets its own copy.
            if shared.get(&key).is_some_and(|stored| *stored.0 == *bytes) {
                return self.tables.params_keys.insert(number, key);
            }
        }
        self.tables.params.insert(number, Params(bytes.into()));
    }

    /// Removes the parameters of a job whose usage was already subtracted.
    pub(super) fn remove_params(&mut self, number: JobNumber) {
        self.tables.params.remove(&number);
        if let Some(key) = self.tables.params_keys.remove(&number)
            && !self.sizes.all.refers_to(SharedRow::Params(key))
        {
            self.tables.shared_params.remove(&key);
        }
    }

    pub(crate) fn has_inherited_params(&self, number: JobNumber) -> bool {
        self.tables.params_keys.get(&number).is_some()
    }

    pub(crate) fn params_of(&self, number: JobNumber) -> Option<&[u8]> {
        let shared = || {
            self.tables
                .shared_params
                .get(self.tables.params_keys.get(&number)?)
        };
        Some(&self.tables.params.get(&number).or_else(shared)?.0)
    }
}

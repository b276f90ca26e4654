//! Stores what code has declared of each quota and event (S227).

use alloc::vec::Vec;

use crate::model::declaration::{Declaration, Declarations, Subject};
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::definitions::Definitions;

impl Definitions {
    pub(crate) fn declarations(&self, quota: &str) -> Declarations {
        let pool = self.pool_of_quota(quota);
        let stored = pool.and_then(|pool| self.tables.declarations.get(&pool));
        stored.cloned().unwrap_or_default()
    }

    pub(crate) fn event_declarations(&self, event: &str) -> Option<&Declarations> {
        self.tables.event_declarations.find(event)
    }

    pub(crate) fn declared_events(&self) -> impl Iterator<Item = &str> {
        self.tables.event_declarations.iter().map(|(id, _)| &**id)
    }

    pub(crate) fn declare(&mut self, declaration: &Declaration) -> Result<Outcome, Refusal> {
        match &declaration.subject {
            Subject::Quota(name) => {
                let (pool, _) = self.quota_named(name)?;
                let record = self.declarations(name).with(declaration);
                self.tables.declarations.insert(pool, record);
            }
            Subject::Event(id) => {
                let missing = || Refusal::EventMissing { event: id.clone() };
                self.event(id).ok_or_else(missing)?;
                let record = self.event_declarations(id).cloned().unwrap_or_default();
                self.tables
                    .event_declarations
                    .insert(id.clone(), record.with(declaration));
            }
        }
        Ok(Outcome::Done)
    }

    /// Call this when the format rises. Code may have created the existing quotas, and admins edited them since.
    pub(crate) fn begin_declarations(&mut self) {
        for pool in Vec::from_iter(self.quotas_by_pool().map(|(pool, _)| pool)) {
            self.tables
                .declarations
                .insert(pool, Declarations::INCOMPLETE);
        }
    }
}

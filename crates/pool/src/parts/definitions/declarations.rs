//! Stores what code has declared of each quota (S227).

use alloc::vec::Vec;

use crate::model::declaration::{Declaration, Declarations};
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::definitions::Definitions;

impl Definitions {
    pub(crate) fn declarations(&self, quota: &str) -> Declarations {
        let pool = self.pool_of_quota(quota);
        let stored = pool.and_then(|pool| self.tables.declarations.get(&pool));
        stored.cloned().unwrap_or_default()
    }

    pub(crate) fn declare(&mut self, declaration: &Declaration) -> Result<Outcome, Refusal> {
        let (pool, _) = self.quota_named(&declaration.quota)?;
        let record = self.declarations(&declaration.quota).with(declaration);
        self.tables.declarations.insert(pool, record);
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

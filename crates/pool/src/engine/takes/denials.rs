//! Counts the takes that the leader has denied without a log entry (S154).

use crate::engine::ClusterState;
use crate::model::id::check_key;
use crate::model::ledger::{DENIALS_PER_COMMAND_MAX, Denials};
use crate::model::limits::within;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};

impl ClusterState {
    /// A quota may have been deleted since, so an unknown one is skipped.
    pub(crate) fn count_denials(&mut self, all: &[Denials]) -> Result<Outcome, Refusal> {
        within(
            "denials",
            all.len() as u64,
            0,
            DENIALS_PER_COMMAND_MAX as u64,
        )
        .map_err(Refusal::Invalid)?;
        let mut tenants = all.iter().filter_map(|it| it.tenant.as_deref());
        tenants
            .try_for_each(|tenant| check_key("tenant", tenant))
            .map_err(Refusal::Invalid)?;
        for denials in all.iter().filter(|it| it.count > 0) {
            if let Some(pool) = self.definitions.pool_of_quota(&denials.quota) {
                self.recorder()
                    .record_denials(pool, denials.tenant.as_ref(), denials.count.into());
                let take = QuotaUse {
                    costs: denials.costs.clone(),
                    tenant: denials.tenant.clone(),
                    ..QuotaUse::new(&denials.quota)
                };
                if let Ok(job) = self.quota_view().describe_use(&take) {
                    self.recorder().record_last_denials(&job);
                }
            }
        }
        Ok(Outcome::Done)
    }
}

//! Checks that a take or charge is valid, and that its quota has memory for its tenant (S86, S121).

use alloc::sync::Arc;

use super::QuotaView;
use crate::model::job::JobNumber;
use crate::model::limits::{InvalidField, Style};
use crate::model::memory::TenantMemory;
use crate::model::named_quota::{Quota, QuotaUse};
use crate::model::outcome::Refusal;
use crate::model::queue_order::order;
use crate::parts::gates::Applicant;

impl<'a> QuotaView<'a> {
    /// Describes a take or charge as the next job, whether or not its costs fit the quota.
    pub(crate) fn describe_use(self, request: &QuotaUse) -> Result<Applicant, Refusal> {
        request.check().map_err(Refusal::Invalid)?;
        let (pool, _) = self.gates.definitions.quota_named(&request.quota)?;
        let spec = self.gates.definitions.take_spec(pool, &request.quota);
        let options = Some(Arc::new(request.options()));
        let order = order(request.priority, JobNumber(self.gates.header.last.job + 1));
        Ok(Applicant {
            may_wait: request.timeout_s > 0,
            ..self.gates.new_applicant(pool, spec, options, None, order)
        })
    }

    /// Validates a take or charge, and describes it as the next job.
    pub(crate) fn applicant_of_use(self, request: &QuotaUse) -> Result<Applicant, Refusal> {
        let job = self.describe_use(request)?;
        self.check_costs_of_use(&job, request.is_charge)
            .map_err(Refusal::Invalid)?;
        Ok(job)
    }

    /// Checks that the quota knows each cost, and that those of a take can ever fit.
    pub(crate) fn check_costs_of_use(
        self,
        job: &Applicant,
        is_charge: bool,
    ) -> Result<(), InvalidField> {
        let pool = job.interned.pool_name.as_deref().unwrap_or_default();
        self.gates.check_cost_names(job, pool)?;
        if is_charge {
            Ok(())
        } else {
            self.gates.check_quota_capacities(job)
        }
    }

    /// The limit on jobs does not bound takes, so limit their windows and history rows (S72, S121).
    pub(crate) fn check_window_room(self, job: &Applicant) -> Result<(), Refusal> {
        if let Some(stored) = job
            .quota
            .as_ref()
            .filter(|_| self.gates.features().compacts_tenants())
        {
            return self.check_tenant_room(&stored.quota, job.queue.tenant.as_deref());
        }
        self.gates.needs_of(job).try_for_each(|need| {
            self.gates
                .windows
                .check_room(need.scope, need.rate.settings().style)
        })
    }

    /// What the tenants of a quota take of the memory budget. `None` before format 4 (S121).
    pub(crate) fn tenant_memory(self, quota: &str) -> Option<TenantMemory> {
        let budget = self.gates.jobs.budget_bytes(self.gates.features())?;
        self.gates
            .features()
            .compacts_tenants()
            .then(|| self.gates.windows.tenant_memory(quota, budget))
    }

    /// Rejects work that would let a quota's tenants outgrow their memory.
    pub(crate) fn check_tenant_room(
        self,
        quota: &Quota,
        tenant: Option<&str>,
    ) -> Result<(), Refusal> {
        let Some(tenant) = tenant else {
            return Ok(());
        };
        self.check_room_in(quota, tenant)?;
        let mut parents = quota.options.parents.iter();
        parents.try_for_each(|name| {
            self.check_tenant_room(
                &self.gates.definitions.quota_named(name)?.1.quota,
                Some(tenant),
            )
        })
    }

    fn check_room_in(self, quota: &Quota, tenant: &str) -> Result<(), Refusal> {
        let (name, rates) = (
            &quota.name,
            self.gates.definitions.rates_of(quota, Some(tenant)),
        );
        if rates.is_empty() {
            return Ok(());
        }
        let Some(memory) = self.tenant_memory(name).filter(TenantMemory::is_full) else {
            return Ok(());
        };

        // Only a sliding window grows with its use.
        let grows = rates
            .iter()
            .any(|rate| rate.settings().style == Style::Sliding);
        let has_room = match self.gates.windows.tenant(name, tenant) {
            Some(row) => !grows || row.bytes() < memory.tenant_bytes_max(),
            None => self.gates.windows.is_expanded(name, tenant),
        };
        if has_room {
            return Ok(());
        }
        Err(Refusal::TenantsFull {
            quota: name.clone(),
        })
    }
}

//! Copies the rows that a dry run needs into a second pool.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::restore::{Restore, RestoreError};
use crate::explain::dry_run::DryRunner;
use crate::model::access::JobOrigin;
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::job::{JobNumber, ScopeNumber, SpecNumber, WorkerNumber};
use crate::model::named_quota::QuotaOptions;
use crate::model::scope::{Gate, Head, Scope, Waits};
use crate::schema::rows::Row;

/// The rows to copy.
#[derive(Debug, Default)]
pub(super) struct WorkingSet {
    pub(super) pools: BTreeSet<ScopeNumber>,
    /// Pools from which only individual jobs are copied.
    pub(super) others: BTreeSet<ScopeNumber>,
    pub(super) buckets: BTreeSet<ScopeNumber>,
    /// Quotas, each with a tenant.
    pub(super) tenants: BTreeSet<(Box<str>, Arc<str>)>,
    pub(super) workers: BTreeSet<WorkerNumber>,
    pub(super) jobs: BTreeSet<JobNumber>,
    pub(super) specs: BTreeSet<SpecNumber>,
    pub(super) events: BTreeSet<Box<str>>,
    /// The owner of the sender's key.
    pub(super) owner: Option<Box<str>>,
}

impl<'a> DryRunner<'a> {
    pub(super) fn copy_of(self, touched: &WorkingSet) -> Result<ClusterState, RestoreError> {
        let mut restore = Restore::default();
        restore.push(Row::Header(Box::new(self.state.header.clone()), 0))?;
        let events = touched.events.iter();
        let events: Vec<_> = events
            .filter_map(|event| self.state.definitions.event(event))
            .collect();
        for event in &events {
            restore.push(Row::Event(Cow::Borrowed(event)))?;
            // The heads are indexed by whether their event has a gate.
            let id = &event.event.id;
            if self.state.fleet.is_dedicated(id) {
                restore.push(Row::DedicatedEvent(Arc::from(&**id)))?;
            }
            if let Some(max) = self.state.definitions.event_max(id) {
                let attributes = Arc::from([Attribute::Max(max)]);
                restore.push(Row::DefinitionAttributes(
                    DefinitionId::Event(id.clone()),
                    attributes,
                ))?;
            }
        }
        let categories = events
            .iter()
            .filter_map(|stored| stored.event.category.as_ref());
        for category in categories.collect::<BTreeSet<_>>() {
            if let Some(category) = self.state.definitions.category(category) {
                restore.push(Row::Category(Cow::Borrowed(category)))?;
            }
        }
        for number in &touched.workers {
            if let Some(worker) = self.state.fleet.get(*number) {
                restore.push(Row::Worker(*number, Cow::Borrowed(worker)))?;
            }
            if let Some(owner) = self.state.fleet.isolated_owner(*number) {
                restore.push(Row::IsolatedWorker(*number, Arc::clone(owner)))?;
            }
            if let events @ [_, ..] = self.state.fleet.events_of(*number) {
                restore.push(Row::WorkerEvents(*number, events.into()))?;
            }
        }
        for number in &touched.specs {
            if let Some(spec) = self.state.jobs.spec(*number) {
                restore.push(Row::Spec(*number, Cow::Borrowed(spec)))?;
            }
        }
        let scopes = [&touched.pools, &touched.others, &touched.buckets];
        let scopes: BTreeSet<ScopeNumber> = scopes.into_iter().flatten().copied().collect();
        let mut gates = Vec::new();
        for number in &scopes {
            let Some(scope) = self.state.windows.scope(*number) else {
                continue;
            };
            let head = scope.head.filter(|_| touched.pools.contains(number));
            gates.extend(head.map(|head| (*number, self.state.waiters_view().gate_of(head))));
            // Waiter classes are not copied. The head rejoins one below.
            let waits = Waits::Alone(Gate::Due);
            let head = head.map(|head| Head { waits, ..head });
            let scope = Scope {
                head,
                ..scope.clone()
            };
            restore.push(Row::Scope(*number, Cow::Owned(scope)))?;
        }
        for row in self.dependent_rows(touched, &scopes) {
            restore.push(row)?;
        }
        let mut state = restore.finish_partial();
        for event in &touched.events {
            state.jobs.adopt_event_count(&self.state.jobs, event);
            state.definitions.store_event_attributes(
                event,
                self.state.definitions.event_attributes(event),
                self.state.features(),
            );
        }
        let inheritable = events
            .iter()
            .filter_map(|stored| stored.event.params.as_deref());
        let ids = events.iter().map(|stored| (*stored.event.id).into());
        state.jobs.adopt_sizes(&self.state.jobs, ids, inheritable);
        for (scope, gate) in gates {
            state.scheduler().set_gate(scope, gate);
        }
        for (quota, tenant) in &touched.tenants {
            self.copy_unloaded_budgets(&mut state, quota, tenant);
        }
        Ok(state)
    }

    /// Loads a tenant's budgets that only the ledger has into the copy, which has no ledger.
    fn copy_unloaded_budgets(self, copy: &mut ClusterState, quota: &str, tenant: &Arc<str>) {
        let pool = self.state.definitions.pool_of_quota(quota).into_iter();
        for rate in pool.flat_map(|pool| self.state.definitions.rates_in(pool, Some(tenant))) {
            if let Some(count) = self.state.gates().unloaded_count(&rate) {
                copy.scopes().raise_budget(&rate, count);
            }
        }
    }

    /// The jobs, and the quotas, backoffs and turns that belong to them and to the copied scopes.
    fn dependent_rows(self, touched: &WorkingSet, scopes: &BTreeSet<ScopeNumber>) -> Vec<Row<'a>> {
        let mut rows = self.state.waiters.rows_of(&touched.pools, &touched.jobs);
        rows.extend(
            self.state
                .jobs
                .lane_migration()
                .cloned()
                .map(Row::LaneMigration),
        );
        rows.extend(
            self.state
                .definitions
                .calendars()
                .map(Cow::Borrowed)
                .map(Row::Calendar),
        );
        for &scope in scopes {
            let quota = self.state.definitions.quota_at(scope);
            rows.extend(quota.map(|stored| Row::Quota(scope, Cow::Borrowed(&**stored))));
            let options = quota
                .map(|stored| &stored.quota.options)
                .filter(|options| **options != QuotaOptions::default());
            rows.extend(options.map(|options| Row::QuotaOptions(scope, Cow::Borrowed(options))));
            let units = quota.map(|it| [it.quota.units.clone(), it.quota.former_units.clone()]);
            let units = units.filter(|lists| lists.iter().any(|units| !units.is_empty()));
            rows.extend(units.map(|units| Row::QuotaUnits(scope, units)));
            rows.extend(self.state.windows.dependent_rows(scope));
        }
        for (quota, tenant) in &touched.tenants {
            rows.extend(self.state.windows.rows_of_tenant(quota, tenant));
            let day = self
                .state
                .definitions
                .pool_of_quota(quota)
                .zip(self.state.billing_day(quota, tenant));
            rows.extend(day.map(|(pool, day)| Row::BillingDay((pool, Arc::clone(tenant)), day)));
            let assigned = self
                .state
                .definitions
                .pool_of_quota(quota)
                .zip(self.state.tenant_plan(quota, tenant));
            rows.extend(
                assigned
                    .map(|(pool, plan)| Row::Assignment((pool, Arc::clone(tenant)), plan.into())),
            );
        }
        for &job in &touched.jobs {
            rows.extend(self.state.jobs.rows_of(job));
            // The sender has no owner in the copy, and must join no job of another (S101).
            if self.state.jobs.job_owner(job) != touched.owner.as_deref() {
                let owner = Some("".into());
                rows.push(Row::JobOrigin(job, JobOrigin { owner, trace: None }));
            }
        }
        rows
    }
}

//! Copies the rows that a dry run needs into a second pool.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::engine::restore::{Restore, RestoreError};
use crate::explain::dry_run::DryRunner;
use crate::model::access::JobOrigin;
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::job::{JobNumber, ScopeNumber, ServerNumber, SpecNumber};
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
    pub(super) servers: BTreeSet<ServerNumber>,
    pub(super) jobs: BTreeSet<JobNumber>,
    pub(super) specs: BTreeSet<SpecNumber>,
    pub(super) events: BTreeSet<Box<str>>,
    /// The owner of the sender's key.
    pub(super) owner: Option<Box<str>>,
}

impl<'a> DryRunner<'a> {
    pub(super) fn copy_of(self, touched: &WorkingSet) -> Result<Pool, RestoreError> {
        let mut restore = Restore::default();
        restore.push(Row::Header(Box::new(self.pool.header.clone()), 0))?;
        let events = touched.events.iter();
        let events: Vec<_> = events
            .filter_map(|event| self.pool.definitions.event(event))
            .collect();
        for event in &events {
            restore.push(Row::Event(Cow::Borrowed(event)))?;
            // The heads are indexed by whether their event has a gate.
            let id = &event.event.id;
            if self.pool.fleet.is_dedicated(id) {
                restore.push(Row::DedicatedEvent(Arc::from(&**id)))?;
            }
            if let Some(max) = self.pool.definitions.event_max(id) {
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
            if let Some(category) = self.pool.definitions.category(category) {
                restore.push(Row::Category(Cow::Borrowed(category)))?;
            }
        }
        for number in &touched.servers {
            if let Some(server) = self.pool.fleet.get(*number) {
                restore.push(Row::Server(*number, Cow::Borrowed(server)))?;
            }
            if let Some(owner) = self.pool.fleet.isolated_owner(*number) {
                restore.push(Row::IsolatedServer(*number, Arc::clone(owner)))?;
            }
            if let events @ [_, ..] = self.pool.fleet.events_of(*number) {
                restore.push(Row::ServerEvents(*number, events.into()))?;
            }
        }
        for number in &touched.specs {
            if let Some(spec) = self.pool.jobs.spec(*number) {
                restore.push(Row::Terms(*number, Cow::Borrowed(spec)))?;
            }
        }
        let scopes = [&touched.pools, &touched.others, &touched.buckets];
        let scopes: BTreeSet<ScopeNumber> = scopes.into_iter().flatten().copied().collect();
        let mut gates = Vec::new();
        for number in &scopes {
            let Some(scope) = self.pool.windows.scope(*number) else {
                continue;
            };
            let head = scope.head.filter(|_| touched.pools.contains(number));
            gates.extend(head.map(|head| (*number, self.pool.waiters_view().gate_of(head))));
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
        let mut pool = restore.finish_partial();
        for event in &touched.events {
            pool.jobs.adopt_event_count(&self.pool.jobs, event);
            pool.definitions.store_event_attributes(
                event,
                self.pool.definitions.event_attributes(event),
                self.pool.features(),
            );
        }
        let inheritable = events
            .iter()
            .filter_map(|stored| stored.event.params.as_deref());
        pool.jobs.adopt_sizes(&self.pool.jobs, inheritable);
        for (scope, gate) in gates {
            pool.scheduler().set_gate(scope, gate);
        }
        for (quota, tenant) in &touched.tenants {
            self.copy_unloaded_budgets(&mut pool, quota, tenant);
        }
        Ok(pool)
    }

    /// Loads a tenant's budgets that only the ledger has into the copy, which has no ledger.
    fn copy_unloaded_budgets(self, copy: &mut Pool, quota: &str, tenant: &Arc<str>) {
        let pool = self.pool.definitions.pool_of_quota(quota).into_iter();
        for rate in pool.flat_map(|pool| self.pool.definitions.rates_in(pool, Some(tenant))) {
            if let Some(count) = self.pool.gates().unloaded_count(&rate) {
                copy.scopes().raise_budget(&rate, count);
            }
        }
    }

    /// The jobs, and the quotas, backoffs and turns that belong to them and to the copied scopes.
    fn dependent_rows(self, touched: &WorkingSet, scopes: &BTreeSet<ScopeNumber>) -> Vec<Row<'a>> {
        let mut rows = self.pool.waiters.rows_of(&touched.pools, &touched.jobs);
        rows.extend(
            self.pool
                .jobs
                .lane_migration()
                .cloned()
                .map(Row::LaneMigration),
        );
        rows.extend(
            self.pool
                .definitions
                .calendars()
                .map(Cow::Borrowed)
                .map(Row::Calendar),
        );
        for &scope in scopes {
            let quota = self.pool.definitions.quota_at(scope);
            rows.extend(quota.map(|stored| Row::Quota(scope, Cow::Borrowed(&**stored))));
            let options = quota
                .map(|stored| &stored.quota.options)
                .filter(|options| **options != QuotaOptions::default());
            rows.extend(options.map(|options| Row::QuotaOptions(scope, Cow::Borrowed(options))));
            let units = quota.map(|it| [it.quota.units.clone(), it.quota.former_units.clone()]);
            let units = units.filter(|lists| lists.iter().any(|units| !units.is_empty()));
            rows.extend(units.map(|units| Row::QuotaUnits(scope, units)));
            rows.extend(self.pool.windows.dependent_rows(scope));
        }
        for (quota, tenant) in &touched.tenants {
            rows.extend(self.pool.windows.rows_of_tenant(quota, tenant));
            let day = self
                .pool
                .definitions
                .pool_of_quota(quota)
                .zip(self.pool.billing_day(quota, tenant));
            rows.extend(day.map(|(pool, day)| Row::BillingDay((pool, Arc::clone(tenant)), day)));
            let assigned = self
                .pool
                .definitions
                .pool_of_quota(quota)
                .zip(self.pool.tenant_plan(quota, tenant));
            rows.extend(
                assigned
                    .map(|(pool, plan)| Row::Assignment((pool, Arc::clone(tenant)), plan.into())),
            );
        }
        for &job in &touched.jobs {
            rows.extend(self.pool.jobs.rows_of(job));
            // The sender has no owner in the copy, and must join no job of another (S101).
            if self.pool.jobs.job_owner(job) != touched.owner.as_deref() {
                let owner = Some("".into());
                rows.push(Row::JobOrigin(job, JobOrigin { owner, trace: None }));
            }
        }
        rows
    }
}

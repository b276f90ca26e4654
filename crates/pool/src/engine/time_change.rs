//! Sets the cluster's time (S139).
//!
//! Instants are keys of tables and indexes throughout the state. Going back therefore copies every row
//! into a new state, as installing a snapshot does. It is the only command whose cost grows with the state.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::children::{ChildState, Phase};
use crate::model::job::{Job, Note, ScopeNumber, State};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::rate::RateOverride;
use crate::model::scope::Scope;
use crate::model::tenant::TenantRow;
use crate::model::time::Stamp;
use crate::model::time_change::{Rewind, TimeChange};
use crate::model::window::meter::Meter;
use crate::model::window::packed::PackedWindow;
use crate::schema::rows::Row;

/// Audit records, changes of leader, keys and sessions keep their dates. The other rows have none, or
/// are adjusted in place. They are listed so that none can be forgotten.
macro_rules! unshifted_row {
    () => {
        Row::Header(..)
            | Row::Event(..)
            | Row::Category(..)
            | Row::Spec(..)
            | Row::Params(..)
            | Row::ClassSegment(..)
            | Row::Audit(..)
            | Row::AuditValues(..)
            | Row::SharedParams(..)
            | Row::ParamsKey(..)
            | Row::MemoryBudget(..)
            | Row::Key(..)
            | Row::RevokedKey(..)
            | Row::KeysRequired(..)
            | Row::JobOrigin(..)
            | Row::WorkerOwner(..)
            | Row::LargeOverride(..)
            | Row::JobOptions(..)
            | Row::Throttles(..)
            | Row::Queue(..)
            | Row::LastTurn(..)
            | Row::NoInheritedRates(..)
            | Row::DefinitionAttributes(..)
            | Row::PastAttempts(..)
            | Row::Quota(..)
            | Row::Calendar(..)
            | Row::HeadGates(..)
            | Row::HeadTag(..)
            | Row::ShareClock(..)
            | Row::ShareAccount(..)
            | Row::NonAdminAudit(..)
            | Row::EndedSessions(..)
            | Row::KeyRestrictions(..)
            | Row::BackoffKey(..)
            | Row::GroupSource(..)
            | Row::Series(..)
            | Row::SeriesPoint(..)
            | Row::SeriesTenant(..)
            | Row::FailedRetention(..)
            | Row::TenantSet(..)
            | Row::TenantMigration(..)
            | Row::QuotaOverride(..)
            | Row::UsageDay(..)
            | Row::DailyTotal(..)
            | Row::QuotaOptions(..)
            | Row::Assignment(..)
            | Row::RowPlan(..)
            | Row::TimeChanges(..)
            | Row::Nesting(..)
            | Row::ResultJobs(..)
            | Row::KeptJob(..)
            | Row::RequeueIfLost(..)
            | Row::DedicatedEvent(..)
            | Row::PlanInheritance(..)
            | Row::Declarations(..)
            | Row::EventDeclarations(..)
            | Row::IsolatedWorker(..)
            | Row::BoundReader(..)
            | Row::TenantReader(..)
            | Row::Suspect(..)
            | Row::BusyWorker(..)
            | Row::Value(..)
            | Row::StepOutput(..)
            | Row::HeadAccount(..)
            | Row::BatchPace(..)
            | Row::DormantQueue(..)
            | Row::Book(..)
            | Row::Segment(..)
            | Row::Adoptions(..)
            | Row::ResetMonths(..)
            | Row::Account(..)
            | Row::Resets(..)
            | Row::AttemptCharge(..)
            | Row::Metadata(..)
            | Row::Compaction(..)
            | Row::LedgerMigration(..)
            | Row::WindowCredit(..)
            | Row::QuotaUnits(..)
            | Row::BatchGrants(..)
            | Row::LaneMigration(..)
            | Row::Flow(..)
            | Row::Follower(..)
            | Row::Refunds(..)
            | Row::LeaderChange(..)
            | Row::WorkerEvents(..)
            | Row::WorkerTasks(..)
            | Row::EventFilters(..)
            | Row::Promotion(..)
            | Row::Ticket(..)
            | Row::LastReplacement(..)
            | Row::BillingDay(..)
    };
}

impl ClusterState {
    /// How often the time was set. Timestamps never decrease while this stays the same.
    #[must_use]
    pub fn time_changes(&self) -> u64 {
        self.definitions.time_changes()
    }

    pub(super) fn set_time(
        &mut self,
        TimeChange { to, calendars }: &TimeChange,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        for calendar in calendars {
            calendar.check(to.at).map_err(Refusal::Invalid)?;
        }
        // What earlier commands of this entry did belongs to the old time.
        self.scopes().pack_tenants();
        self.recorder().end_entry();
        self.definitions.count_time_change();
        for calendar in calendars {
            if self.definitions.has_calendar(calendar) {
                self.definitions
                    .put_calendar(calendar, to.at, self.features());
            }
        }
        if to.at < self.now() {
            self.rewind(*to);
        }
        self.advance_time(*to, context);
        Ok(Outcome::Done)
    }

    fn rewind(&mut self, to: Stamp) {
        let rewind = Rewind {
            from: self.now(),
            to: to.at,
        };
        // Pending edits would be replayed at their old times.
        self.windows.refresh_all_tenants(rewind.from);
        let definitions = &self.definitions;
        self.usage
            .rewind(rewind, |quota, at| match definitions.quota_named(quota) {
                Ok((_, stored)) => definitions.midnight_after(&stored.quota, at),
                Err(_) => Stamp::utc(at).boundaries.day,
            });
        self.ledger
            .rewind(to.at, |quota| definitions.new_segment(quota, to.at).0);
        let mut copy = ClusterState {
            header: self.header.clone(),
            records_rate_checks: self.records_rate_checks,
            ..ClusterState::default()
        };
        copy.header.stamp = to;
        copy.header.stats.since = self.header.stats.since.min(to.at);
        for (part, target) in self.parts().into_iter().zip(copy.parts_mut()) {
            part.for_each(&mut |mut row| {
                self.rewind_row(&mut row, rewind, to);
                target.load(row);
            });
        }
        copy.rebuild_indexes();
        self.replace_with(copy);
        for pool in Vec::from_iter(self.definitions.quotas_by_pool().map(|(pool, _)| pool)) {
            self.bookkeeper().reload_quota(pool);
        }
    }

    fn rewind_row(&self, row: &mut Row<'_>, rewind: Rewind, to: Stamp) {
        match row {
            Row::Scope(number, scope) => self.rewind_scope(*number, scope.to_mut(), rewind, to),
            Row::Tenant(_, tenant) => self.rewind_tenant(tenant.to_mut(), rewind, to),
            Row::Job(_, job) => rewind_job(job.to_mut(), rewind),
            Row::JobAttributes(_, it) => rewind_attributes(Arc::make_mut(it), rewind),
            Row::Worker(_, worker) => {
                let worker = worker.to_mut();
                rewind.shift([&mut worker.heard_at, &mut worker.told_until]);
            }
            Row::Run(_, at, _)
            | Row::LargeRun(_, at, _)
            | Row::Backoff(_, at)
            | Row::DormantUntil(_, at)
            | Row::WorkerWait(_, at)
            | Row::ReadyWorker(_, at)
            | Row::ScarceRates(_, at) => rewind.shift([at]),
            Row::SplitOverride(_, split) => {
                let split = split.to_mut();
                rewind.shift(&mut split.max.expires_at);
                rewind.shift(&mut split.rate.expires_at);
            }
            Row::Pause(_, pause) => {
                let pause = pause.to_mut();
                rewind.shift(pause.until.iter_mut().chain([&mut pause.since]));
            }
            Row::EventResults(_, results) => results.to_mut().rewind(rewind),
            Row::WorkflowRun(_, run) => run.to_mut().rewind(rewind),
            Row::FanOut(_, fan_out) if fan_out.phase == Phase::Spawning => {}
            Row::FanOut(_, fan_out) => rewind.shift([&mut fan_out.to_mut().opened_at]),
            Row::Child(_, child) => match &mut child.to_mut().state {
                ChildState::Pending { due } => rewind.shift(due),
                ChildState::Ended(end) => rewind.shift([&mut end.at]),
                ChildState::Spawned | ChildState::Submitted => {}
            },
            Row::Schedule(_, state) => state.to_mut().rewind(rewind),
            Row::Notifications(_, state) => rewind.shift([&mut state.to_mut().not_before]),
            Row::ScheduledRuns(totals) => rewind.shift(&mut totals.not_run_at),
            Row::Task(_, record) => {
                for it in &mut record.to_mut().versions {
                    rewind.shift(it.defined_at.iter_mut().chain([&mut it.seen_at]));
                }
            }
            Row::WorkerExpiry(_, at) => rewind.shift(at),
            Row::Receipt(_, receipt) | Row::ChosenReceipt(_, receipt) => {
                rewind.shift([&mut receipt.at]);
            }
            Row::Slowdown(_, slowdown) => slowdown.to_mut().rewind(rewind),
            Row::DeferredUsage(_, usage) => usage.to_mut().at = usage.at.min(to.at),
            Row::Pace(_, pace) => {
                rewind.shift([&mut pace.spent_until, &mut pace.shared_until]);
                pace.vendor.rewind(rewind);
            }
            unshifted_row!() => {}
        }
    }

    fn rewind_scope(&self, number: ScopeNumber, scope: &mut Scope, rewind: Rewind, to: Stamp) {
        let r#override = self.windows.rate_override(number, scope);
        if let Some(window) = &mut scope.window {
            let mut meter = Meter::from(&*window);
            let stamp = self.definitions.stamp_for(&scope.name, r#override, to);
            meter.rewind(rewind, r#override, &stamp);
            *window = meter.into();
        }
        if let Some(r#override) = &mut scope.sizes {
            rewind.shift(&mut r#override.expires_at);
        }
    }

    fn rewind_tenant(&self, tenant: &mut TenantRow, rewind: Rewind, to: Stamp) {
        tenant.check_at = to.at;
        for window in &mut tenant.windows {
            let Some(rate) = self.windows.rate_in_set(tenant.set, window) else {
                continue;
            };
            let (mut meter, mut stamp) = (window.meter(rate.settings()), to);
            if let Some(period) = rate.period() {
                stamp.boundaries.day = self.definitions.period_end(period, to.at);
            }
            meter.rewind(rewind, RateOverride::default(), &stamp);
            *window = PackedWindow::new(window.rate() as u32, meter);
        }
    }
}

fn rewind_job(job: &mut Job, rewind: Rewind) {
    rewind.shift([&mut job.launched_at]);
    rewind.shift(job.lease.as_mut().map(|lease| &mut lease.heard_at));
    match &mut job.state {
        State::Delayed { due } => rewind.shift([due]),
        State::Queued => {}
        State::Starting(attempt) | State::Active(attempt) => {
            rewind.shift([&mut attempt.at]);
            rewind.shift(&mut attempt.deadline);
            rewind.shift(&mut attempt.confirmed_at);
        }
        State::Ended(end) | State::AwaitsChildren(end) => {
            rewind.shift([&mut end.at]);
            if let Some(last) = &mut end.last {
                rewind.shift([&mut last.at]);
                rewind.shift(&mut last.confirmed_at);
            }
        }
    }
    for line in &mut job.meta {
        rewind.shift([&mut line.at]);
        if let Note::Retry { due, .. } = &mut line.note {
            rewind.shift([due]);
        }
    }
}

fn rewind_attributes(attributes: &mut [Attribute], rewind: Rewind) {
    for attribute in attributes {
        if let Attribute::QueueDeadline(at) | Attribute::WaitingSince(at) = attribute {
            rewind.shift([at]);
        }
    }
}

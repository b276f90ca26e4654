//! Keeps one backlog from taking a whole window in a burst, or all slots with long jobs (S135, S136).

use super::index::{ManagedHead, Status};
use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber, queued_at};
use crate::model::limits::Style;
use crate::model::queue::{Rank, Tagged};
use crate::model::scope::Gate;
use crate::model::time::SECOND_US;
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};
use alloc::borrow::Cow;
use alloc::vec::Vec;

/// How many of a quota's first heads each rule looks at. Part of the format, like the others.
const HEADS_MAX: usize = 64;
/// The length from which a queue counts as a backlog. A shorter one causes no pacing.
const BACKLOG_MIN: usize = 8;
/// Longer rates are budgets, which nobody expects to be spread evenly.
const WINDOW_US_MAX: i64 = 3_600 * SECOND_US;
/// How long a slowdown counts as the bottleneck after a head has waited for it.
const SLOWDOWN_SCARCE_US: i64 = 60 * SECOND_US;

impl Scheduler<'_> {
    /// Starts or extends the pacing of the rates that a job shares with another tenant's backlog.
    pub(in crate::parts::waiters) fn pace_backlogs(&mut self, job: &Applicant) {
        if !self.header.features().shares_evenly()
            || !self.waiters.has_managed_heads()
            || self.waiters.managed_head_of(&job.queue).is_some()
        {
            return;
        }
        let now = self.header.now();
        for need in job.quota_needs() {
            let (declared, window_us) = (need.rate.settings(), need.rate.settings().length_us());
            let bursts = declared.style != Style::TokenBucket && window_us <= WINDOW_US_MAX;
            let Some(scope) = need
                .scope
                .filter(|scope| bursts && self.waiters.managed.is_awaited(*scope))
            else {
                continue;
            };
            let queued = self
                .jobs
                .get(job.number())
                .and_then(|job| queued_at(job.steps().next_back()?));
            let has_waited = queued.is_some_and(|at| now.since_us(at) >= window_us / 10);
            let is_paced = self
                .windows
                .pace(scope, now)
                .is_some_and(|pace| now < pace.shared_until);
            let backlog = (has_waited || is_paced).then(|| self.other_backlog(job, need.pool));
            if let Some(backlog) = backlog.flatten() {
                let is_for_batch = backlog.is_low() && self.header.features().paces_by_priority();
                self.windows.set_batch_pace(scope, is_for_batch);
                self.windows
                    .change_pace(scope, declared, now, |pace, rate| {
                        if has_waited {
                            pace.restart(rate, now);
                        }
                        pace.shared_until = now.plus_us(window_us);
                    });
            }
        }
    }

    /// The rank of the first long queue of another tenant that competes for a quota's rates.
    fn other_backlog(&self, job: &Applicant, pool: ScopeNumber) -> Option<Rank> {
        let (managed, pools) = (&self.waiters.managed, self.definitions.subtree(pool));
        let is_long = |head: &&ManagedHead| {
            let queue = &head.job.queue;
            let mut jobs = self.waiters.jobs_in(queue).map_or(0, |jobs| jobs.len());
            if queue.owner.is_lane() {
                let lanes = self.waiters.other_lanes(queue).take(BACKLOG_MIN);
                jobs += lanes.count();
            }
            !matches!(head.status, Status::Aside(_))
                && jobs >= BACKLOG_MIN
                && self.view().may_compete(&head.job)
        };
        let is_other = |head: &&ManagedHead| {
            let is_other_pool = head.job.pool != job.pool;
            let is_by_pool =
                job.queue.tenant.is_none() || !self.header.features().shares_across_children();
            head.job.queue.tenant != job.queue.tenant || (is_by_pool && is_other_pool)
        };
        let found = if self.header.features().shares_across_children() {
            managed
                .heads_from(pools, Rank::default())
                .take(HEADS_MAX)
                .filter(is_other)
                .find(is_long)
        } else {
            pools
                .flat_map(|pool| managed.heads_in(pool))
                .take(HEADS_MAX)
                .filter(is_other)
                .find(is_long)
        };
        found.map(|head| head.rank)
    }

    /// Updates fair sharing when the gate that a head waited for opens. A rate is marked as the
    /// bottleneck, and a slot goes to the tenant that holds the fewest.
    pub(super) fn share_opened_gate(&mut self, holder: JobNumber, gate: Gate) -> Option<()> {
        let (head, now) = (self.waiters.managed.get(holder)?, self.header.now());
        let job = Some(&head.job)
            .filter(|job| job.quota.is_some() && self.header.features().shares_evenly())?;
        let spans_children = self.header.features().shares_across_children();
        if let Gate::Rate(scope) = gate {
            // A wait for a backoff says nothing about which limit is the bottleneck.
            if spans_children && self.waiters.ended_backoffs.contains(&scope) {
                return None;
            }
            // A slowdown is a rate of its own, whichever rate shares its gate.
            let (owner, length_us) = if self
                .windows
                .slowdown(scope)
                .is_some_and(|it| now < it.until())
            {
                (scope, SLOWDOWN_SCARCE_US)
            } else {
                let need = job.quota_needs().find(|need| need.scope == Some(scope))?;
                (
                    need.pool,
                    need.rate.settings().length_us().min(WINDOW_US_MAX),
                )
            };
            let until = now.plus_us(length_us);
            let (pool, rows) = (
                if spans_children { owner } else { job.pool },
                &mut self.waiters.tables.scarce_rates,
            );
            rows.insert(
                pool,
                rows.get(&pool).map_or(until, |before| until.max(*before)),
            );
        } else if !self.view().lacks_rates(job) {
            // While a rate is the bottleneck, equal slots would undo the equal shares of that rate.
            let lightest = self.view().lightest_head(head, gate.slots_of(job.pool)?)?;
            self.move_before(&lightest, head.rank, head.clock);
        }
        Some(())
    }

    /// Moves a head in front of `rank`. Its tenant's virtual time is lowered to match, or the
    /// tenant's many short jobs would count against it later.
    fn move_before(&mut self, job: &Applicant, rank: Rank, clock: ScopeNumber) {
        let account = self.view().account_of(job);
        let share_us = self.view().share_us(job, account.0, &[]);
        self.unindex_head(job.number());
        self.exempt_from_flow(job);
        let tables = &mut self.waiters.tables;
        if account.0 == clock {
            let (place, tag) = (rank.place, rank.tag.saturating_sub(1));
            tables.head_tags.insert(job.number(), Tagged { place, tag });
            let most = tag.saturating_sub(share_us);
            tables
                .share_accounts
                .change(&account, |balance| *balance = most.min(*balance));
        } else {
            tables
                .head_tags
                .change(&job.number(), |it| it.place = rank.place.previous());
        }
        if let Some(queue) = tables.queues.get(&job.queue).cloned().required() {
            self.index_head(&queue);
        }
    }
}

impl WaitersView<'_> {
    /// Whether one of a quota's shared rates opened for a waiting head within its last window.
    pub(super) fn has_scarce_rates(self, pool: ScopeNumber) -> bool {
        let until = self.waiters.tables.scarce_rates.get(&pool);
        until.is_some_and(|until| *until >= self.now())
    }

    fn lacks_rates(self, job: &Applicant) -> bool {
        // Before format 5, the row is that of the waiting head's own quota.
        let spans_children = self.gates.header.features().shares_across_children();
        job.pools()
            .any(|pool| (spans_children || pool == job.pool) && self.has_scarce_rates(pool))
    }

    /// The later head whose tenant holds the fewest of a pool's slots by weight, if fewer than the holder's.
    fn lightest_head(self, holder: &ManagedHead, pool: ScopeNumber) -> Option<Applicant> {
        let (gates, spans_children) = (
            self.gates,
            self.gates.header.features().shares_across_children(),
        );
        let held = |job: &Applicant| match &job.queue.tenant {
            None if spans_children => gates.slots_without_tenant(job.pool),
            tenant => gates.slots_of(pool, tenant.as_ref()),
        };
        let (pools, from) = if spans_children {
            (Vec::from_iter(gates.definitions.subtree(pool)), holder.rank)
        } else {
            (Vec::from([holder.job.pool]), Rank::default())
        };
        let (mut lightest, mut fewest) = (Cow::Borrowed(&holder.job), held(&holder.job));
        for head in self
            .waiters
            .managed
            .heads_from(pools.into_iter(), from)
            .take(HEADS_MAX)
        {
            if fewest == 0 {
                break;
            }
            let competes = head.rank > holder.rank
                && head.rank.priority() == holder.rank.priority()
                && head.status == Status::Due
                && head.job.acquires_slot(pool, None);
            if !competes {
                continue;
            }
            let job = self.current(&head.job);
            let is_lighter = held(&job) * lightest.plan_weight() < fewest * job.plan_weight();
            // A job of a related quota cannot use the slot while its own limits block it.
            let can_use_slot =
                || !self.lacks_rates(&job) && gates.check_own_gates(&job, self.now()).is_ok();
            if is_lighter
                && (job.pool == holder.job.pool || can_use_slot())
                && self.may_compete(&job)
            {
                (fewest, lightest) = (held(&job), job);
            }
        }
        (lightest.order != holder.job.order).then(|| lightest.into_owned())
    }
}

impl Waiters {
    /// Call this after deleting a quota.
    pub(crate) fn forget_quota(&mut self, pool: ScopeNumber) {
        self.tables.scarce_rates.remove(&pool);
    }
}

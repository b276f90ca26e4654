//! Keeps one backlog from taking a whole window in a burst, or all slots with long jobs (S135, S136).

use super::index::{ManagedHead, Status};
use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber, queued_at};
use crate::model::limits::Style;
use crate::model::queue::{Rank, Tagged};
use crate::model::scope::Gate;
use crate::model::time::SECOND_US;
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters};

/// How many of a quota's first heads each rule looks at. Part of the format, like the others.
const HEADS_MAX: usize = 64;
/// A shorter queue is served at once.
const BACKLOG_MIN: usize = 8;
/// Longer rates are budgets, which nobody expects to be spread evenly.
const WINDOW_US_MAX: i64 = 3_600 * SECOND_US;

impl Scheduler<'_> {
    /// Starts or extends the pace of the rates that a job has to share with a backlog.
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
                .and_then(|job| queued_at(job.meta.last()?));
            let has_waited = queued.is_some_and(|at| now.since_us(at) >= window_us / 10);
            let is_paced = self
                .windows
                .pace(scope, now)
                .is_some_and(|pace| now < pace.shared_until);
            if (has_waited || is_paced) && self.has_other_backlog(job, need.pool) {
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

    fn has_other_backlog(&self, job: &Applicant, pool: ScopeNumber) -> bool {
        let heads = self
            .definitions
            .subtree(pool)
            .flat_map(|pool| self.waiters.managed.heads_in(pool));
        let mut others = heads.take(HEADS_MAX).filter(|head| {
            (head.job.pool, &head.job.queue.tenant) != (job.pool, &job.queue.tenant)
        });
        others.any(|head| {
            !matches!(head.status, Status::Aside(_))
                && self
                    .waiters
                    .jobs_in(&head.job.queue)
                    .is_some_and(|jobs| jobs.len() >= BACKLOG_MIN)
        })
    }

    /// Follows the opening of the gate that a head waited for.
    pub(super) fn share_opened_gate(&mut self, holder: JobNumber, gate: Gate) -> Option<()> {
        let (head, now) = (self.waiters.managed.get(holder)?, self.header.now());
        let job = Some(&head.job)
            .filter(|job| job.quota.is_some() && self.header.features().shares_evenly())?;
        let scarce_until = self
            .waiters
            .tables
            .scarce_rates
            .get(&job.pool)
            .copied()
            .unwrap_or_default();
        if let Gate::Rate(scope) = gate {
            let need = job.quota_needs().find(|need| need.scope == Some(scope))?;
            let until = now.plus_us(need.rate.settings().length_us().min(WINDOW_US_MAX));
            self.waiters
                .tables
                .scarce_rates
                .insert(job.pool, until.max(scarce_until));
        } else if scarce_until < now {
            // While a rate is the bottleneck, equal slots would undo the equal shares of that rate.
            let (lightest, rank) = (
                self.lightest_head(head, gate.slots_of(job.pool)?)?,
                head.rank,
            );
            self.move_before(&lightest, rank);
        }
        Some(())
    }

    /// The later head whose tenant holds the fewest slots by weight, if fewer than the holder's.
    fn lightest_head(&self, holder: &ManagedHead, pool: ScopeNumber) -> Option<Applicant> {
        let held = |job: &Applicant| self.gates().slots_of(pool, job.queue.tenant.as_ref());
        let (mut lightest, mut fewest) = (&holder.job, held(&holder.job));
        for head in self
            .waiters
            .managed
            .heads_in(holder.job.pool)
            .take(HEADS_MAX)
        {
            if fewest == 0 {
                break;
            }
            let competes = head.rank > holder.rank
                && head.rank.priority() == holder.rank.priority()
                && head.status == Status::Due
                && head.job.acquires_slot(pool, None);
            if competes
                && held(&head.job) * lightest.plan_weight() < fewest * head.job.plan_weight()
            {
                (lightest, fewest) = (&head.job, held(&head.job));
            }
        }
        (lightest.order != holder.job.order).then(|| lightest.clone())
    }

    /// The tenant's account follows its head, or its many short jobs would count against it later.
    fn move_before(&mut self, job: &Applicant, rank: Rank) {
        let tag = rank.tag.saturating_sub(1);
        self.unindex_head(job.number());
        let tables = &mut self.waiters.tables;
        tables.head_tags.insert(
            job.number(),
            Tagged {
                place: rank.place,
                tag,
            },
        );
        tables.share_accounts.change(&job.account_key(), |balance| {
            *balance = tag.saturating_sub(job.share_us(&[])).min(*balance);
        });
        if let Some(queue) = tables.queues.get(&job.queue).cloned().required() {
            self.index_head(&queue);
        }
    }
}

impl Waiters {
    /// Must follow the deletion of a quota.
    pub(crate) fn forget_quota(&mut self, pool: ScopeNumber) {
        self.tables.scarce_rates.remove(&pool);
    }
}

//! Ranks a quota's queue heads by self-clocked fair queueing, with tenants as flows (S95, S144).
//!
//! A job's *share* is its service time: how long the quota needs to supply its cost. A tenant's
//! *account* is its virtual time, the sum of its shares. A head's *tag* is its virtual finish time:
//! the account plus its own share. The lowest tag goes first, and its start advances the quota's
//! virtual *clock*, at which idle tenants resume. A job pays before it starts, so a tenant that
//! sends one request at a time gets as much as one with a backlog, and needs no row in between.
//!
//! Under a parent, a job uses the account in whichever of its quotas is the bottleneck. One clock
//! for all related quotas would let a tenant's work in one child count against it in another, whose
//! limits are separate.

use alloc::format;
use core::cmp::Reverse;

use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::model::queue::{Rank, Tagged, Turn};
use crate::model::quota::{Cost, JobOptions};
use crate::model::rate;
use crate::model::share::{AccountKey, SHARE_US_MAX};
use crate::parts::gates::{Applicant, Level};
use crate::parts::waiters::WaitersView;

/// The service time of a job without rates. It is large enough to divide by any plan's weight.
const SHARE_WITHOUT_RATES_US: u64 = 1_000_000;

impl Applicant {
    /// The job's account in one of its quotas. In an ancestor, work without a tenant has one
    /// account for each child.
    pub(super) fn account_in(&self, pool: ScopeNumber) -> AccountKey {
        // No tenant's name has a control character.
        let of_child = || (pool != self.pool).then(|| format!("\0{}", self.pool.0).into());
        (
            pool,
            self.priority(),
            self.queue.tenant.clone().or_else(of_child),
        )
    }
}

/// The time that a rate needs to supply this many units.
fn supply_us(rate: &QuotaRate, units: u64) -> u64 {
    rate::supply_us(units, rate.count, rate.settings().length_us())
}

impl WaitersView<'_> {
    /// The account from which a head's finish tag was computed, or that another job would use now.
    pub(super) fn account_of(self, job: &Applicant) -> AccountKey {
        let tables = &self.waiters.tables;
        match tables.head_accounts.get(&job.number()) {
            Some(account) => account.clone(),
            None if job.ancestors.is_empty()
                || !self.gates.header.features().shares_across_children()
                || tables.head_tags.get(&job.number()).is_some() =>
            {
                job.account_in(job.pool)
            }
            None => job.account_in(self.bottleneck_of(job)),
        }
    }

    /// The outermost of a job's quotas whose rates are scarce, or else whose slots are, or else the
    /// innermost that has a limit.
    fn bottleneck_of(self, job: &Applicant) -> ScopeNumber {
        // Unlike the order of the levels, this does not depend on the order of parents.
        let breadth = |pool: &_| {
            (
                self.gates.definitions.descendant_count(*pool),
                Reverse(*pool),
            )
        };
        // Count one more slot, because a head gets its tag just before the job in front of it
        // starts.
        let is_full = |pool: &_| {
            let slots = self.gates.slots_in(job, *pool, job.priority());
            slots.is_some_and(|slots| u64::from(self.gates.running_in(*pool)) + 1 >= slots)
        };
        let has_limit =
            |it: &Level<'_>| it.stored.quota.max.is_some() || !it.stored.windows.is_empty();
        let scarce = job.pools().filter(|pool| self.has_scarce_rates(*pool));
        let limited = job.levels().filter(has_limit).map(|level| level.pool);
        scarce
            .max_by_key(breadth)
            .or_else(|| job.pools().filter(is_full).max_by_key(breadth))
            .or_else(|| limited.min_by_key(breadth))
            .unwrap_or(job.pool)
    }

    /// The time that a quota needs to supply the job's costs, or those of `actual` where it has any.
    pub(super) fn share_us(self, job: &Applicant, pool: ScopeNumber, actual: &[Cost]) -> u64 {
        let shares = self.gates.needs_from(job, pool).map(|need| {
            let cost = JobOptions::named_cost(actual, &need.id(), &need.rate.unit);
            // Use the estimate, not the maximum cost that a budget reserves.
            let estimate = || job.cost_of_rate(&need.id(), &need.rate.unit);
            supply_us(need.rate, cost.unwrap_or_else(estimate))
        });
        let without_rates = || {
            let has_plans = job
                .levels()
                .any(|it| !it.stored.quota.options.plans.is_empty());
            // A related quota may have weighted plans, and service times on one clock need one
            // scale.
            let has_relatives = self.gates.header.features().shares_across_children()
                && self.gates.definitions.has_relatives(job.pool);
            SHARE_WITHOUT_RATES_US * u64::from(has_plans || has_relatives)
        };
        let share_us = shares.max().unwrap_or_else(without_rates);
        share_us.div_ceil(job.plan_weight()).clamp(1, SHARE_US_MAX)
    }

    /// How far a tenant's virtual time may lag the quota's: the service time of one full window.
    pub(super) fn credit_us_max(self, job: &Applicant, pool: ScopeNumber) -> u64 {
        let rates = || self.gates.needs_from(job, pool).map(|need| need.rate);
        let credits = rates().filter_map(|rate| {
            let same_unit = rates().filter(|other| other.unit == rate.unit);
            Some(supply_us(rate, same_unit.map(|it| it.count).min()?))
        });
        credits.max().unwrap_or(0)
    }

    /// The job's rank among heads, or the one that it would get as a head (S64).
    pub(crate) fn rank_of(self, job: &Applicant) -> Rank {
        let tables = &self.waiters.tables;
        if let Some(position) = self.waiters.managed.lines.position_of(job.number()) {
            return job.rank_at(position);
        }
        if let Some(tagged) = job
            .quota
            .as_ref()
            .and_then(|_| tables.head_tags.get(&job.number()))
        {
            return job.rank_at(*tagged);
        }
        let queue = tables.queues.get(&job.queue);
        self.rank_at(job, queue.and_then(|queue| queue.turn_at(job.priority())))
    }

    /// The rank that the job gets if its queue has this round-robin position.
    pub(super) fn rank_at(self, job: &Applicant, turn: Option<Turn>) -> Rank {
        match job.quota {
            Some(_) => job.rank_at(self.tagged_at(job, &self.account_of(job), turn)),
            None => job.rank_in_turn(turn),
        }
    }

    pub(super) fn tagged_at(
        self,
        job: &Applicant,
        account: &AccountKey,
        turn: Option<Turn>,
    ) -> Tagged {
        let own = self.placed(job, account, self.tag_of(job, account), turn);
        if !job.queue.owner.is_lane() || self.waiters.tables.head_tags.get(&job.number()).is_some()
        {
            return own;
        }
        let (ahead, behind) = (
            self.position_ahead(job, account.0),
            self.position_behind(job, account.0),
        );
        let position = ahead.map_or(own, |ahead| ahead.max(own));
        behind.map_or(position, |behind| behind.min(position))
    }

    /// Finds the place of a head with this tag among the other heads of its clock.
    pub(super) fn placed(
        self,
        job: &Applicant,
        account: &AccountKey,
        tag: u64,
        turn: Option<Turn>,
    ) -> Tagged {
        let (lower, higher) = self
            .waiters
            .managed
            .places_around((account.0, account.1), tag);
        let own = job.rank_in_turn(turn).place;
        let place = own.max(lower.unwrap_or(own));
        let place = place.min(higher.unwrap_or(place));
        Tagged { place, tag }
    }

    pub(super) fn tag_of(self, job: &Applicant, account: &AccountKey) -> u64 {
        let stored = self.waiters.tables.head_tags.get(&job.number());
        stored.map_or_else(|| self.new_tag(job, account), |tagged| tagged.tag)
    }

    /// The tag that the job would get from this account now.
    pub(super) fn new_tag(self, job: &Applicant, account: &AccountKey) -> u64 {
        let tables = &self.waiters.tables;
        let resumed = self.resumed_balance(job, account);
        // A tenant that had nothing waiting wins a tie with a backlog, which halves its wait.
        let is_new = self.gates.header.features().shares_evenly()
            && (resumed.is_some() || tables.share_accounts.get(account).is_none());
        let share_us = self.share_us(job, account.0, &[]) - u64::from(is_new);
        let balance = resumed.unwrap_or_else(|| self.waiters.balance_of(account));
        balance.saturating_add(share_us.max(1))
    }
}

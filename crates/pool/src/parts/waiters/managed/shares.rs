//! Ranks the heads of a quota by what their tenants have been charged (S95).
//!
//! This is self-clocked fair queueing. A job's *share* is the time that the quota needs to supply its
//! cost, and a tenant's *account* sums its shares. A head's *tag* is the account plus its own share.
//! The lowest tag goes first, and its start advances the *clock*, at which new accounts open. A job
//! pays before it starts, so a tenant that sends one request at a time gets as much as one with a
//! backlog, and needs no row in between.

use alloc::sync::Arc;

use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::model::queue::{ManagedQueue, Rank, Tagged, Turn};
use crate::model::quota::{Cost, LaunchOptions};
use crate::model::share::{SHARE_US_MAX, ShareClock, Tenant};
use crate::parts::gates::Applicant;
use crate::parts::waiters::Waiters;

/// Large enough for any weight to divide.
const SHARE_WITHOUT_RATES_US: u64 = 1_000_000;

/// A quota's pool and a priority.
type ClockKey = (ScopeNumber, i8);

impl Applicant {
    fn clock_key(&self) -> ClockKey {
        (self.pool, self.priority())
    }

    pub(super) fn account_key(&self) -> (ScopeNumber, i8, Tenant) {
        (self.pool, self.priority(), self.queue.tenant.clone())
    }

    /// The time that the quota needs to supply the job's costs, or those of `actual` where it has any.
    pub(super) fn share_us(&self, actual: &[Cost]) -> u64 {
        let shares = self.quota_needs().map(|need| {
            let cost = LaunchOptions::named_cost(actual, &need.window(), &need.rate.unit);
            supply_us(need.rate, cost.unwrap_or(need.cost))
        });
        let has_weights = || {
            self.levels()
                .any(|level| !level.stored.quota.options.plans.is_empty())
        };
        let share_us = shares.max().unwrap_or_else(|| {
            if has_weights() {
                SHARE_WITHOUT_RATES_US
            } else {
                0
            }
        });
        share_us.div_ceil(self.plan_weight()).clamp(1, SHARE_US_MAX)
    }

    /// How far an account may fall behind the clock: the share of one full window.
    fn credit_us_max(&self) -> u64 {
        let rates = || self.levels().flat_map(|level| &level.stored.quota.rates);
        let credits = rates().filter_map(|rate| {
            let same_unit = rates().filter(|other| other.unit == rate.unit);
            Some(supply_us(rate, same_unit.map(|it| it.count).min()?))
        });
        credits.max().unwrap_or(0)
    }
}

/// The time that a rate needs to supply this many units.
fn supply_us(rate: &QuotaRate, units: u64) -> u64 {
    let length_us = u128::from(rate.settings().length_us().unsigned_abs());
    let time_us = (u128::from(units) * length_us).div_ceil(rate.count.max(1).into());
    u64::try_from(time_us).unwrap_or(u64::MAX)
}

impl Waiters {
    /// The job's rank among heads, or the one that it would get as a head (S64).
    pub(crate) fn rank_of(&self, job: &Applicant) -> Rank {
        if let Some(tagged) = job
            .quota
            .as_ref()
            .and_then(|_| self.tables.head_tags.get(&job.number()))
        {
            return Rank::tagged(*tagged, job.number());
        }
        let queue = self.tables.queues.get(&job.queue);
        self.rank_at(job, queue.and_then(|queue| queue.turn_at(job.priority())))
    }

    /// The rank that the job gets if its queue has this turn.
    pub(super) fn rank_at(&self, job: &Applicant, turn: Option<Turn>) -> Rank {
        match job.quota {
            Some(_) => Rank::tagged(self.tagged_at(job, turn), job.number()),
            None => Rank::new(job.order, turn),
        }
    }

    fn tagged_at(&self, job: &Applicant, turn: Option<Turn>) -> Tagged {
        let tag = self.tag_of(job);
        let (lower, higher) = self.managed.places_around(job.clock_key(), tag);
        let own = Rank::new(job.order, turn).place;
        let place = own.max(lower.unwrap_or(own));
        let place = place.min(higher.unwrap_or(place));
        Tagged { place, tag }
    }

    fn tag_of(&self, job: &Applicant) -> u64 {
        match self.tables.head_tags.get(&job.number()) {
            Some(tagged) => tagged.tag,
            None => {
                // A tenant that had nothing waiting wins a tie with a backlog, which halves its wait.
                let is_new =
                    job.wins_ties && self.tables.share_accounts.get(&job.account_key()).is_none();
                self.balance_of(job)
                    .saturating_add((job.share_us(&[]) - u64::from(is_new)).max(1))
            }
        }
    }

    /// The account of the job's tenant, or the amount at which it would open.
    fn balance_of(&self, job: &Applicant) -> u64 {
        let account = self.tables.share_accounts.get(&job.account_key()).copied();
        account.unwrap_or_else(|| {
            let clock = self.tables.share_clocks.get(&job.clock_key());
            clock.map_or(0, |clock| clock.opening_balance(&job.queue.tenant))
        })
    }

    /// Stores a head's tag, and opens its tenant's account if it has none.
    pub(super) fn tag_head(&mut self, job: &Applicant, queue: &ManagedQueue) {
        let tagged = self.tagged_at(job, queue.turn_at(job.priority()));
        self.tables.head_tags.insert(queue.head, tagged);
        if self.tables.share_accounts.get(&job.account_key()).is_none() {
            let balance = self.balance_of(job);
            self.tables
                .share_accounts
                .insert(job.account_key(), balance);
            self.change_clock(job.clock_key(), |clock| {
                clock.remember(&job.queue.tenant, 0);
            });
        }
    }

    /// Accounts for a start, while the job is still in its queue if it has waited.
    pub(crate) fn account_for_start(&mut self, job: &Applicant) {
        if !self.has_clock(job) {
            return;
        }
        let tag = self.tag_of(job);
        self.change_clock(job.clock_key(), |clock| clock.advance(tag));
        if self.tables.share_accounts.get(&job.account_key()).is_some() {
            self.add_to_account(job, job.share_us(&[]), 0);
        }
    }

    pub(crate) fn account_for_charge(&mut self, job: &Applicant) {
        if self.has_clock(job) {
            self.add_to_account(job, job.share_us(&[]), 0);
        }
    }

    pub(crate) fn account_for_settlement(&mut self, job: &Applicant, actual: &[Cost]) {
        if !actual.is_empty() && self.has_clock(job) {
            self.add_to_account(job, job.share_us(actual), job.share_us(&[]));
        }
    }

    fn add_to_account(&mut self, job: &Applicant, added: u64, returned: u64) {
        let clock = self
            .tables
            .share_clocks
            .get(&job.clock_key())
            .map_or(0, |it| it.now);
        let lowest = clock.saturating_sub(job.credit_us_max());
        let balance = self
            .balance_of(job)
            .saturating_add(added)
            .saturating_sub(returned);
        let balance = balance.clamp(lowest, clock.saturating_add(SHARE_US_MAX));
        let key = job.account_key();
        if self
            .tables
            .share_accounts
            .change(&key, |it| *it = balance)
            .is_none()
        {
            self.change_clock(job.clock_key(), |clock| clock.remember(&key.2, balance));
        }
    }

    /// Closes the account and the clock that only a job which left its queue kept open.
    pub(in crate::parts::waiters) fn close_accounts(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        priority: i8,
    ) {
        if self
            .queues_of(pool, tenant)
            .any(|it| self.has_priority(&it, priority))
        {
            return;
        }
        let tenant = tenant.cloned();
        let balance = self
            .tables
            .share_accounts
            .remove(&(pool, priority, tenant.clone()));
        if !self.has_queued_at((pool, priority)) {
            self.tables.share_clocks.remove(&(pool, priority));
        } else if let Some(balance) = balance {
            self.change_clock((pool, priority), |clock| clock.remember(&tenant, balance));
        }
    }

    fn has_clock(&self, job: &Applicant) -> bool {
        job.quota.is_some() && self.has_queued_at(job.clock_key())
    }

    /// A clock at 0 without debts has no row.
    fn change_clock(&mut self, key: ClockKey, change: impl FnOnce(&mut ShareClock)) {
        let mut clock = self.tables.share_clocks.remove(&key).unwrap_or_default();
        change(&mut clock);
        if clock != ShareClock::default() {
            self.tables.share_clocks.insert(key, clock);
        }
    }
}

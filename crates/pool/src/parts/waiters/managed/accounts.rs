//! Updates the virtual times of fair queueing, which `shares` explains (S95, S144).
//!
//! A tenant's account exists while the tenant is backlogged in that quota. A queued job of a
//! descendant quota also *pins* the account from which its finish tag was computed.

use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{FlowKey, FlowPosition, ManagedQueue, Tagged};
use crate::model::quota::Cost;
use crate::model::share::{AccountKey, SHARE_US_MAX, ShareClock};
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};
use alloc::vec::Vec;

impl Scheduler<'_> {
    /// Stores a queue head's finish tag, and opens its tenant's account if it has none.
    pub(super) fn tag_head(&mut self, job: &Applicant, queue: &ManagedQueue) {
        let account = self.view().account_of(job);
        let tagged = self
            .view()
            .tagged_at(job, &account, queue.turn_at(job.priority()));
        if let Some(resumed) = self.view().resumed_balance(job, &account) {
            let accounts = &mut self.waiters.tables.share_accounts;
            accounts.change(&account, |balance| *balance = resumed);
        }
        self.store_tag(job, account, tagged);
    }

    /// Gives a head another tag, which may come from its tenant's account in another quota.
    pub(super) fn retag_head(&mut self, job: &Applicant, position: FlowPosition) {
        let (number, account) = (job.number(), job.account_in(position.clock));
        let pinned = self.waiters.tables.head_accounts.remove(&number);
        if let Some(pinned) = &pinned {
            self.waiters.account_pins.remove(&(pinned.clone(), number));
        }
        self.store_tag(job, account, position.tagged);
        pinned.inspect(|pinned| self.close_account(pinned));
    }

    fn store_tag(&mut self, job: &Applicant, account: AccountKey, tagged: Tagged) {
        let (waiters, number) = (&mut *self.waiters, job.number());
        waiters.tables.head_tags.insert(number, tagged);
        if account.0 != job.pool && waiters.account_pins.insert((account.clone(), number)) {
            waiters.tables.head_accounts.insert(number, account.clone());
        }
        if waiters.tables.share_accounts.get(&account).is_none() {
            let balance = waiters.balance_of(&account);
            waiters.change_clock(&account, |clock| clock.remember(&account.2, 0));
            waiters.tables.share_accounts.insert(account, balance);
        }
    }

    /// Advances the virtual times of the quota and the tenant for a start. A job that has waited
    /// must still be in its queue.
    pub(crate) fn account_for_start(&mut self, job: &Applicant) {
        let Some(account) = self.account_with_clock(job) else {
            return;
        };
        let tag = self.view().tag_of(job, &account);
        self.waiters
            .change_clock(&account, |clock| clock.advance(tag));
        if self.waiters.tables.share_accounts.get(&account).is_some() {
            self.add_to_account(job, &account, None);
        }
    }

    pub(crate) fn account_for_charge(&mut self, job: &Applicant) {
        if let Some(account) = self.account_with_clock(job) {
            self.add_to_account(job, &account, None);
        }
    }

    pub(crate) fn account_for_settlement(&mut self, job: &Applicant, actual: &[Cost]) {
        if !actual.is_empty()
            && let Some(account) = self.account_with_clock(job)
        {
            self.add_to_account(job, &account, Some(actual));
        }
    }

    /// Removes the accounts and virtual clocks that are unused now that a job has left its queue.
    pub(in crate::parts::waiters) fn close_accounts(&mut self, job: JobNumber, own: &AccountKey) {
        if let Some(account) = self.waiters.tables.head_accounts.remove(&job) {
            self.waiters.account_pins.remove(&(account.clone(), job));
            self.close_account(&account);
        }
        self.close_account(own);
        for &ancestor in self.definitions.ancestors_of(own.0) {
            self.close_clock(ancestor, own.1);
        }
    }

    /// Removes a quota's unused virtual clocks after it has lost a descendant.
    pub(crate) fn close_clocks(&mut self, pool: ScopeNumber) {
        let clocks = self
            .waiters
            .tables
            .share_clocks
            .range((pool, i8::MIN)..=(pool, i8::MAX));
        for priority in Vec::from_iter(clocks.map(|((_, priority), _)| *priority)) {
            self.close_clock(pool, priority);
        }
    }

    fn close_account(&mut self, account: &AccountKey) {
        let (waiters, (pool, priority, tenant)) = (&mut *self.waiters, account);
        let flows = FlowKey::all_of(*pool, tenant.as_ref(), *priority..=*priority);
        if waiters.first_pinned_from(account) == Some(account) || waiters.has_work(flows) {
            return;
        }
        if let Some(balance) = waiters.tables.share_accounts.remove(account) {
            waiters.change_clock(account, |clock| clock.remember(tenant, balance));
        }
        self.close_clock(*pool, *priority);
    }

    fn close_clock(&mut self, pool: ScopeNumber, priority: i8) {
        if !self.view().has_clock(pool, priority) {
            self.waiters.tables.share_clocks.remove(&(pool, priority));
        }
    }

    fn account_with_clock(&self, job: &Applicant) -> Option<AccountKey> {
        let may_have_clock = job.quota.is_some() && self.waiters.has_managed_heads();
        let account = may_have_clock.then(|| self.view().account_of(job));
        account.filter(|account| self.view().has_clock(account.0, account.1))
    }

    /// Adds the job's service time to its tenant's virtual time. With `actual`, it adds only the
    /// difference between the actual and the estimated service time.
    fn add_to_account(&mut self, job: &Applicant, account: &AccountKey, actual: Option<&[Cost]>) {
        let (view, pool) = (self.view(), account.0);
        let clock = self.waiters.tables.share_clocks.get(&(pool, account.1));
        let clock = clock.map_or(0, |it| it.now);
        let added = view.share_us(job, pool, actual.unwrap_or_default());
        let returned = actual.map_or(0, |_| view.share_us(job, pool, &[]));
        let balance = self
            .waiters
            .balance_of(account)
            .saturating_add(added)
            .saturating_sub(returned);
        let lowest = clock.saturating_sub(view.credit_us_max(job, pool));
        let balance = balance.clamp(lowest, clock.saturating_add(SHARE_US_MAX));
        let accounts = &mut self.waiters.tables.share_accounts;
        if accounts.change(account, |it| *it = balance).is_none() {
            self.waiters
                .change_clock(account, |clock| clock.remember(&account.2, balance));
        }
    }
}

impl WaitersView<'_> {
    /// Where a tenant resumes if all that it has waiting cannot start. Like an idle tenant, it saves up
    /// no credit meanwhile (S171).
    pub(super) fn resumed_balance(self, job: &Applicant, account: &AccountKey) -> Option<u64> {
        let tables = &self.waiters.tables;
        let balance = *tables.share_accounts.get(account)?;
        let clock = || tables.share_clocks.get(&(account.0, account.1));
        self.is_account_stalled(job, account)
            .then(|| balance.max(clock().map_or(0, |clock| clock.now)))
    }

    /// Whether a quota needs a virtual clock at this priority: it has a backlog, or a descendant's
    /// job pins one of its accounts.
    pub(in crate::parts::waiters) fn has_clock(self, pool: ScopeNumber, priority: i8) -> bool {
        let spans_children = self.gates.header.features().shares_across_children();
        let mut pools = self
            .gates
            .definitions
            .subtree(pool)
            .take_while(|it| spans_children || *it == pool);
        let pinned = || self.waiters.first_pinned_from(&(pool, priority, None));
        pools.any(|pool| self.waiters.has_queued_at((pool, priority)))
            || pinned().is_some_and(|it| (it.0, it.1) == (pool, priority))
    }
}

impl Waiters {
    /// A tenant's virtual time, or the one at which an idle tenant would resume.
    pub(super) fn balance_of(&self, account: &AccountKey) -> u64 {
        let balance = self.tables.share_accounts.get(account).copied();
        balance.unwrap_or_else(|| {
            let clock = self.tables.share_clocks.get(&(account.0, account.1));
            clock.map_or(0, |clock| clock.opening_balance(&account.2))
        })
    }

    fn first_pinned_from(&self, account: &AccountKey) -> Option<&AccountKey> {
        let mut pins = self.account_pins.range((account.clone(), JobNumber(0))..);
        pins.next().map(|(account, _)| account)
    }

    /// Changes a virtual clock, which is stored only while it differs from the default.
    fn change_clock(&mut self, account: &AccountKey, change: impl FnOnce(&mut ShareClock)) {
        let key = (account.0, account.1);
        let mut clock = self.tables.share_clocks.remove(&key).unwrap_or_default();
        change(&mut clock);
        if clock != ShareClock::default() {
            self.tables.share_clocks.insert(key, clock);
        }
    }
}

//! Orders the waiters of a key whose jobs have different counts (S197).
//!
//! The key may be closed for one count and open for another, so each *count class* has its own
//! holder or first plain waiter. A job passes the earlier jobs of other classes only if that cannot delay them.

use alloc::vec::Vec;

use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::limits::Style;
use crate::model::queue::Rank;
use crate::model::resource::CountClass;
use crate::model::scope::{Gate, Waits};
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::managed::spare::Size;
use crate::parts::waiters::{Scheduler, WaitersView};

impl WaitersView<'_> {
    pub(super) fn count_class_at(self, job: &InternedSpec, scope: ScopeNumber) -> CountClass {
        CountClass::of(self.gates.own_rate_at_key(job, scope))
    }

    /// Whether a start at this key delays every job that waits there.
    pub(super) fn is_sliding(self, scope: ScopeNumber, at: Instant) -> bool {
        let window = || self.gates.windows.read(scope, at);
        self.gates.features().counts_keys_per_job()
            && window().is_some_and(|it| it.meter.settings.style == Style::Sliding)
    }

    /// The plain head that a rate admits next, as its order and pool, and when.
    pub(super) fn next_rate_waiter(
        self,
        scope: ScopeNumber,
    ) -> Option<((u64, ScopeNumber), Opening)> {
        let first = self.waiters.first_rate_waiter(scope)?;
        let opening = self.waiter_opening(scope, first);
        let may_be_passed = opening != Opening::Open
            && self.gates.features().counts_keys_per_job()
            && !self.is_sliding(scope, self.now());
        let passing = may_be_passed.then(|| {
            let others = self
                .waiters
                .first_of_each_count(scope)
                .filter(|it| *it != first);
            let is_open = |it: &_| self.waiter_opening(scope, *it) == Opening::Open;
            others.filter(is_open).min()
        });
        Some((passing.flatten()).map_or((first, opening), |it| (it, Opening::Open)))
    }

    /// The first holder with another count that waits for a sliding window. Backfilling would protect only that
    /// head, and not those behind it.
    pub(super) fn holder_of_other_count(
        self,
        class: CountClass,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<Rank> {
        let first = self.waiters.managed.first_rate_holder(scope, |it| {
            it.status.gate() == Gate::Rate(scope)
                && self.count_class_at(&it.job.interned, scope) != class
        });
        first
            .map(|it| it.rank)
            .filter(|_| self.is_sliding(scope, at))
    }

    /// The first plain head that waits for a sliding window, unless it has the job's count.
    pub(crate) fn plain_waiter_of_other_count(
        self,
        job: &InternedSpec,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<Applicant> {
        let (order, _) = self.waiters.first_rate_waiter(scope)?;
        let first = self.spec_at(order)?;
        let differs = self.count_class_at(&first, scope) != self.count_class_at(job, scope);
        (differs && self.is_sliding(scope, at))
            .then(|| self.gates.applicant(self.gates.jobs.job_at(order)))?
    }

    fn waiter_of_other_count(
        self,
        job: &Applicant,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<Rank> {
        let plain = self.plain_waiter_of_other_count(&job.interned, scope, at);
        let holder =
            self.holder_of_other_count(self.count_class_at(&job.interned, scope), scope, at);
        let plain = plain.map(|first| self.rank_of(&first));
        plain.into_iter().chain(holder).min()
    }

    /// The earlier head with another count that the job's start would delay at this key.
    pub(crate) fn delayed_waiter(
        self,
        job: &Applicant,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<JobNumber> {
        let first = self.waiter_of_other_count(job, scope, at)?;
        // That head then waits for the holder, which may be waiting for this job.
        let is_yielded = self.gates.is_nested_work(job) && self.is_yielded(scope);
        let is_free = self.gates.cost_at(job, scope) == Some(0);
        (first < self.rank_of(job) && !is_yielded && !is_free).then_some(first.job)
    }

    /// Whether a head keeps this rate and lets nested work pass there.
    pub(super) fn is_yielded(self, scope: ScopeNumber) -> bool {
        let mut holders = self.waiters.managed.rate_holders(scope);
        self.gates.features().orders_holds() && holders.any(|it| it.yields_at(Gate::Rate(scope)))
    }

    /// The first key at which the job would delay an earlier head with another count.
    pub(crate) fn key_of_delayed_waiter(self, job: &Applicant, at: Instant) -> Option<ScopeNumber> {
        let mut keys = self.gates.buckets_of(job);
        keys.find(|key| self.delayed_waiter(job, *key, at).is_some())
    }

    /// Whether an earlier job with another count keeps a holder from the rate that it waits for.
    pub(super) fn is_behind_other_count(self, head: &ManagedHead, scope: ScopeNumber) -> bool {
        let (job, now) = (&head.job, self.now());
        let is_key = self.gates.features().counts_keys_per_job()
            && self.gates.buckets_of(job).any(|key| key == scope);
        let behind_holder = || {
            let cost = self.gates.cost_at(job, scope).unwrap_or(1);
            let holder = self.blocking_holder(scope, cost, self.gates.is_nested_work(job), now);
            holder.is_some_and(|holder| holder.rank < head.rank)
        };
        is_key && (behind_holder() || self.delayed_waiter(job, scope, now).is_some())
    }

    /// The largest request of a job with this spec that passes a hold.
    pub(super) fn slack_for(
        self,
        job: &InternedSpec,
        holder: &ManagedHead,
        gate: Gate,
        at: Instant,
    ) -> Option<Size> {
        match gate {
            Gate::Rate(key)
                if self.count_class_at(job, key)
                    == self.count_class_at(&holder.job.interned, key) =>
            {
                self.same_count_slack(holder, gate, at)
            }
            _ => self.slack(holder, gate, at),
        }
    }

    /// The largest request that passes a holder with the same count. It must delay no other count either, because it
    /// would then have to wait in the holder's place.
    pub(super) fn same_count_slack(
        self,
        holder: &ManagedHead,
        gate: Gate,
        at: Instant,
    ) -> Option<Size> {
        let Gate::Rate(scope) = gate else {
            return self.slack(holder, gate, at);
        };
        let holders = self.waiters.managed.rate_holders(scope);
        let waiter = self.waiter_of_other_count(&holder.job, scope, at);
        let slacks = holders.map(|holder| self.slack(holder, gate, at));
        slacks.chain(waiter.map(|_| Some(Size::Units(0)))).min()?
    }
}

impl Scheduler<'_> {
    /// Takes the plain heads out of their classes, because a new format splits those by count.
    pub(crate) fn dissolve_classes(&mut self) {
        let scopes = self.windows.iter();
        let heads = scopes.filter_map(|(pool, scope)| Some((pool, scope.head?)));
        let members = heads.filter(|(_, head)| match head.waits {
            Waits::InKind(class) => (self.waiters.classes.get(class))
                .is_some_and(|class| !class.key.interned.rules.buckets.is_empty()),
            Waits::Alone(_) => false,
        });
        for pool in Vec::from_iter(members.map(|(pool, _)| pool)) {
            self.detach_head(pool);
        }
    }
}

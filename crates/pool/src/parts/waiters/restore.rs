//! Rebuilds the queues and indexes from restored rows, and selects the rows for a partial copy.
//!
//! Snapshots omit the work that is left over when an entry uses up its budget. It is recovered from the
//! rows: due heads are marked, and only such leftover work waits at an open gate.

use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber, State};
use crate::model::scope::Waits;
use crate::parts::waiters::{Scheduler, Waiters};
use crate::schema::rows::Row;
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

impl Scheduler<'_> {
    /// Registers heads at their gates, and wakes those whose gate is open. The other parts go first.
    pub(crate) fn rebuild_indexes(&mut self) {
        for (number, job) in self.jobs.iter() {
            if let (State::Queued, Some(pool)) = (&job.state, job.pool) {
                self.index_queued(number, pool, true);
            }
        }
        let scopes = Vec::from_iter(self.windows.iter().map(|(number, _)| number));
        for &pool in &scopes {
            if let Some(head) = self.windows.head(pool) {
                match head.waits {
                    Waits::Alone(_) => self.register(pool, head, true),
                    Waits::InKind(class) => self.restore_class_member(class, pool, head),
                }
            }
        }
        self.restore_segments();
        let pins = self.waiters.tables.head_accounts.iter();
        self.waiters.account_pins = pins.map(|(job, account)| (account.clone(), *job)).collect();
        for queue in self.waiters.managed_queues() {
            self.index_head(&queue);
        }
        for scope in scopes {
            self.refresh_opening(scope);
        }
        self.update_stale_spares();
        // Sets aside the heads that are held back, so that they do not count as leftover work.
        self.waiters.managed.lines.next();
        for worker in Vec::from_iter(self.fleet.iter().map(|(number, _)| number)) {
            self.offer_worker(worker);
        }
        self.next_worker_holder();
        // Every command ends with its rechecks done, and more of them could wake a head earlier.
        self.waiters.managed.to_recheck = SortedSet::default();
    }
}

impl Waiters {
    /// The scheduler's rows that belong to these pools and jobs, for the partial copy of a dry run.
    pub(crate) fn rows_of(
        &self,
        pools: &BTreeSet<ScopeNumber>,
        jobs: &BTreeSet<JobNumber>,
    ) -> Vec<Row<'_>> {
        let tables = &self.tables;
        let mut rows = Vec::from_iter(tables.last_turn.get(&()).copied().map(Row::LastTurn));
        let mut flows = BTreeSet::new();
        for &pool in pools {
            let clocks = tables.share_clocks.range((pool, i8::MIN)..=(pool, i8::MAX));
            rows.extend(clocks.map(|((_, priority), clock)| {
                Row::ShareClock(pool, *priority, Cow::Borrowed(clock))
            }));
            let accounts = tables
                .share_accounts
                .range((pool, i8::MIN, None)..(pool, i8::MAX, None));
            rows.extend(accounts.map(|(key, balance)| Row::ShareAccount(key.clone(), *balance)));
        }
        for &job in jobs {
            if let Some((flow, ticket)) = self
                .managed
                .get(job)
                .map(|head| (head.job.flow(), head.job.ticket()))
                && let Some(state) = tables.flows.get(&flow)
            {
                let follows = tables.followers.get(&(flow.clone(), ticket));
                rows.extend(follows.map(|()| Row::Follower(flow.clone(), ticket)));
                if flows.insert(flow.clone()) {
                    rows.push(Row::Flow(flow, *state));
                }
            }
            let account = tables.head_accounts.get(&job);
            rows.extend(account.map(|account| Row::HeadAccount(job, account.clone())));
            if let Some(head) = self.managed.get(job)
                && let Some(queue) = tables.queues.get(&head.job.queue).required()
            {
                rows.push(Row::Queue(head.job.queue.clone(), Cow::Borrowed(queue)));
                rows.extend(
                    tables
                        .head_tags
                        .get(&job)
                        .map(|tag| Row::HeadTag(job, *tag)),
                );

                let gates = tables.head_gates.get(&job);
                rows.extend(gates.map(|gates| Row::HeadGates(job, Cow::Borrowed(gates))));
            }
        }
        rows
    }
}

//! Chooses which queue head to evaluate next (S20). `ARCHITECTURE.md` has a worked example.
//!
//! A head waits for one gate, and is evaluated again when that gate opens. There are two kinds:
//!
//! | Module | Job |
//! |---|---|
//! | **Plain heads** | They have no cost, tenant or quota, go in launch order and hold nothing |
//! | `plain` | Wakes and evaluates them |
//! | `waiter_classes` | Moves many alike between gates in one step |
//! | **Managed heads** | They have a rank, and hold what they wait for (S64) |
//! | `heads` | Stores and indexes them |
//! | `turns`, `shares` | Rank them: by turn (S69), and in a quota by cost (S95) |
//! | `holds` | What a blocked head waits for and keeps (S91, S93) |
//! | `backfill` | Which later jobs pass a hold (S92) |
//! | `reservations` | The hold on a server (S94) |
//!
//! Invariant: if [`Pool::schedule`] ends with budget left, no waiting head could start.

mod backfill;
mod heads;
mod holds;
mod plain;
mod reservations;
mod shares;
mod turns;
mod waiter_classes;

use crate::engine::context::ApplyContext;
use crate::engine::gates::Blocked;
use crate::model::limits::Mode;
use crate::model::outcome::{RateOutcome, Reason};
use crate::model::queue::Rank;
use crate::model::scope::Gate;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use plain::Pass;

pub(crate) use holds::last_to_open;

impl Pool {
    /// Evaluates heads in rank order until none remain or the entry's budget is spent (S20).
    pub(crate) fn schedule(&mut self, context: &mut ApplyContext) {
        let mut pass = Pass::default();
        loop {
            // A managed head can open or close any gate, so parked classes move before it acts.
            if self.recheck_holders() {
                let reached = pass.reached;
                self.unpark_all(&mut pass, reached);
            }
            if context.budget == 0 {
                break;
            }
            let plain = |pool: &Pool| pool.index.candidates.first().map(|it| it.0);
            if let Some(rank) = self.next_managed()
                && plain(self).is_none_or(|order| rank.order_bound() <= order)
            {
                self.unpark_all(&mut pass, rank.order_bound());
                self.visit(context);
                self.consider_managed(rank, context);
            } else if let Some(candidate) = self.index.candidates.pop_first() {
                self.consider_candidate(candidate, &mut pass, context);
            } else {
                break;
            }
        }
        self.end_pass(pass);
    }

    /// Whether an entry ran out of budget before it had evaluated all heads.
    pub(crate) fn has_leftover_heads(&self) -> bool {
        !self.index.candidates.is_empty() || self.index.managed.lines.may_have_next()
    }

    fn visit(&mut self, context: &mut ApplyContext) {
        context.budget = context.budget.saturating_sub(1);
        self.index.visited += 1;
    }

    /// Evaluates a due head that is not held back.
    fn consider_managed(&mut self, rank: Rank, context: &mut ApplyContext) {
        let Some(head) = self.index.managed.get(rank.job).map(|it| it.job.clone()) else {
            return;
        };
        let starts = context.starts;
        if let Some(blocked) = self.evaluate_head(&head, context) {
            self.count_throttled(blocked.gate, 1);
            self.block_managed(&head, blocked.gate);
        } else if context.starts > starts {
            self.take_turn(&head, rank);
        }
    }

    /// Starts or aborts a head, or returns the gate that blocks it.
    fn evaluate_head(&mut self, it: &Applicant, context: &mut ApplyContext) -> Option<Blocked> {
        let number = it.number();
        if self.event_is_missing(&it.interned) {
            self.end(number, Err(Reason::EventMissing), "".into(), context);
            return None;
        }
        self.claim_take_windows(it);
        match self.check_gates(it, context.place(), self.now()) {
            Ok(server) => {
                self.account_for_start(it);
                self.dequeue(number, it.pool);
                self.start(it, server, context);
                None
            }
            Err(blocked) if self.skips_head(it, blocked) => {
                self.header.stats.skipped += 1;
                self.record_blocked(blocked, &it.interned, RateOutcome::Skipped, context);
                self.end(number, Err(Reason::RateLimited), "".into(), context);
                None
            }
            Err(blocked) => {
                self.record_blocked(blocked, &it.interned, RateOutcome::Throttled, context);
                Some(blocked)
            }
        }
    }

    /// Whether a queued job is aborted at this gate (S15, S20, S96).
    fn skips_head(&self, it: &Applicant, blocked: Blocked) -> bool {
        blocked.mode == Some(Mode::Skip)
            && !it.put_back
            && !(self.features().queued_jobs_outlast_backoffs() && self.backs_off(blocked.gate))
    }

    fn backs_off(&self, gate: Gate) -> bool {
        matches!(gate, Gate::Rate(scope) if self.backoff_of(scope, self.now()).is_some())
    }

    fn count_throttled(&mut self, gate: Gate, heads: u64) {
        if matches!(gate, Gate::Rate(_)) {
            self.header.stats.throttled += heads;
        }
    }
}

//! A scheduling pass, which follows every command and merges the due heads of both schedulers (S20).
//!
//! The caller takes a head from `next_head`, checks its gates, starts or aborts it if it can, and
//! reports that to `apply_verdict`. The pass is over when `next_head` returns `None`. `budget` is the number
//! of evaluations that the entry has left. Heads that it does not cover stay due for the next entry.

use crate::collections::violations::Required;
use crate::model::queue::Rank;
use crate::model::scope::Gate;
use crate::parts::gates::Applicant;
use crate::parts::waiters::Scheduler;
use crate::parts::waiters::plain::WakeSource;
use crate::parts::waiters::plain::parking::Pass;

/// A head that the caller must evaluate.
pub(crate) struct DueHead {
    pub(crate) job: Applicant,
    origin: Origin,
}

enum Origin {
    Managed(Rank),
    Plain(WakeSource),
}

/// What became of a head. Unless it is blocked, the caller has dequeued it.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    Started,
    /// It left its queue without a start.
    Removed,
    Blocked(Gate),
}

impl Scheduler<'_> {
    /// The first due head that no earlier head holds back.
    pub(crate) fn next_head(&mut self, pass: &mut Pass, budget: &mut usize) -> Option<DueHead> {
        loop {
            // A managed head can open or close any gate, so parked classes move before it acts.
            if self.recheck_holders() {
                self.unpark_all(pass, pass.reached);
            }
            if *budget == 0 {
                break;
            }
            let managed = self.next_managed();
            let plain = self.waiters.candidates.first().map(|(order, ..)| *order);
            let holder = self.next_worker_holder();
            if let Some(rank) = managed.into_iter().chain(holder).min()
                && plain.is_none_or(|order| rank.order_bound() <= order)
            {
                self.unpark_all(pass, rank.order_bound());
                self.visit(budget);
                if holder == Some(rank) {
                    self.wake_worker_holder(rank.job);
                    continue;
                }
                self.update_job(rank.job);
                if self.defer_to_flow(rank.job) {
                    continue;
                }
                if let Some(head) = self.waiters.managed.get(rank.job).required() {
                    return Some(DueHead {
                        job: head.job.clone(),
                        origin: Origin::Managed(rank),
                    });
                }
            } else if let Some((order, pool, source)) = self.waiters.candidates.pop_first() {
                if self.is_first_at(source, order, pool)
                    && let Some(job) = self.gates().applicant(self.jobs.job_at(order)).required()
                {
                    if self.may_delay_parked(&job, pass) {
                        // That may change who is first, so the head queues up again.
                        self.unpark_all(pass, order);
                        self.waiters.candidates.insert((order, pool, source));
                        continue;
                    }
                    self.visit(budget);
                    pass.reached = order + 1;
                    return Some(DueHead {
                        job,
                        origin: Origin::Plain(source),
                    });
                }
                self.wake_next(source, pass);
            } else {
                break;
            }
        }
        self.end_pass(pass);
        if self.header.features().counts_keys_per_job() {
            // The classes that just moved concern the holders with other counts at their keys.
            self.recheck_holders();
        }
        None
    }

    /// Makes a blocked head wait, or accounts for what its start means for the others.
    pub(crate) fn apply_verdict(
        &mut self,
        head: &DueHead,
        verdict: Verdict,
        pass: &mut Pass,
        budget: &mut usize,
    ) {
        match head.origin {
            Origin::Managed(rank) => match verdict {
                Verdict::Started => self.take_turn(&head.job, rank),
                Verdict::Blocked(gate) => {
                    self.count_throttled(gate, 1);
                    self.block_managed(&head.job, gate);
                }
                Verdict::Removed => {}
            },
            Origin::Plain(source) => {
                match verdict {
                    Verdict::Started => self.recheck_parked(pass, head.job.order, budget),
                    Verdict::Blocked(gate) => self.block_plain(&head.job, gate, pass),
                    Verdict::Removed => {}
                }
                self.wake_next(source, pass);
            }
        }
    }
}

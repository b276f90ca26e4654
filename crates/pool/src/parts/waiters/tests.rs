//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::change::Change;
use crate::model::job::End;
use crate::model::limits::{JobLimit, LimitKind};
use crate::model::quota::JobOptions;
use crate::parts::fixtures::{header, new_job, reloaded, second};
use alloc::string::String;

/// One pool with one slot, and a minimal caller of the scheduler.
#[derive(Default)]
struct Parts {
    waiters: Waiters,
    windows: Windows,
    fleet: Fleet,
    header: Header,
    definitions: Definitions,
    jobs: Jobs,
    ledger: Ledger,
    pool: ScopeNumber,
}

impl Parts {
    /// Queues jobs, each with an id and a tenant.
    fn with_queue(jobs: &[(&str, Option<&str>)]) -> Parts {
        let mut parts = Parts {
            header: header(),
            ..Parts::default()
        };
        let pool = parts.windows.ensure_scope("cap:a", &mut parts.header);
        let limits = [LimitKind::Job(JobLimit {
            amount: 1,
            ..JobLimit::default()
        })];
        for (id, tenant) in jobs {
            let mut new = new_job(id, &limits, &mut parts.jobs, &mut parts.header);
            new.job.pool = Some(pool);
            new.options = tenant.map(|tenant| {
                Arc::new(JobOptions {
                    tenant: Some(tenant.into()),
                    ..JobOptions::NONE
                })
            });
            let job = parts.jobs.insert(new, &mut parts.header);
            parts.windows.count_members(pool, 1);
            parts.scheduler().enqueue(job, pool);
        }
        Parts { pool, ..parts }
    }

    fn scheduler(&mut self) -> Scheduler<'_> {
        Scheduler {
            waiters: &mut self.waiters,
            windows: &mut self.windows,
            fleet: &mut self.fleet,
            header: &mut self.header,
            definitions: &self.definitions,
            jobs: &self.jobs,
            ledger: &self.ledger,
        }
    }

    /// Returns the ids of the jobs that started. Each leaves the slot taken.
    fn run_pass(&mut self, mut budget: usize) -> String {
        let (mut pass, mut started, now) = (Pass::default(), String::new(), self.header.now());
        while let Some(head) = self.scheduler().next_head(&mut pass, &mut budget) {
            let job = &head.job;
            let verdict = match self.scheduler().view().check_gates(job, 0, now) {
                Err(blocked) => Verdict::Blocked(blocked.gate),
                Ok(_) => {
                    started += &self.jobs.get(job.number()).unwrap().id;
                    self.scheduler().dequeue(job.number(), job.pool);
                    self.windows.count_running(job.pool, 1);
                    self.jobs.finish(
                        job.number(),
                        &job.interned,
                        *End::immediate(now),
                        &mut self.header,
                    );
                    Verdict::Started
                }
            };
            self.scheduler()
                .apply_verdict(&head, verdict, &mut pass, &mut budget);
        }
        assert_eq!(self.scheduler().view().check_invariants(), Ok(()));
        started
    }

    fn free_slot(&mut self) -> String {
        let pool = self.pool;
        self.windows.count_running(pool, -1);
        self.scheduler().consume(Change::SlotFreed(pool, None));
        self.run_pass(100)
    }

    fn restore(&mut self) {
        self.waiters = reloaded(&mut self.waiters);
        self.scheduler().rebuild_indexes();
    }
}

#[test]
fn blocked_head_is_not_evaluated_until_its_gate_opens() {
    let mut parts = Parts::with_queue(&[("a", None), ("b", None), ("c", None)]);
    assert_eq!(parts.run_pass(100), "a");
    assert_eq!(parts.run_pass(100), "");
    assert_eq!(parts.waiters.heads_visited(), 2);
    assert_eq!(parts.free_slot(), "b");
}

#[test]
fn tenants_take_turns_across_a_restore() {
    let mut parts = Parts::with_queue(&[("a1", Some("a")), ("a2", Some("a")), ("b1", Some("b"))]);
    assert_eq!(parts.run_pass(100), "a1");
    parts.restore();
    assert_eq!([parts.free_slot(), parts.free_slot()], ["b1", "a2"]);
}

#[test]
fn heads_beyond_the_budget_stay_due() {
    for tenant in [None, Some("t")] {
        let mut parts = Parts::with_queue(&[("a", tenant)]);
        assert_eq!(parts.run_pass(0), "");
        parts.restore();
        assert!(parts.waiters.has_leftover_heads());
        assert_eq!(parts.run_pass(1), "a");
    }
}

#[test]
fn time_wakes_the_head_of_a_closed_rate() {
    for tenant in [None, Some("t")] {
        let mut parts = Parts::with_queue(&[("a", tenant)]);
        parts.windows.extend_backoff(parts.pool, second(30), None);
        assert_eq!(parts.run_pass(100), "");
        assert_eq!(parts.waiters.next_deadline(), Some(second(30)));
        parts.header.stamp.at = second(30);
        parts.scheduler().advance_time();
        assert_eq!(parts.run_pass(100), "a");
    }
}

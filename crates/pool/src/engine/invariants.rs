//! Checks each part, and that the parts agree with each other.
//!
//! Every build compares the parts' totals after each entry. Debug builds also scan small states after
//! each command, so every test covers all invariants.

use crate::engine::ClusterState;
use crate::model::job::ScopeNumber;
use crate::parts::jobs::Timer;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

impl ClusterState {
    /// Checks all invariants by scanning the whole state.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check_invariants(&self) -> Result<(), String> {
        self.jobs.check_invariants()?;
        self.definitions.check_invariants()?;
        self.windows.check_invariants()?;
        self.fleet.check_invariants()?;
        self.usage.check_invariants()?;
        self.ledger.check_invariants()?;
        (self.triggers).check_invariants(|job| self.jobs.is_unfinished(job))?;
        self.waiters_view().check_invariants()?;
        if !self.totals_agree() {
            return Err("the counts of jobs by state do not add up".into());
        }
        self.check_scopes()?;
        self.check_worker_loads()
    }

    /// Whether every job is delayed, in a queue, running, awaiting children or finished. It takes constant time.
    pub(super) fn totals_agree(&self) -> bool {
        let states = self.jobs.states();
        let delayed = states.deadlines(Timer::Delay).len() as u64;
        let unfinished =
            delayed + self.waiters.queued_total() + states.running_total() + states.parents_total();
        unfinished == self.header.unfinished
            && unfinished + self.jobs.finished_count() as u64 == self.jobs.len() as u64
    }

    fn check_scopes(&self) -> Result<(), String> {
        let mut counts: BTreeMap<ScopeNumber, (u32, u32)> = BTreeMap::new();
        for (pool, stored) in self.definitions.quotas_by_pool() {
            counts.extend(stored.scopes(pool).map(|scope| (scope, (0, 0))));
        }
        for (number, job) in self.jobs.iter() {
            if let Some(pool) = job.pool {
                let (running, members) = counts.entry(pool).or_default();
                *running +=
                    u32::from(job.current().is_some() && !self.jobs.is_format_4_borrower(number));
                *members += 1;
            }
        }
        for (number, scope) in self.windows.iter() {
            let (running, members) = counts.remove(&number).unwrap_or_default();
            if (running, members) != (scope.running, scope.members) {
                return Err(format!(
                    "{}: {running} of {members} run, {} of {} counted",
                    scope.name, scope.running, scope.members
                ));
            }
        }
        if !counts.is_empty() {
            return Err("the scope of a job or quota is missing".into());
        }
        Ok(())
    }

    fn check_worker_loads(&self) -> Result<(), String> {
        for (number, worker) in self.fleet.iter() {
            let attempts = self
                .jobs
                .states()
                .on_worker(number)
                .filter_map(|job| self.jobs.get(job)?.current());
            let load = attempts.fold((0, 0), |(jobs, used), attempt| {
                (jobs + 1, used + attempt.weight)
            });
            if load != (worker.jobs, worker.used) {
                return Err(format!("{} has wrong load counters", worker.definition.id));
            }
        }
        Ok(())
    }

    /// Skips large states, partial copies and entries that exhausted their budget.
    #[cfg(debug_assertions)]
    pub(super) fn assert_invariants_if_small(&self, context: &super::context::ApplyContext) {
        const ROWS_MAX: usize = 64;
        let size = self.jobs.len()
            + self.fleet.len()
            + self.definitions.quota_count()
            + self.ledger.account_count() / 4
            + self.windows.tenant_count();
        if !self.is_partial && size <= ROWS_MAX && context.budget > 0 {
            let holds = self.check_invariants();
            assert!(holds.is_ok(), "{holds:?}");
        }
    }
}

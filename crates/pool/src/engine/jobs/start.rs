//! Starts a job: takes its slot, its rates and its worker in one step (S12, S13).
//!
//! The job is then *starting*. It becomes *active* when its executor confirms the start, and only then
//! may it run. Until that, the start can be refunded (`refund.rs`).

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::command::Executor;
use crate::model::job::{Attempt, Tickets, WorkerNumber};
use crate::model::outcome::RateOutcome;
use crate::model::window::meter::Charge;
use crate::parts::fleet::WorkerChange;
use crate::parts::gates::Applicant;

impl ClusterState {
    /// Starts a job whose gates are all open. Without a `worker`, its caller or the cluster executes it.
    pub(super) fn start(
        &mut self,
        job: &Applicant,
        worker: Option<WorkerNumber>,
        context: &mut ApplyContext,
    ) {
        let (number, pool, interned) = (job.number(), job.pool, &*job.interned);
        let (now, weight, ordinal) = (self.now(), interned.rules.weight, context.starts);
        self.waiters.count_start(pool, job, now);
        let worker = worker.map(|usual| {
            let preferred = self.gates().worker_for_retry(job, context.seed());
            preferred.unwrap_or(usual)
        });
        let tickets = self.charge_start(job, context);
        context.starts += 1;
        if job.is_take() {
            // A take wanted only the rates, so it has nothing to run.
            return self.finish(number, interned, Ok(0), "".into(), None, context);
        }
        self.windows.count_running(pool, job.needs_slot.into());
        let worker_id = worker.and_then(|worker| self.occupy_worker(worker, job));
        let attempt = Attempt {
            at: now,
            index: context.index,
            ordinal,
            worker,
            weight,
            deadline: Some(now.plus_s(self.header.settings.start_timeout_s.into())),
            confirmed_at: None,
            stop: None,
            taken: tickets,
        };
        self.header.stats.started += 1;
        let started = self.jobs.start(number, attempt, worker_id);
        context.moves.extend(started);
        // Nobody would confirm a run, and a failover must not refund it once it has steps.
        let is_run = interned.spec.executor == Executor::Cluster;
        // A caller that has waited may be gone, and would pay for a start that it never used (S221).
        let attributes = self.jobs.attributes(number);
        let needs_caller =
            number <= context.last_earlier_job && attributes.contains(&Attribute::OnlyImmediate);
        if is_run || (attributes.contains(&Attribute::Confirm) && !needs_caller) {
            self.confirm(number, context);
        } else if let Some(worker) = worker {
            self.hold_if_ready(number, worker, context);
        }
        // A job that overtook the head may have used its slot or rate.
        self.scheduler().recheck_plain_head(pool);
    }

    /// Counts a start in each of the job's windows. A *ticket* names a window that was charged, so that
    /// a refund cannot reach a later one.
    pub(in crate::engine) fn charge_start(
        &mut self,
        job: &Applicant,
        context: &mut ApplyContext,
    ) -> Tickets {
        let charge = |settings, cost| Charge {
            job: Some(job.number()),
            settings,
            cost,
        };
        let mut tickets = self.job_quotas().charge_start(job);
        if let Some(rate) = job.inline_pool_rate()
            && let Some(cost) = self.gates().cost_at(job, job.pool)
        {
            tickets.push(self.scopes().charge(job.pool, &charge(rate, cost)));
        }
        for (bucket, rate) in job.interned.buckets() {
            let ticket = self
                .scopes()
                .charge_named(bucket, &charge(rate, job.cost_of(bucket)));
            self.waiters.count_start(ticket.scope, job, self.now());
            tickets.push(ticket);
        }
        self.recorder().record_charge(job);
        self.header.stats.acquired += tickets.as_slice().len() as u64 * u64::from(job.count);
        for ticket in tickets.as_slice() {
            self.record_gate(job, ticket.scope, RateOutcome::Acquired, context);
        }
        tickets
    }

    /// Adds the job's weight to a worker's load, and returns the worker's id.
    fn occupy_worker(&mut self, worker: WorkerNumber, job: &Applicant) -> Option<Arc<str>> {
        let weight = job.interned.rules.weight;
        self.fleet.apply(
            worker,
            WorkerChange::AttemptStarted { weight },
            &self.header,
        );
        let id = &self.fleet.get(worker)?.definition.id;
        self.definitions
            .record_pick(&job.interned.spec, id, &mut self.header);
        Some(Arc::clone(id))
    }
}

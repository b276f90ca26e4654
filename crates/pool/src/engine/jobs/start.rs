//! Starts a job by acquiring its slot, rates and server atomically (S12, S13).

use alloc::sync::Arc;

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::job::{Attempt, ServerNumber, Tickets};
use crate::model::outcome::RateOutcome;
use crate::model::window::meter::Charge;
use crate::parts::fleet::ServerChange;
use crate::parts::gates::Applicant;

impl Pool {
    /// Charges the job's costs to its quota's rates or its pool's window, and then its buckets.
    pub(crate) fn charge_start(&mut self, job: &Applicant, context: &mut ApplyContext) -> Tickets {
        let charge = |settings, cost| Charge {
            job: Some(job.number()),
            settings,
            cost,
        };
        let units = self.ledger_units(job);
        let mut taken = Tickets::default();
        if job.quota.is_some() {
            self.post_start(job, &units);
            for level in job.levels() {
                let tickets = self.charge_tenant(
                    job,
                    level,
                    job.tenant_costs_in(level)
                        .map(|need| (need.rate, need.cost)),
                );
                if level.pool == job.pool {
                    taken = tickets;
                } else {
                    tickets
                        .as_slice()
                        .iter()
                        .for_each(|ticket| taken.push(*ticket));
                }
            }
            for need in job.quota_needs().filter(|need| need.cost > 0) {
                if let Some(scope) = need.scope {
                    taken.push(self.charge(scope, &charge(need.rate.settings(), need.cost)));
                }
            }
            self.charge_slowdowns(job);
            self.scheduler().quota_charged(job);
        } else if let Some((rate, cost)) = job
            .interned
            .pool_rate
            .zip(self.gates().cost_at(job, job.pool))
        {
            taken.push(self.charge(job.pool, &charge(rate, cost)));
        }
        for (name, rate) in job.interned.buckets() {
            let scope = self.windows.ensure_scope(name, &mut self.header);
            taken.push(self.charge(scope, &charge(rate, job.cost_of(name))));
            self.waiters.count_start(scope, job, self.now());
        }
        self.record_charge(job, &units);
        self.header.stats.acquired += taken.as_slice().len() as u64 * u64::from(job.count);
        for ticket in taken.as_slice() {
            self.record_gate(job, ticket.scope, RateOutcome::Acquired, context);
        }
        taken
    }

    /// Starts a job whose gates are all open (S12, S13).
    pub(super) fn start(
        &mut self,
        job: &Applicant,
        server: Option<ServerNumber>,
        context: &mut ApplyContext,
    ) {
        let (number, pool, interned) = (job.number(), job.pool, &*job.interned);
        let (now, weight, ordinal) = (self.now(), interned.rules.weight, context.starts);
        self.waiters.count_start(pool, job, self.now());
        let server = server.map(|usual| {
            self.gates()
                .server_for_retry(job, context.place())
                .unwrap_or(usual)
        });
        let taken = self.charge_start(job, context);
        context.starts += 1;
        if job.is_take() {
            return self.finish(number, interned, Ok(0), "".into(), None, context);
        }
        self.windows.count_running(pool, job.needs_slot.into());
        let server_id = server.and_then(|server| {
            self.fleet.apply(
                server,
                ServerChange::AttemptStarted { weight },
                &self.header,
            );
            let id = &self.fleet.get(server)?.definition.id;
            self.definitions
                .record_pick(&interned.spec, id, &mut self.header);
            Some(Arc::clone(id))
        });
        let attempt = Attempt {
            at: now,
            index: context.index,
            ordinal,
            server,
            weight,
            deadline: Some(now.plus_s(self.header.settings.start_timeout_s.into())),
            confirmed_at: None,
            stop: None,
            taken,
        };
        self.header.stats.started += 1;
        if job.borrowed.is_some() {
            self.withdraw_loan_requests(number);
        }
        context
            .moves
            .extend(self.jobs.start(number, attempt, server_id));
        if self.jobs.attributes(number).contains(&Attribute::Confirm) {
            self.confirm(number, context);
        }
        // A job that overtook the head may have used its slot or rate.
        self.scheduler().recheck_plain_head(pool);
    }
}

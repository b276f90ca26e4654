//! Starts a job by acquiring its slot, rates and server atomically (S12, S13).

use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::definitions::Algo;
use crate::model::job::{Attempt, JobNumber, Note, ScopeNumber, ServerNumber, State, Tickets};
use crate::model::outcome::{Move, RateOutcome, Standing};
use crate::model::window::meter::Charge;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::interner::InternedSpec;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    fn record_pick(&mut self, interned: &InternedSpec, server: ServerNumber) {
        if interned.terms.algo != Algo::RoundRobin {
            return;
        }
        let Some(server) = self.servers.get(&server) else {
            return;
        };
        let pick = Some(server.definition.id.clone());
        match &interned.terms.event {
            Some(event) => {
                self.events.change(event, |event| event.last_pick = pick);
            }
            None => self.header.last_pick = pick,
        }
    }

    /// Charges the job's costs to its quota's rates or its pool's window, and then its buckets.
    pub(super) fn charge_start(&mut self, it: &Applicant, context: &mut ApplyContext) -> Tickets {
        let charge = |settings, cost| Charge {
            job: Some(it.number()),
            settings,
            cost,
        };
        let mut taken = Tickets::default();
        if it.quota.is_some() {
            let needs = self.needs_of(it).filter(|need| need.cost > 0);
            let charges =
                needs.map(|it| (it.window.into_owned(), charge(it.rate.settings(), it.cost)));
            for (window, charge) in Vec::from_iter(charges) {
                let scope = self.scope_of(&window);
                taken.push(self.charge(scope, &charge));
            }
            if let Some(tenant) = &it.queue.tenant {
                self.recheck_tenant(it.pool, tenant);
            }
        } else if let Some((rate, cost)) = it.interned.pool_rate.zip(self.cost_at(it, it.pool)) {
            taken.push(self.charge(it.pool, &charge(rate, cost)));
        }
        for (name, rate) in it.interned.buckets() {
            let scope = self.scope_of(name);
            taken.push(self.charge(scope, &charge(rate, it.cost_of(name))));
            self.count_start(scope, it);
        }
        self.record_charge(it);
        self.header.stats.acquired += taken.as_slice().len() as u64 * u64::from(it.count);
        for ticket in taken.as_slice() {
            let declared = |name: &str| it.interned.rate_at(name);
            self.record_rate_check(ticket.scope, declared, RateOutcome::Acquired, context);
        }
        taken
    }

    /// Starts a job whose gates are all open (S12, S13).
    pub(crate) fn start(
        &mut self,
        it: &Applicant,
        server: Option<ServerNumber>,
        context: &mut ApplyContext,
    ) {
        let (number, pool, interned) = (it.number(), it.pool, &*it.interned);
        let rules = &interned.rules;
        self.count_start(pool, it);
        let server =
            server.map(|usual| self.server_for_retry(it, context.place()).unwrap_or(usual));
        // Counted first, because the charge rechecks the tenant's gates.
        if !it.is_take() {
            self.track_running(pool, number, true);
        }
        let taken = self.charge_start(it, context);
        if it.is_take() {
            context.starts += 1;
            return self.finish(number, interned, Ok(0), "".into(), None, context);
        }
        let head = self.scopes.change(&pool, |scope| {
            scope.running += u32::from(it.needs_slot());
            scope.head
        });
        let server_id = server.and_then(|server| {
            self.record_pick(interned, server);
            self.index.held.insert((server, number));
            self.change_server(server, |server| {
                server.jobs += 1;
                server.used = server.used.saturating_add(rules.weight);
                Arc::clone(&server.definition.id)
            })
        });
        let now = self.now();
        let deadline = now.plus_s(u64::from(self.header.settings.start_timeout_s));
        let attempt = Attempt {
            at: now,
            index: context.index,
            ordinal: context.starts,
            server,
            weight: rules.weight,
            deadline: Some(deadline),
            confirmed_at: None,
            stop: None,
            taken,
        };
        context.starts += 1;
        self.header.stats.started += 1;
        self.index.starting.insert((deadline, number));
        let started = self.jobs.change(&number, |job| {
            job.attempt += 1;
            job.state = State::Starting(Box::new(attempt));
            let attempt = job.attempt;
            let server = server_id.clone();
            job.log(now, Note::Started { attempt, server });
            (Arc::clone(&job.id), attempt)
        });
        context.moves.extend(started.map(|(job, attempt)| Move {
            job,
            standing: Standing::Starting {
                attempt,
                server: server_id,
            },
            left: None,
        }));
        if self.job_attributes(number).contains(&Attribute::Confirm) {
            self.confirm(number, context);
        }
        if head.flatten().is_some() {
            // The job overtook the head and may have used its slot or rate.
            self.recheck_own_gates(pool);
        }
    }

    /// Adds a job to, or removes it from, the index of starting and active jobs.
    pub(crate) fn track_running(&mut self, pool: ScopeNumber, number: JobNumber, runs: bool) {
        self.track_tenant(pool, number, runs);
        self.track_dedup_key(number, !runs);
        let Some(known) = self.index.scopes.get_mut(&pool) else {
            return;
        };
        if runs {
            known.running.insert(number.0);
            self.index.running += 1;
        } else {
            known.running.remove(number.0);
            self.index.running = self.index.running.saturating_sub(1);
        }
    }
}

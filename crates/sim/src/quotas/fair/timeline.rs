//! Records what waits and what is in use after each entry.
//!
//! A node may apply several entries at once, so some states are missing. Every recorded one is exact.

use super::plan::{Plan, Tenant};
use fermata_pool::ClusterState;
use fermata_pool::job::State;
use fermata_pool::limits::Style;
use fermata_pool::outcome::{Applied, JobStatus, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// The states of one quota, in log order.
#[derive(Debug)]
pub(crate) struct Timeline {
    pub(crate) plan: &'static Plan,
    pub(crate) style: Style,
    pub(crate) states: Vec<QuotaState>,
    /// The starts and takes that were observed.
    pub(crate) grants: Vec<Grant>,
    /// The requests that were not yet seen to end.
    requests: BTreeMap<String, Request>,
}

#[derive(Debug)]
struct Request {
    tenant: &'static Tenant,
    cost: u64,
    is_granted: bool,
}

#[derive(Debug)]
pub(crate) struct Grant {
    pub(crate) tenant: &'static Tenant,
    pub(crate) cost: u64,
    pub(crate) at_us: i64,
}

/// The first request in a tenant's queue.
#[derive(Debug)]
pub(crate) struct Head {
    pub(crate) id: String,
    pub(crate) tenant: &'static Tenant,
    pub(crate) cost: u64,
}

#[derive(Debug)]
pub(crate) struct QuotaState {
    pub(crate) index: u64,
    pub(crate) at_us: i64,
    pub(crate) revision: u64,
    pub(crate) has_backoff: bool,
    /// The rate's count, and the units in use. An edit can lower the first below the second.
    pub(crate) count: u64,
    pub(crate) used: u64,
    pub(crate) heads: Vec<Head>,
    pub(crate) running: BTreeSet<String>,
    /// How many of the timeline's grants had happened.
    pub(crate) grants: usize,
}

impl Timeline {
    pub(super) fn new(plan: &'static Plan, style: Style) -> Timeline {
        Timeline {
            plan,
            style,
            states: Vec::new(),
            grants: Vec::new(),
            requests: BTreeMap::new(),
        }
    }

    /// Announces a request before it is sent.
    pub(super) fn announce(&mut self, id: &str, tenant: &'static Tenant, cost: u64) {
        let request = Request {
            tenant,
            cost,
            is_granted: false,
        };
        self.requests.insert(id.to_owned(), request);
    }

    pub(super) fn is_waiting(&self, id: &str) -> bool {
        self.requests.get(id).is_some_and(|it| !it.is_granted)
    }

    /// Records the takes that passed without waiting. They leave a receipt instead of a job (S119), so no state
    /// shows them.
    pub(crate) fn record_immediate_takes(&mut self, applied: &Applied) {
        for outcome in applied.outcomes.iter().flatten() {
            if let Outcome::Job(take) = outcome
                && take.status == (JobStatus::Complete { code: 0 })
                && let Some(&Request { tenant, cost, .. }) = self.requests.get(&*take.job)
                && !tenant.needs_slot
                && !take.repeated
            {
                self.requests.remove(&*take.job);
                let at_us = applied.at.us();
                self.grants.push(Grant {
                    tenant,
                    cost,
                    at_us,
                });
            }
        }
    }

    /// Records the state after an entry that no node had applied before.
    pub(crate) fn record(&mut self, index: u64, state: &ClusterState) -> Option<()> {
        let at = state.stamp().at;
        let revision = state.quota(self.plan.name)?.revision;
        let usage = state.quota_usage(self.plan.name, None, at)?;
        let rate = usage.rates.first()?;
        let (mut queued, mut running) = (BTreeMap::new(), BTreeSet::new());
        self.requests.retain(|id, request| {
            let Some(view) = state.job(id) else {
                return true;
            };
            let (tenant, cost) = (request.tenant, request.cost);
            let granted_at = match &view.job.state {
                State::Queued => {
                    let id = id.clone();
                    queued.insert(view.number, Head { id, tenant, cost });
                    None
                }
                State::Active(attempt) => {
                    running.insert(id.clone());
                    Some(attempt.at)
                }
                State::Ended(end) if !tenant.needs_slot && end.result.is_ok() => Some(end.at),
                _ => None,
            };
            if let Some(at) = granted_at.filter(|_| !request.is_granted) {
                request.is_granted = true;
                let at_us = at.us();
                self.grants.push(Grant {
                    tenant,
                    cost,
                    at_us,
                });
            }
            !matches!(view.job.state, State::Ended(_))
        });
        // A late copy of a cancelled take queues it again, unannounced (S86).
        if (queued.len() as u64, running.len() as u64) != (usage.queued, usage.running) {
            return None;
        }
        let mut tenants = BTreeSet::new();
        let heads = queued.into_values();
        self.states.push(QuotaState {
            index,
            at_us: at.us(),
            revision,
            has_backoff: rate.backoff_until.is_some(),
            count: rate.limit,
            used: rate.used,
            heads: heads.filter(|it| tenants.insert(it.tenant.name)).collect(),
            running,
            grants: self.grants.len(),
        });
        Some(())
    }

    /// The slots that no job uses, if there is a limit.
    pub(crate) fn free_slots(&self, state: &QuotaState) -> Option<u64> {
        Some(self.plan.max?.saturating_sub(state.running.len() as u64))
    }
}

impl QuotaState {
    /// Whether the rate has this many units left.
    pub(crate) fn fits(&self, cost: u64) -> bool {
        self.used + cost <= self.count
    }

    pub(crate) fn has_head(&self, id: &str) -> bool {
        self.heads.iter().any(|head| head.id == id)
    }
}

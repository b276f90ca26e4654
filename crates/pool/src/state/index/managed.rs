//! Indexes managed heads by the gate that they wait for, their pool and their tenant (S64, S70).
//!
//! `engine/managed.rs` maintains this index.

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::Rank;
use crate::model::scope::Gate;
use crate::model::server::Server;
use crate::state::applicant::Applicant;
use crate::state::index::demand::job_targets;
use crate::state::index::lines::{Lines, Resource};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// What a managed head is doing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// It is evaluated as soon as no earlier head holds it back.
    Due,
    /// It waits for this gate, and holds back later heads.
    Holds(Gate, Resource),
    /// Its cost exceeds this rate's override (S62).
    Oversized(ScopeNumber),
}

#[derive(Debug)]
pub(crate) struct ManagedHead {
    pub(crate) job: Applicant,
    pub(crate) rank: Rank,
    pub(crate) status: Status,
}

#[derive(Debug, Default)]
pub(crate) struct ManagedHeads {
    heads: SortedMap<JobNumber, Box<ManagedHead>>,
    by_pool: SortedSet<(ScopeNumber, Rank)>,
    by_tenant: SortedSet<(Arc<str>, Rank)>,
    rate_holders: SortedMap<ScopeNumber, JobNumber>,
    /// Holders of the server gate: by target, then weight.
    server_holders: SortedMap<Box<str>, SortedSet<(u32, JobNumber)>>,
    oversized: SortedSet<(ScopeNumber, JobNumber)>,
    pub(crate) lines: Lines,
    /// Holders whose gate may have opened. Empty between commands.
    pub(crate) to_recheck: SortedSet<JobNumber>,
    pub(crate) contended: Contended,
}

/// The shared gates that woke their holder during the current entry (S70).
#[derive(Debug, Default)]
pub(crate) struct Contended {
    buckets: SortedSet<Arc<str>>,
    servers: bool,
}

impl Contended {
    pub(crate) fn insert(&mut self, resource: Resource) {
        match resource {
            Resource::Pool(_) | Resource::QuotaRates(..) | Resource::TenantSlots(..) => {}
            Resource::Bucket(name) => {
                self.buckets.insert(name);
            }
            Resource::Servers(..) => self.servers = true,
        }
    }

    pub(crate) fn contains(&self, resource: &Resource) -> bool {
        match resource {
            Resource::Pool(_) | Resource::QuotaRates(..) | Resource::TenantSlots(..) => false,
            Resource::Bucket(name) => self.buckets.contains(name),
            Resource::Servers(..) => self.servers,
        }
    }
}

impl Status {
    pub(crate) fn gate(&self) -> Gate {
        match self {
            Status::Due => Gate::Due,
            Status::Holds(gate, _) => *gate,
            Status::Oversized(scope) => Gate::Rate(*scope),
        }
    }
}

impl ManagedHeads {
    pub(crate) fn get(&self, job: JobNumber) -> Option<&ManagedHead> {
        self.heads.get(&job).map(|head| &**head)
    }

    pub(crate) fn insert(&mut self, head: ManagedHead) {
        let ManagedHead { job, rank, .. } = &head;
        let shared = job.interned.shared.iter().cloned();
        let needs = job.pool_resources().chain(shared);
        self.lines.add(rank.job, needs.collect());
        self.by_pool.insert((job.pool, *rank));
        let tenant = job.queue.tenant.clone();
        self.by_tenant.extend(tenant.map(|tenant| (tenant, *rank)));
        self.enter(*rank, &head.status);
        self.heads.insert(rank.job, Box::new(head));
    }

    /// Returns the head's last status.
    pub(crate) fn remove(&mut self, job: JobNumber) -> Option<Status> {
        let head = self.heads.remove(&job)?;
        self.leave(head.rank, &head.status);
        self.lines.remove(job);
        self.by_pool.remove(&(head.job.pool, head.rank));
        if let Some(tenant) = head.job.queue.tenant {
            self.by_tenant.remove(&(tenant, head.rank));
        }
        Some(head.status)
    }

    /// Returns the previous status. A resource must have no holder when a head comes to hold it.
    pub(crate) fn set_status(&mut self, job: JobNumber, status: &Status) -> Option<Status> {
        let head = self.heads.get_mut(&job)?;
        let rank = head.rank;
        let before = core::mem::replace(&mut head.status, status.clone());
        self.leave(rank, &before);
        self.enter(rank, status);
        Some(before)
    }

    fn enter(&mut self, rank: Rank, status: &Status) {
        match status {
            Status::Due => self.lines.insert_due(rank),
            Status::Oversized(scope) => {
                self.oversized.insert((*scope, rank.job));
            }
            Status::Holds(gate, resource) => {
                self.lines.set_holder(resource.clone(), Some(rank));
                if let Gate::Rate(scope) = gate {
                    self.rate_holders.insert(*scope, rank.job);
                }
                if let Resource::Servers(targets, weight) = resource {
                    for target in job_targets(targets) {
                        let holders = self.server_holders.entry(target.into()).or_default();
                        holders.insert((*weight, rank.job));
                    }
                }
            }
        }
    }

    fn leave(&mut self, rank: Rank, status: &Status) {
        match status {
            Status::Due => self.lines.remove_due(rank),
            Status::Oversized(scope) => {
                self.oversized.remove(&(*scope, rank.job));
            }
            Status::Holds(gate, resource) => {
                self.lines.set_holder(resource.clone(), None);
                if let Gate::Rate(scope) = gate {
                    self.rate_holders.remove(scope);
                }
                if let Resource::Servers(targets, weight) = resource {
                    for target in job_targets(targets) {
                        self.forget_server_holder(target, (*weight, rank.job));
                    }
                }
            }
        }
    }

    fn forget_server_holder(&mut self, target: &str, holder: (u32, JobNumber)) {
        if let Some(holders) = self.server_holders.get_mut(target) {
            holders.remove(&holder);
            if holders.is_empty() {
                self.server_holders.remove(target);
            }
        }
    }

    /// The head that waits for a rate and is not oversized.
    pub(crate) fn rate_holder(&self, scope: ScopeNumber) -> Option<&ManagedHead> {
        self.get(*self.rate_holders.get(&scope)?)
    }

    /// The head that waits for a pool's slot or window.
    pub(crate) fn pool_holder(&self, pool: ScopeNumber) -> Option<&ManagedHead> {
        self.get(self.lines.holder(&Resource::Pool(pool))?.job)
    }

    /// The holder and the oversized heads of a rate.
    pub(crate) fn rate_waiters(&self, scope: ScopeNumber) -> impl Iterator<Item = JobNumber> {
        let all = (scope, JobNumber(0))..=(scope, JobNumber(u64::MAX));
        let oversized = self.oversized.range(all).map(|(_, job)| *job);
        let holder = self.rate_holders.get(&scope).copied();
        holder.into_iter().chain(oversized)
    }

    /// Schedules a recheck of the holders that fit on a server.
    pub(crate) fn offer_server(&mut self, server: &Server) {
        if self.server_holders.is_empty() {
            return;
        }
        for target in server.target_names() {
            let fits = ..=(server.room(), JobNumber(u64::MAX));
            if let Some(holders) = self.server_holders.get(target) {
                self.to_recheck
                    .extend(holders.range(fits).map(|(_, job)| *job));
            }
        }
    }

    /// The first-ranked head of a pool.
    pub(crate) fn first_in(&self, pool: ScopeNumber) -> Option<&ManagedHead> {
        let first = self.by_pool.range((pool, Rank::default())..).next();
        self.get(first.filter(|(of, _)| *of == pool)?.1.job)
    }

    /// Up to `heads_max` heads of a tenant at one priority, by rank.
    pub(crate) fn of_tenant(
        &self,
        tenant: &Arc<str>,
        priority: i8,
        heads_max: usize,
    ) -> Vec<JobNumber> {
        let from = (Arc::clone(tenant), Rank::first_of(priority));
        let heads = self.by_tenant.range(from..).take(heads_max);
        let heads = heads.take_while(|(of, rank)| of == tenant && rank.priority() == priority);
        heads.map(|(_, rank)| rank.job).collect()
    }

    /// The gate that a head waits for, itself or behind its holder.
    pub(crate) fn awaited_gate(&self, head: &ManagedHead) -> Gate {
        let holder = || self.get(self.lines.held_back_by(head.rank)?.1.job);
        match head.status {
            Status::Due => holder().map_or(Gate::Due, |holder| holder.status.gate()),
            _ => head.status.gate(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ManagedHead> {
        self.heads.values().map(|head| &**head)
    }
}

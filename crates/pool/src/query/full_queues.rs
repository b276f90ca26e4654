//! Finds full queues, and whose jobs fill them (S215).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::job::{ScopeNumber, SpecNumber};
use crate::model::reached_limit::Allowance;

/// Bounds the time of a read, which each rejected submission makes.
const ROWS_MAX: usize = 256;

/// The jobs that count toward the queue limit of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueShares<'a> {
    /// All of them, including those of a quota's descendants.
    pub queued: u64,
    /// The tenant with the most in one pool, and its number in all.
    pub tenant: Option<(&'a str, u64)>,
    /// The event with the most unfinished jobs, and how many of them are queued.
    pub event: Option<(&'a str, u64)>,
    /// The descendant with the most, and their number.
    pub descendant: Option<(&'a str, u64)>,
}

impl ClusterState {
    /// The ID of this pool or of an ancestor, if its queue has no room for another job like the first that waits.
    #[must_use]
    pub fn full_queue(&self, pool: &str) -> Option<&str> {
        let (number, view) = (self.windows.number(pool)?, self.waiters_view());
        let mut pools = self.definitions.subtree(number).take(ROWS_MAX);
        let (head, _) = pools.find_map(|pool| view.first_head(pool))?;
        let (full, limit) = view.full_queue(&self.gates().applicant(head)?)?;
        let is_shared = matches!(limit, Allowance::Queue(_))
            && self.definitions.lineage(number).any(|it| it == full);
        is_shared.then(|| self.query_view().scope_name(full))?
    }

    /// Who has the most jobs in the queue of a pool.
    #[must_use]
    pub fn queue_shares(&self, pool: &str) -> QueueShares<'_> {
        let Some(number) = self.windows.number(pool) else {
            return QueueShares::default();
        };
        let view = self.waiters_view();
        let pools = Vec::from_iter(self.definitions.subtree(number).take(ROWS_MAX));
        let tenants = pools
            .iter()
            .filter_map(|it| self.waiters.largest_backlog(*it));
        let tenant = tenants.max_by_key(|(_, jobs)| *jobs).map(|(name, _)| name);
        let descendants = pools.iter().skip(1).filter_map(|pool| {
            let name = &*self.definitions.quota_at(*pool)?.quota.name;
            Some((name, self.waiters.waiting_in(*pool) as u64))
        });
        QueueShares {
            queued: view.waiting_under(number, None),
            tenant: tenant.map(|name| (name, view.waiting_under(number, Some(&name.into())))),
            event: self.largest_event(&pools).map(|event| {
                let in_pool = |pool: &ScopeNumber| self.waiters.queued_of_event(event, Some(*pool));
                (&**event, pools.iter().map(in_pool).sum())
            }),
            descendant: descendants.max_by_key(|(_, jobs)| *jobs),
        }
    }

    fn largest_event(&self, pools: &[ScopeNumber]) -> Option<&Arc<str>> {
        let groups = pools.iter().flat_map(|pool| {
            let groups = self.jobs.members().groups((*pool, SpecNumber(0)));
            groups.take_while(move |((of, _), _)| of == pool)
        });
        let mut counts = BTreeMap::<_, usize>::new();
        for ((_, spec), jobs) in groups.take(ROWS_MAX) {
            if let Some(event) = (self.jobs.interner().get(spec)).and_then(|it| it.event.as_ref()) {
                *counts.entry(event).or_default() += jobs;
            }
        }
        Some(counts.into_iter().max_by_key(|(_, jobs)| *jobs)?.0)
    }
}

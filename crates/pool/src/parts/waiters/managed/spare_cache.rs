//! Caches the capacity that each hold leaves for backfilling, and finds the next head that fits it.

use crate::model::job::JobNumber;
use crate::model::queue::Rank;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::parts::waiters::Scheduler;
use crate::parts::waiters::managed::spare::{Size, Spare};
use alloc::vec::Vec;

/// Stands for all negative priorities, which leave the same reserve (S85).
const LOW: i8 = -1;

impl Scheduler<'_> {
    /// The first due head that no earlier head holds back.
    pub(in crate::parts::waiters) fn next_managed(&mut self) -> Option<Rank> {
        loop {
            let head = self.waiters.managed.lines.next()?;
            if !self.is_held_back(head) {
                return Some(head);
            }
        }
    }

    /// Whether an earlier head's hold blocks a due head. It refreshes the cached capacities first.
    pub(super) fn is_held_back(&mut self, head: Rank) -> bool {
        let holds = self.waiters.managed.lines.holds_ahead(head);
        let mut holders: Vec<JobNumber> = holds.map(|(.., hold)| hold.holder.job).collect();
        if holders.is_empty() {
            return false;
        }
        holders.dedup();
        for holder in holders {
            self.update_spares(holder);
        }
        self.waiters.managed.lines.held_back_by(head).is_some()
    }

    pub(in crate::parts::waiters) fn update_stale_spares(&mut self) {
        while let Some(holder) = self.waiters.managed.lines.stale.pop_first() {
            self.update_spares(holder);
            for other in self.holders_of_other_counts(holder) {
                self.update_spares(other);
            }
            // If the holder now starts later, the other rates that it holds have more room for
            // backfilling.
            let kept = self.waiters.managed.get(holder).map(|it| it.kept.clone());
            for (gate, _) in kept.into_iter().flatten() {
                if let Gate::Rate(scope) = gate {
                    self.refresh_opening(scope);
                }
            }
        }
    }

    /// The other holders of the keys that a head keeps, whose spare capacity depends on its own.
    fn holders_of_other_counts(&self, job: JobNumber) -> Vec<JobNumber> {
        let managed = &self.waiters.managed;
        let kept = managed.get(job).into_iter().flat_map(|head| &head.kept);
        let keys = kept.filter_map(|hold| match hold {
            (Gate::Rate(key), Resource::Bucket(..)) => Some(*key),
            _ => None,
        });
        let holders = keys
            .flat_map(|key| managed.rate_holders(key))
            .map(|it| it.rank.job);
        holders.filter(|other| *other != job).collect()
    }

    /// Computes the spare capacity of a head's holds, and when one may next let another head
    /// through.
    fn update_spares(&mut self, job: JobNumber) {
        let head = self.waiters.managed.get(job);
        let Some(head) = head.filter(|_| self.header.features().schedules_fairly()) else {
            return;
        };
        let (mut spares, mut times) = (Vec::new(), Vec::new());
        for (gate, resource) in head.holds() {
            let slack = self.view().same_count_slack(head, gate, self.header.now());
            let spare = |priority| {
                slack.and_then(|_| slack.min(self.view().room(&head.job, gate, priority)))
            };
            let (normal, low) = (spare(0), spare(LOW));
            if let Gate::Rate(scope) = gate {
                for (priority, spare) in [(0, normal), (LOW, low)] {
                    let next = self
                        .waiters
                        .managed
                        .lines
                        .next_size(resource, priority < 0, spare);
                    // While the holder waits for running jobs, the slack grows as the rate refills.
                    let holders = || self.waiters.managed.rate_holders(scope);
                    let next = next.filter(|size| {
                        Some(*size) <= slack || holders().any(|it| !it.awaits_rate())
                    });
                    times.extend(next.and_then(|size| {
                        let surplus_at = match size {
                            Size::Units(units) if Some(size) > slack => holders()
                                .filter_map(|it| self.view().surplus_at(it, scope, units))
                                .max(),
                            _ => None,
                        };
                        surplus_at.max(self.view().fits_at(&head.job, scope, size, priority))
                    }));
                }
                // The next window may have other settings, and so more slack.
                let expiry = self
                    .windows
                    .expiry_of(scope)
                    .filter(|_| gate != head.status.gate());
                times.extend(expiry.filter(|at| *at > self.header.now()));
            }
            spares.push((resource.clone(), Spare { normal, low }));
        }
        let managed = &mut self.waiters.managed;
        managed.set_next_fit(job, times.into_iter().min());
        for (resource, spare) in spares {
            managed.lines.set_spare(&resource, spare);
        }
    }
}

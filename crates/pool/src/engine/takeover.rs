//! The first entry of a new leader, which refunds the jobs that were starting (S39, S41, S179).
//!
//! Windows are replicated, so the new leader has every count. It does not know which starts the old one
//! had offered to their executors, because offers are not logged. It therefore requeues every job that is
//! not confirmed: `requeue` calls `release`, which calls `refund`. A confirmed job keeps running.
//!
//! A requeued job is first in its queue, so it usually starts again in this same entry, as a new attempt.
//! Time advances before the takeover: a start whose deadline passed during the outage has been refunded by
//! `timers.rs` already, and one that the advance itself made is refunded here like any other.
//!
//! The takeover also records the leader's term. `apply` rejects the entries of any other term, so a
//! deposed leader can start nothing.

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Command, Entry, Term};
use crate::model::job::RequeueCause;
use crate::model::refund::{LeaderChange, RefundCause};
use crate::parts::jobs::Timer;
use alloc::vec::Vec;

impl ClusterState {
    /// The attributes of the entry's takeover, if it begins with one for a newer term.
    pub(super) fn takeover_in<'a>(&self, entry: &'a Entry) -> Option<&'a [Attribute]> {
        let first = entry.commands.first()?;
        let (command, attributes) = if self.features().records_leader_changes() {
            // The attributes name the leader.
            first.split_attributes()
        } else {
            (first, &[][..])
        };
        let is_newer = entry.term > self.header.term;
        (is_newer && *command == Command::Takeover).then_some(attributes)
    }

    /// Refunds and requeues the starting jobs, whose executors may never have heard of them.
    ///
    /// Also restarts the leases seen by the previous leader. That includes offline workers: only the
    /// previous leader knew their last heartbeat, so their jobs may still be running.
    pub(super) fn take_over(
        &mut self,
        term: Term,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) {
        let before = self.header.takeovers;
        let now = self.now();
        self.header.term = term;
        self.header.takeovers += 1;
        if before == 0 {
            self.header.stats.since = now;
        }
        let starting = self.jobs.states().deadlines(Timer::Confirmation).iter();
        let starting = Vec::from_iter(starting.map(|(_, number)| *number));
        let earlier_refunds = self.usage.refunds(RefundCause::Takeover);
        for number in &starting {
            // The start is unconfirmed, so this refunds it.
            self.requeue(*number, RequeueCause::Takeover, context);
        }
        if self.features().records_leader_changes() {
            let change = LeaderChange {
                at: now,
                leader: find_attribute!(attributes, Leader).copied(),
                requeued: starting.len() as u64,
                refunded: self.usage.refunds(RefundCause::Takeover) - earlier_refunds,
            };
            self.usage.add_leader_change(term.0, change);
        }
        self.fleet.restart_leases(before, now);
        self.jobs.restart_leases(before, now);
        self.schedule(context);
    }
}

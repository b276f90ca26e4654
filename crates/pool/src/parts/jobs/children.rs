//! Changes the record of each child: as its fan-out's phase reaches it, and as its job begins and ends (S241–S243).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::model::attribute::Attribute;
use crate::model::children::{Child, ChildEnd, ChildId, ChildState, FanOutId, Phase};
use crate::model::failure::error_line;
use crate::model::job::{JobNumber, State};
use crate::model::memory::child_value_bytes;
use crate::model::outcome::Reason;
use crate::model::time::Instant;
use crate::model::value::JobValue;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::children::ChildOrder;
use crate::schema::header::Header;

/// What the engine must do for a fan-out.
pub(crate) enum FanOutWork {
    CancelJob { job: JobNumber, is_forced: bool },
    FinishParent(JobNumber),
}

impl Jobs {
    pub(crate) fn child(&self, id: ChildId) -> Option<&Child> {
        self.tables.children.get(&id)
    }

    /// A child and its later siblings.
    pub(crate) fn children_from(&self, first: ChildId) -> impl Iterator<Item = (ChildId, &Child)> {
        let all = self
            .tables
            .children
            .range(first..=first.fan_out.child(u32::MAX));
        all.map(|(id, child)| (*id, child))
    }

    /// The events that have a child which waits to be submitted.
    pub(crate) fn events_with_pending_children(&self) -> impl Iterator<Item = &Arc<str>> {
        self.children.events()
    }

    pub(crate) fn has_pending_child(&self, event: &Arc<str>, tenant: &str) -> bool {
        self.children.has_pending(event, tenant)
    }

    /// The first child of an event after a cursor that has none of its tenant and priority before it.
    pub(crate) fn next_pending_child(
        &self,
        event: &Arc<str>,
        cursor: Option<ChildOrder>,
    ) -> Option<ChildOrder> {
        self.children.head_after(event, cursor)
    }

    /// The size and the first child of each group of a parent's failed children, largest first.
    pub(crate) fn child_failures(&self, parent: JobNumber) -> Vec<(u64, ChildId)> {
        let Some((id, fan_out)) = self.own_fan_out(parent) else {
            return Vec::new();
        };
        let failures = Vec::from_iter(self.children.failures(id, fan_out.round));
        let groups = failures.chunk_by(|one, other| one.0 == other.0);
        let mut groups = Vec::from_iter(groups.map(|it| (it.len() as u64, id.child(it[0].1))));
        groups.sort_unstable_by_key(|(count, first)| (Reverse(*count), *first));
        groups
    }

    fn change_child(&mut self, id: ChildId, change: impl FnOnce(&mut Child)) {
        self.tables.children.change(&id, |child| {
            self.children.toggle(id, child, false);
            change(child);
            self.children.toggle(id, child, true);
        });
    }

    /// Takes one step for an unsettled fan-out, which mostly applies its phase to one more child.
    pub(crate) fn advance_fan_out(&mut self, id: FanOutId, now: Instant) -> Option<FanOutWork> {
        let fan_out = self.tables.fan_outs.get(&id)?.clone();
        let Some(position) = fan_out.cursor else {
            return Some(FanOutWork::FinishParent(fan_out.parent));
        };
        let next = Some(position + 1).filter(|next| *next < fan_out.counts.total);
        self.change_fan_out(id, |fan_out| fan_out.cursor = next);
        let id = id.child(position);
        let child = self.child(id)?;
        let (job, kept) = (child.job, child.kept_job());
        let awaits_round = child.awaits_round(fan_out.round);
        if let Some(kept) = kept {
            self.set_pinned(kept, fan_out.is_awaited());
        }
        if awaits_round && fan_out.is_awaited() {
            self.make_pending(id, fan_out.parent, fan_out.round, fan_out.opened_at);
        }
        match (fan_out.phase, &self.child(id)?.state) {
            (Phase::Cancelled { is_forced }, ChildState::Submitted) => {
                return job.map(|job| FanOutWork::CancelJob { job, is_forced });
            }
            (Phase::Cancelled { .. }, ChildState::Pending { .. }) => {
                self.cancel_unsubmitted_child(id, now);
            }
            (Phase::Discarded, _) => self.remove_child(id, next.is_none()),
            _ => {}
        }
        None
    }

    /// Ends a child that awaits its submission, even if the opening of its fan-out has not reached it.
    pub(crate) fn cancel_unsubmitted_child(&mut self, id: ChildId, now: Instant) {
        if let Some((fan_out, child)) = self.fan_out(id.fan_out).zip(self.child(id))
            && child.awaits_round(fan_out.round)
        {
            self.make_pending(id, fan_out.parent, fan_out.round, fan_out.opened_at);
        }
        let reason = Reason::Cancelled;
        self.end_child(id, ChildEnd::failure(now, Err(reason), reason.code()));
    }

    fn make_pending(&mut self, id: ChildId, parent: JobNumber, round: u32, opened_at: Instant) {
        // Its failure leaves the lists of open failures.
        let earlier = self.child(id).filter(|child| child.end().is_some());
        let earlier = earlier.and_then(|child| child.job).filter(|job| {
            let is_linked = |it: &Attribute| matches!(it, Attribute::RetriedAs(_));
            self.get(*job).is_some() && !self.attributes(*job).iter().any(is_linked)
        });
        if let Some((earlier, rerun)) = earlier.zip(self.link_to(parent)) {
            self.add_attribute(earlier, Attribute::RetriedAs(rerun));
        }
        self.change_child(id, |child| {
            let due = child.due(opened_at);
            (child.state, child.round) = (ChildState::Pending { due }, round);
        });
    }

    fn remove_child(&mut self, id: ChildId, is_last: bool) {
        if let Some(child) = self.tables.children.remove(&id) {
            self.children.toggle(id, &child, false);
            if let Some(kept) = child.kept_job() {
                self.release_reference(kept);
            }
        }
        if is_last {
            self.tables.fan_outs.remove(&id.fan_out);
        }
    }

    /// Enters a child's new job in its record.
    pub(super) fn record_job_of_child(&mut self, id: ChildId, job: JobNumber) {
        if let Some(earlier) = self.child(id).and_then(Child::kept_job) {
            self.release_reference(earlier);
        }
        self.change_child(id, |child| {
            (child.state, child.job) = (ChildState::Submitted, Some(job));
            child.has_children = false;
        });
    }

    /// Copies the result of a job that has just finished to its record, if it is a child.
    pub(super) fn record_end_of_child(&mut self, job: JobNumber, header: &Header) {
        // The copy of a dry run lacks the parent.
        let (Some(id), Some(parent)) = (self.child_id(job), self.parent_of(job)) else {
            return;
        };
        let Some(State::Ended(end)) = self.get(job).map(|job| &job.state) else {
            return;
        };
        let mut end = ChildEnd {
            at: end.at,
            result: end.result,
            error: (end.result != Ok(0)).then(|| error_line(end.result, &end.description).into()),
            value: self.value(job).cloned(),
        };
        let bytes = end.value.as_ref().map_or(0, child_value_bytes);
        if bytes > 0 && !self.has_memory_for_children(parent, bytes, header) {
            end.value = Some(JobValue::NoRoom);
        } else if bytes > 0 {
            self.resize(parent, |jobs| {
                jobs.change_fan_out(id.fan_out, |it| it.bytes += bytes);
            });
        }
        self.end_child(id, end);
        if self.own_fan_out(job).is_some() {
            self.change_fan_out(id.fan_out, |fan_out| fan_out.is_nested = true);
            self.change_child(id, |child| child.has_children = true);
            self.keep(job);
            self.set_pinned(job, true);
        }
    }

    pub(crate) fn end_child(&mut self, id: ChildId, end: ChildEnd) {
        self.change_fan_out(id.fan_out, |fan_out| match end.error {
            None => fan_out.counts.succeeded += 1,
            Some(_) => fan_out.counts.failed += 1,
        });
        self.change_child(id, |child| child.state = ChildState::Ended(Box::new(end)));
    }
}

//! The children that wait to be submitted, the failures of each fan-out, and the fan-outs that `apply` must visit.

use alloc::sync::Arc;
use core::cmp::Reverse;
use core::ops::Bound;

use crate::collections::sorted::SortedSet;
use crate::model::children::{Child, ChildId, ChildState, FanOutId};
use crate::model::failure::JobError;
use crate::model::job::JobNumber;
use crate::model::time::{INSTANT_US_MAX, Instant};

/// The order in which an event's children are submitted. Parents take turns, because the position comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChildOrder {
    priority: Reverse<i8>,
    pub(crate) due: Option<Instant>,
    position: u32,
    fan_out: FanOutId,
}

impl ChildOrder {
    const fn first_of(priority: Reverse<i8>) -> Self {
        let (job, attempt) = (JobNumber(0), 0);
        Self {
            priority,
            due: None,
            position: 0,
            fan_out: FanOutId { job, attempt },
        }
    }

    /// An order after all those of its priority.
    pub(crate) fn end_of_priority(self) -> Self {
        Self {
            due: Some(Instant::from_us(INSTANT_US_MAX)),
            position: u32::MAX,
            ..self
        }
    }

    pub(crate) fn child(self) -> ChildId {
        self.fan_out.child(self.position)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ChildIndex {
    /// The pending children by event and tenant. Those that also share a priority are a *line*.
    pending: SortedSet<(Arc<str>, Option<Arc<str>>, ChildOrder)>,
    /// The first child of each line, so that a tenant whose queue is full is skipped in one step.
    heads: SortedSet<(Arc<str>, ChildOrder)>,
    /// The children that did not succeed, by fan-out, round, group of the error and position.
    failures: SortedSet<(FanOutId, u32, u32, u32)>,
    pub(crate) unsettled: SortedSet<FanOutId>,
    /// The fan-outs whose children run, by parent.
    pub(crate) open: SortedSet<(JobNumber, FanOutId)>,
}

impl ChildIndex {
    /// Adds a child, or removes one that was added in the same state.
    pub(crate) fn toggle(&mut self, id: ChildId, child: &Child, is_in: bool) {
        match &child.state {
            ChildState::Pending { due } => {
                let (event, tenant) = (&child.request.event, &child.request.tenant);
                let order = ChildOrder {
                    priority: Reverse(child.request.priority),
                    due: *due,
                    position: id.position,
                    fan_out: id.fan_out,
                };
                let key = |order| (Arc::clone(event), tenant.clone(), order);
                let line = key(ChildOrder::first_of(order.priority))..key(order.end_of_priority());
                let before = self.pending.range(line.clone()).next().map(|it| it.2);
                self.pending.toggle(key(order), is_in);
                let after = self.pending.range(line).next().map(|it| it.2);
                if before != after {
                    for (head, is_head) in [(before, false), (after, true)] {
                        if let Some(head) = head {
                            self.heads.toggle((Arc::clone(event), head), is_head);
                        }
                    }
                }
            }
            ChildState::Ended(end) => {
                if let Some(error) = &end.error {
                    let group = JobError::group_of(end.result, error);
                    let key = (id.fan_out, child.round, group, id.position);
                    self.failures.toggle(key, is_in);
                }
            }
            ChildState::Spawned | ChildState::Submitted => {}
        }
    }

    /// The events that have a pending child.
    pub(crate) fn events(&self) -> impl Iterator<Item = &Arc<str>> {
        let last = ChildOrder::first_of(Reverse(i8::MIN)).end_of_priority();
        let next =
            move |event: &&Arc<str>| Some(&self.heads.range((Arc::clone(event), last)..).next()?.0);
        core::iter::successors(self.heads.first().map(|head| &head.0), next)
    }

    pub(crate) fn has_pending(&self, event: &Arc<str>, tenant: &str) -> bool {
        let key = |order| (Arc::clone(event), Some(Arc::from(tenant)), order);
        let [first, last] = [i8::MAX, i8::MIN].map(|it| ChildOrder::first_of(Reverse(it)));
        let mut pending = self.pending.range(key(first)..key(last.end_of_priority()));
        pending.next().is_some()
    }

    /// The event's first head after a cursor.
    pub(crate) fn head_after(
        &self,
        event: &Arc<str>,
        cursor: Option<ChildOrder>,
    ) -> Option<ChildOrder> {
        let from = match cursor {
            Some(cursor) => Bound::Excluded((Arc::clone(event), cursor)),
            None => Bound::Included((Arc::clone(event), ChildOrder::first_of(Reverse(i8::MAX)))),
        };
        let (of, head) = self.heads.range((from, Bound::Unbounded)).next()?;
        (of == event).then_some(*head)
    }

    /// The group and position of each failure of a round, by group.
    pub(crate) fn failures(&self, id: FanOutId, round: u32) -> impl Iterator<Item = (u32, u32)> {
        let all = (id, round, 0, 0)..=(id, round, u32::MAX, u32::MAX);
        self.failures.range(all).map(|it| (it.2, it.3))
    }
}

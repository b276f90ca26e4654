//! Applies a job filter to the children that have no job yet, which the indexes of jobs lack (S241).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::engine::ClusterState;
use crate::model::children::{Child, ChildId, ChildRequest, ChildState, FanOut};
use crate::model::job::JobNumber;
use crate::model::time::Instant;
use crate::query::{JobSelector, StateKind};

/// Where a search among children goes on.
#[derive(Clone, Copy, Debug)]
pub struct ChildCursor {
    parent: JobNumber,
    position: u32,
}

/// A page of children that have no job yet.
#[derive(Debug, Default)]
pub struct ChildrenPage {
    /// Each with its parent, from the newest parent to the oldest.
    pub children: Vec<(JobNumber, ChildId)>,
    /// The cursor for the next page, if there is one.
    pub next: Option<ChildCursor>,
}

impl ClusterState {
    /// Selects among the unsubmitted children of some parents, reading at most `rows_max` records.
    ///
    /// Only the selector's event, pool, tenant, state and times apply. A child is `delayed` or `queued` as of `at`, and
    /// has its event's pool and its parent's time of submission.
    #[must_use]
    pub fn select_unsubmitted_children(
        &self,
        selector: &JobSelector,
        parents: &Range<JobNumber>,
        cursor: Option<ChildCursor>,
        rows_max: usize,
        at: Instant,
    ) -> ChildrenPage {
        let mut page = ChildrenPage::default();
        if parents.is_empty() || (cursor.is_none() && !self.may_select_children(selector)) {
            return page;
        }
        let (mut events, mut rows) = (BTreeMap::new(), 0);
        let newest = cursor.map_or(JobNumber(parents.end.0 - 1), |it| it.parent);
        let fan_outs = self.jobs.open_fan_outs(newest);
        for (id, fan_out) in fan_outs.take_while(|(_, it)| it.parent >= parents.start) {
            let parent = fan_out.parent;
            let is_in_time = self.jobs.get(parent).is_some_and(|job| {
                selector.since.is_none_or(|since| since <= job.launched_at)
                    && selector.until.is_none_or(|until| job.launched_at < until)
            });
            let resumed = cursor.filter(|it| it.parent == parent);
            let first = id.child(resumed.map_or(0, |it| it.position));
            for (id, child) in self.jobs.children_from(first) {
                if rows == rows_max {
                    let position = id.position;
                    page.next = Some(ChildCursor { parent, position });
                    return page;
                }
                rows += 1;
                if !is_in_time {
                    break;
                }
                let ChildRequest { event, tenant, .. } = &*child.request;
                let is_selected = child.awaits_submission(fan_out.round)
                    && (selector.state).is_none_or(|it| it == state_of(child, fan_out, at))
                    && (selector.tenant.as_deref()).is_none_or(|it| tenant.as_deref() == Some(it))
                    && *(events.entry(event))
                        .or_insert_with(|| self.selects_event(selector, event));
                page.children.extend(is_selected.then_some((parent, id)));
            }
        }
        page
    }

    /// The child whose job will have this ID.
    #[must_use]
    pub fn unsubmitted_child(&self, job: &str) -> Option<(ChildId, &ChildRequest)> {
        let number = u128::from_str_radix(&job.replace('-', ""), 16).ok()?;
        let mut fan_outs = self.jobs.open_fan_outs(self.last_job_number());
        fan_outs.find_map(|(id, fan_out)| {
            let id = id.child(fan_out.position_of(number)?);
            let child = self.jobs.child(id)?;
            let is_meant = child.awaits_submission(fan_out.round)
                && fan_out.job_id(fan_out.round, id.position) == job;
            is_meant.then_some((id, &*child.request))
        })
    }

    /// Spares a filter that concerns no child the records of all parents.
    fn may_select_children(&self, selector: &JobSelector) -> bool {
        let is_waiting = |state| matches!(state, StateKind::Delayed | StateKind::Queued);
        let has_match = |event: &Arc<str>| {
            let tenant = selector.tenant.as_deref();
            tenant.is_none_or(|it| self.jobs.has_pending_child(event, it))
                && self.selects_event(selector, event)
        };
        // The index lacks the children that the opening of their fan-out has yet to reach.
        let is_index_behind = self.jobs.first_unsettled_fan_out().is_some();
        selector.state.is_none_or(is_waiting)
            && (is_index_behind || self.jobs.events_with_pending_children().any(has_match))
    }

    fn selects_event(&self, selector: &JobSelector, event: &str) -> bool {
        let is_under = |wanted: &str| {
            let scopes = self
                .event(event)
                .map(|it| self.scopes_of_event(it.definition));
            let own = scopes.as_ref().and_then(|scopes| scopes.first());
            own.is_some_and(|(own, _)| self.query_view().pools_under(wanted).any(|it| it == own))
        };
        selector.event.as_deref().is_none_or(|it| it == event)
            && selector.pool.as_deref().is_none_or(is_under)
    }
}

fn state_of(child: &Child, fan_out: &FanOut, at: Instant) -> StateKind {
    let due = match child.state {
        ChildState::Pending { due } => due,
        _ => child.due(fan_out.opened_at),
    };
    if due.is_some_and(|due| due > at) {
        StateKind::Delayed
    } else {
        StateKind::Queued
    }
}

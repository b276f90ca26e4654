//! Selects what one step of a bulk cancellation covers (S241).
//!
//! A child is only a record until its delay is over and its queue has room, and then becomes a job that is newer than
//! the cursor. So a child counts as being as old as its parent. Children go first, and the cursor stays until none is
//! left, because every job that is cancelled makes room for one of them.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use fermata_api::incidents::{CancelProgress, CancelRequest};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::children::ChildId;
use fermata_pool::command::Command;
use fermata_pool::job::JobNumber;
use fermata_pool::query::{JobSelector, JobView};
use tokio::time::sleep;

use super::bulk::{JOBS_MAX, ROWS_MAX};
use super::bulk_cancel::is_waiting;
use crate::handlers::usage::history::STEP_PAUSE;
use crate::state::AppState;

pub(super) struct Search<'a> {
    pub(super) filter: JobSelector,
    /// Only older jobs, and the children of older parents, are selected. It is at most the next job's number.
    before: JobNumber,
    spared_ids: &'a [String],
    spared_children: BTreeSet<ChildId>,
}

/// The work of one step.
#[derive(Default)]
pub(super) struct Selected {
    pub(super) commands: Vec<Command>,
    /// The newest of the jobs, and of the children's parents.
    pub(super) newest: JobNumber,
    /// The cursor of the next step.
    pub(super) next: Option<JobNumber>,
}

impl Selected {
    fn add(&mut self, number: JobNumber, command: Command) {
        self.newest = self.newest.max(number);
        self.commands.push(command);
    }
}

/// A held job counts as running, but may yet return to its queue (S253).
fn may_return(view: &JobView<'_>) -> bool {
    view.job.is_held_ahead() && !view.job.is_cancelled_unless_begun()
}

impl<'a> Search<'a> {
    pub(super) fn new(
        state: &ClusterState,
        request: &'a CancelRequest,
        filter: JobSelector,
        before: JobNumber,
    ) -> Self {
        let without_job = request.except.iter().filter(|id| state.job(id).is_none());
        let spared = without_job.filter_map(|id| Some(state.unsubmitted_child(id)?.0));
        Self {
            filter,
            before,
            spared_ids: &request.except,
            spared_children: spared.collect(),
        }
    }

    /// Counts a page of jobs, and all unsubmitted children of the parents that are as old as that page.
    pub(super) async fn preview(&self, app: &AppState) -> CancelProgress {
        let jobs = app.replica.read(|state| self.jobs(state));
        let mut progress = CancelProgress::default();
        let certain = (jobs.commands.iter()).filter(|it| matches!(it, Command::Cancel { .. }));
        (progress.cancelled, progress.newest) = (certain.count() as u64, jobs.newest.0);
        progress.before = jobs.next.map(|it| it.0);
        let parents = jobs.next.unwrap_or_default()..self.before;
        self.visit_unsubmitted(app, parents, |parent, _| {
            progress.cancelled += 1;
            progress.newest = progress.newest.max(parent.0);
            ControlFlow::Continue(())
        })
        .await;
        progress
    }

    pub(super) fn jobs(&self, state: &ClusterState) -> Selected {
        let page = state.select_jobs_before(&self.filter, Some(self.before), JOBS_MAX, ROWS_MAX);
        let mut selected = Selected {
            next: page.next,
            ..Selected::default()
        };
        for view in self.wanted(state, &page.jobs) {
            selected.add(view.number, self.cancel(view));
        }
        selected
    }

    /// The children that [`Self::jobs`] misses: those without a job, and those whose job is newer than the cursor.
    pub(super) async fn children(&self, app: &AppState) -> Selected {
        let mut selected = Selected {
            next: Some(self.before),
            ..Selected::default()
        };
        self.visit_unsubmitted(app, JobNumber(0)..self.before, |parent, child| {
            selected.add(parent, Command::CancelChild(child));
            if selected.commands.len() < JOBS_MAX {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })
        .await;
        if !selected.commands.is_empty() {
            return selected;
        }
        app.replica.read(|state| {
            let after = Some(JobNumber(self.before.0.saturating_sub(1)));
            let newer = state.select_jobs(&self.filter, after, ROWS_MAX, ROWS_MAX);
            // A running job stays until its worker has stopped it, and would be selected again and again.
            let is_once = |it: &&JobView<'_>| self.filter.state.is_none() || is_waiting(it);
            let waiting = self.wanted(state, &newer.jobs).filter(is_once);
            let children = waiting.filter_map(|it| Some((state.parent_of(it.number)?, it)));
            let of_older = children.filter(|(parent, _)| *parent < self.before);
            for (parent, view) in of_older.take(JOBS_MAX) {
                selected.add(parent, self.cancel(view));
            }
        });
        selected
    }

    /// Whether any parent has a matching child without a job.
    pub(super) async fn has_unsubmitted(&self, app: &AppState) -> bool {
        let mut has_one = false;
        self.visit_unsubmitted(app, JobNumber(0)..JobNumber(u64::MAX), |_, _| {
            has_one = true;
            ControlFlow::Break(())
        })
        .await;
        has_one
    }

    fn wanted<'v, 's>(
        &self,
        state: &ClusterState,
        jobs: &'v [JobView<'s>],
    ) -> impl Iterator<Item = &'v JobView<'s>> {
        let spared = self.spared_ids.iter();
        let spared = Vec::from_iter(spared.filter_map(|id| Some(state.job(id)?.number)));
        let has_state = self.filter.state.is_some();
        jobs.iter().filter(move |it| {
            (has_state || is_waiting(it) || may_return(it)) && !spared.contains(&it.number)
        })
    }

    fn cancel(&self, view: &JobView<'_>) -> Command {
        let job = Box::from(&*view.job.id);
        let spares_work = self.filter.state.is_none() && may_return(view);
        Command::Cancel { job }.with(Vec::from_iter(
            spares_work.then_some(Attribute::UnlessBegun),
        ))
    }

    /// Each page is a read of its own, so that entries are applied in between.
    async fn visit_unsubmitted(
        &self,
        app: &AppState,
        parents: Range<JobNumber>,
        mut visit: impl FnMut(JobNumber, ChildId) -> ControlFlow<()>,
    ) {
        let (mut cursor, at) = (None, app.replica.now());
        loop {
            let page = app.replica.read(|state| {
                state.select_unsubmitted_children(&self.filter, &parents, cursor, ROWS_MAX, at)
            });
            for (parent, child) in page.children {
                if !self.spared_children.contains(&child) && visit(parent, child).is_break() {
                    return;
                }
            }
            cursor = page.next;
            if cursor.is_none() {
                return;
            }
            sleep(STEP_PAUSE).await;
        }
    }
}

//! Builds the submission of a child, and finds the next one that has room (S241).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Resolver;
use crate::model::attribute::Attribute;
use crate::model::children::ChildId;
use crate::model::command::{Executor, JobRequest};
use crate::model::definitions::EventKind;
use crate::model::outcome::Refusal;
use crate::model::reached_limit::Allowance;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::parts::jobs::ChildOrder;
use crate::parts::waiters::{Decision, WaitersView};

/// What one search may spend on children that it skips. Part of the format, like the next two.
const SEARCH_BUDGET: u32 = 256;
/// Passing a tenant whose own queue is half full.
const SKIP_COST_OWN_QUEUE: u32 = 1;
/// Passing a child at a shared queue, which the next one most likely cannot enter either.
const SKIP_COST_SHARED_QUEUE: u32 = 16;

/// How far a search among an event's children has come.
#[derive(Default)]
pub(crate) struct ChildSearch {
    cursor: Option<ChildOrder>,
    spent: u32,
}

/// A child's submission, with all that it inherits except the owner.
pub(crate) struct ChildSubmission {
    pub(crate) id: ChildId,
    pub(crate) request: Box<JobRequest>,
    pub(crate) attributes: Vec<Attribute>,
}

impl Resolver<'_> {
    /// The next child of an event that is due and has room.
    pub(crate) fn next_child(
        self,
        event: &Arc<str>,
        at: Instant,
        search: &mut ChildSearch,
    ) -> Option<ChildSubmission> {
        let jobs = self.gates.jobs;
        while search.spent < SEARCH_BUDGET && jobs.has_room_for_step(event, self.gates.header) {
            let head = jobs.next_pending_child(event, search.cursor)?;
            if head.due.is_some_and(|due| due > at) {
                search.cursor = Some(head.end_of_priority());
                continue;
            }
            search.cursor = Some(head);
            let child = self.submission_of_child(head.child());
            match child
                .as_ref()
                .map_or(Some(SKIP_COST_OWN_QUEUE), |it| self.cost_of_skip(it))
            {
                Some(cost) => search.spent += cost,
                None => return child,
            }
        }
        None
    }

    /// `None` unless the child must go on waiting. One whose submission will be rejected need not.
    fn cost_of_skip(self, child: &ChildSubmission) -> Option<u32> {
        let submission = Submission::new(&child.request, &child.attributes);
        let job = match self.resolve_request(&submission, None) {
            Ok(resolved) => self.applicant_for(&submission, &resolved),
            Err(Refusal::ClusterFull) => return Some(SEARCH_BUDGET),
            Err(Refusal::TenantsFull { .. }) => return Some(SKIP_COST_SHARED_QUEUE),
            Err(_) => return None,
        };
        let (waiters, gates) = (self.waiters, self.gates);
        let view = WaitersView { waiters, gates };
        let (_, queue) = view.half_full_queue(&job)?;
        match queue {
            _ if matches!(view.decide_now(&job, 0), Decision::Start(_)) => None,
            Allowance::TenantQueue(_) => Some(SKIP_COST_OWN_QUEUE),
            _ => Some(SKIP_COST_SHARED_QUEUE),
        }
    }

    /// `None` while the cancellation of its parent has yet to reach it.
    fn submission_of_child(self, id: ChildId) -> Option<ChildSubmission> {
        let jobs = self.gates.jobs;
        let fan_out = jobs.fan_out(id.fan_out).filter(|it| it.is_open())?;
        let (child, parent) = (jobs.child(id)?, fan_out.parent);
        let job_id = fan_out.job_id(child.round, id.position);
        let (mut request, mut attributes) = child.request.submission(&job_id);
        // Nobody would hold the job of a workflow that needs a caller, so this makes its submission invalid.
        let event = self.gates.definitions.event(&child.request.event);
        let is_workflow = event.is_some_and(|it| it.event.kind == EventKind::Workflow);
        if is_workflow {
            request.executor = Some(Executor::Worker);
        }
        let inherited = jobs
            .attributes(parent)
            .iter()
            .filter(|it| it.is_inherited());
        attributes.extend(inherited.cloned().chain([Attribute::Child(id)]));
        // A run may hold the very slot that the child needs: that of a capacity key, or of the child's own workflow.
        let runs = || {
            let runs = jobs
                .enclosing_jobs(parent)
                .filter(|it| jobs.run(*it).is_some());
            runs.filter_map(|run| jobs.get(run))
        };
        let may_share = is_workflow || runs().any(|run| jobs.interned(run).rules.cap_key.is_some());
        let lender = runs().next().filter(|_| may_share);
        attributes.extend(lender.map(|run| Attribute::Borrows(Arc::clone(&run.id))));
        Some(ChildSubmission {
            id,
            request: Box::new(request),
            attributes,
        })
    }
}

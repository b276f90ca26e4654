//! The values and the children of jobs (S239–S243).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::resolver::ChildSearch;
use crate::model::attribute::find_attribute;
use crate::model::children::{Child, ChildCounts, ChildId, Phase};
use crate::model::job::JobNumber;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::model::value::JobValue;
use crate::query::{JobView, QueryView};

/// A child's record with its job.
#[derive(Clone, Debug)]
pub struct ChildView<'a> {
    /// The ID that its job has, had or will have.
    pub id: String,
    /// How many children were spawned before it.
    pub position: u32,
    /// The record.
    pub child: &'a Child,
    /// Its job, if that was submitted and is retained.
    pub job: Option<JobView<'a>>,
}

impl ClusterState {
    /// `None` unless the job has succeeded with a value.
    #[must_use]
    pub fn job_value(&self, job: JobNumber) -> Option<&JobValue> {
        self.jobs.value(job)
    }

    /// `None` unless the job is a child, and its parent is retained.
    #[must_use]
    pub fn parent_of(&self, job: JobNumber) -> Option<JobNumber> {
        self.jobs.parent_of(job)
    }

    /// The parents and runs above a job, nearest first.
    pub fn enclosing_jobs(&self, job: JobNumber) -> impl Iterator<Item = JobNumber> {
        self.jobs.enclosing_jobs(job)
    }

    /// `None` until an attempt with children has succeeded. A job that was rerun keeps the counts of its end.
    #[must_use]
    pub fn child_counts(&self, job: JobNumber) -> Option<ChildCounts> {
        let own = self
            .jobs
            .own_fan_out(job)
            .filter(|(_, it)| it.phase != Phase::Spawning);
        let at_end = || find_attribute!(self.jobs.attributes(job), ChildCounts).copied();
        own.map(|(_, fan_out)| fan_out.counts).or_else(at_end)
    }

    /// A job's children from a position on. `None` if they were evicted with the rerun that took them over.
    #[must_use]
    pub fn children(
        &self,
        job: JobNumber,
        from: u32,
    ) -> Option<impl Iterator<Item = ChildView<'_>>> {
        let first = match self.child_counts(job) {
            Some(_) => Some(self.jobs.fan_out_of(job)?.0.child(from)),
            None => None,
        };
        let children = first
            .into_iter()
            .flat_map(|first| self.jobs.children_from(first));
        Some(children.filter_map(|(id, _)| self.query_view().child_view(id)))
    }

    /// The size and the first child of each group of a parent's failed children, largest first.
    pub fn child_failures(&self, job: JobNumber) -> impl Iterator<Item = (u64, ChildView<'_>)> {
        let groups = self.jobs.child_failures(job).into_iter();
        groups.filter_map(|(count, first)| Some((count, self.query_view().child_view(first)?)))
    }

    /// When a parent's last child ends, if they keep their pace so far.
    #[must_use]
    pub fn expected_end(&self, job: JobNumber, at: Instant) -> Option<Instant> {
        let (_, fan_out) = self.jobs.own_fan_out(job).filter(|(_, it)| it.is_open())?;
        let ended = fan_out.counts.succeeded + fan_out.counts.failed - fan_out.reused;
        let each_us = at.since_us(fan_out.opened_at).checked_div(ended.into())?;
        let left_us = each_us.saturating_mul(fan_out.counts.unfinished().into());
        // A rerun has few delays, if any.
        let delay_s = if fan_out.round == 0 {
            fan_out.delay_s_max
        } else {
            0
        };
        Some(at.plus_us(left_us).max(fan_out.opened_at.plus_s(delay_s)))
    }

    /// Whether any child waits to be submitted. It is cheap enough to call after every entry.
    #[must_use]
    pub fn has_pending_children(&self) -> bool {
        self.jobs.events_with_pending_children().next().is_some()
    }

    /// The events of which [`Command::SubmitChildren`](crate::command::Command::SubmitChildren) would submit a child.
    #[must_use]
    pub fn events_with_due_children(&self, at: Instant) -> Vec<Arc<str>> {
        let next = |event| {
            self.resolver()
                .next_child(event, at, &mut ChildSearch::default())
        };
        let events = self.jobs.events_with_pending_children();
        events
            .filter(|event| next(event).is_some())
            .cloned()
            .collect()
    }

    /// Checks a submission against its event and limits, as its command would.
    ///
    /// # Errors
    /// The rejection that it would get now.
    pub fn check_submission(&self, submission: &Submission<'_>) -> Result<(), Refusal> {
        self.resolver().resolve_request(submission, None).map(drop)
    }
}

impl<'a> QueryView<'a> {
    fn child_view(self, id: ChildId) -> Option<ChildView<'a>> {
        let (fan_out, child) = (
            self.gates.jobs.fan_out(id.fan_out)?,
            self.gates.jobs.child(id)?,
        );
        let job_id = fan_out.job_id(child.round, id.position);
        let job = child.job.and_then(|job| self.job_view(job));
        Some(ChildView {
            job: job.filter(|view| *view.job.id == job_id),
            id: job_id,
            position: id.position,
            child,
        })
    }
}

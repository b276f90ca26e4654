//! The record of a run's steps, and the command that submits one (S207–S209).

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Graph, GraphNode};
use crate::model::definitions::{NODES_MAX, Node};
use crate::model::failure::error_line;
use crate::model::failure_summary::Summary;
use crate::model::format::Features;
use crate::model::job::{End, JobNumber};
use crate::model::outcome::{Reason, Refusal};
use crate::model::rerun::JobLink;
use crate::model::time::Instant;
use crate::model::time_change::Rewind;
use crate::model::value::JobValue;

/// The steps of a run, in the order of its nodes. It outlives their jobs, which may be evicted first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// One for each node.
    pub steps: Vec<Step>,
}

/// What a run knows of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// How far it has come.
    pub state: StepState,
    /// `None` while it is pending, and if its submission was rejected.
    pub job: Option<JobLink>,
    /// The targets that the submitter's key allows it. If empty, it inherits them.
    pub targets: Vec<Box<str>>,
}

/// Stored by position: only append variants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    /// It has not been submitted.
    #[default]
    Pending,
    /// Its job is unfinished.
    Submitted,
    /// Its job is delayed until the workflow is resumed.
    Paused,
    /// Its job has finished, or was rejected.
    Ended(StepEnd),
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepEnd {
    /// `None` if it succeeded.
    pub error: Option<Box<str>>,
    /// Whether its job was cancelled.
    pub is_cancelled: bool,
    /// When its last attempt was confirmed.
    pub started_at: Option<Instant>,
    /// When it ended.
    pub ended_at: Instant,
}

/// What a step that has ended leaves for the later ones, beside its result (S245). Stored since format 8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOutput {
    /// A copy of its job's value.
    pub value: Option<JobValue>,
    /// Its job, if that has children. The next job of a step that did not succeed takes them over.
    pub parent: Option<JobNumber>,
}

/// One step of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepId {
    /// The workflow's job.
    pub run: JobNumber,
    /// The position of its node.
    pub node: u16,
}

/// Submits the job of a step that is due, or admits again one that a pause has delayed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRequest {
    /// The step that is due.
    pub step: StepId,
    /// The ID for the job.
    pub job: Box<str>,
    /// The merged parameters as raw JSON, or `None` for those of the step's event.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
}

/// The steps of a run that also run after failures (S244).
#[derive(Clone, Copy, Debug)]
pub struct Always<'a> {
    pub(crate) nodes: &'a [u16],
    /// The run has reached its time limit, and only these steps still run (S250).
    pub is_cleaning_up: bool,
}

impl Always<'_> {
    /// Whether the node at this position is one of them.
    #[must_use]
    pub fn contains(self, node: usize) -> bool {
        self.nodes.contains(&(node as u16))
    }
}

impl StepId {
    /// The step at a position of a run.
    #[must_use]
    pub fn new(run: JobNumber, node: usize) -> StepId {
        // A workflow has at most 256 nodes.
        let node = node as u16;
        StepId { run, node }
    }

    /// The position of its node, as an index.
    #[must_use]
    pub fn position(self) -> usize {
        self.node.into()
    }
}

impl StepEnd {
    pub(crate) fn of_job(end: &End) -> StepEnd {
        StepEnd {
            error: (end.result != Ok(0)).then(|| error_line(end.result, &end.description).into()),
            is_cancelled: end.result == Err(Reason::Cancelled),
            started_at: end.last.as_ref().and_then(|last| last.confirmed_at),
            ended_at: end.at,
        }
    }

    /// Stores a code, because a message may differ between the nodes' versions.
    pub(crate) fn of_refusal(refusal: &Refusal, now: Instant) -> StepEnd {
        let error = match refusal {
            Refusal::Invalid(fault) if fault.field == "params" => "params_too_large".into(),
            Refusal::Invalid(fault) => format!("invalid_{}", fault.field).into(),
            other => other.code().into(),
        };
        Self::without_job(error, now)
    }

    pub(crate) fn without_job(error: Box<str>, now: Instant) -> StepEnd {
        StepEnd {
            error: Some(error),
            ended_at: now,
            ..StepEnd::default()
        }
    }
}

impl Step {
    /// Its result, once it has ended.
    #[must_use]
    pub fn end(&self) -> Option<&StepEnd> {
        match &self.state {
            StepState::Ended(end) => Some(end),
            _ => None,
        }
    }

    /// Whether it has ended without an error.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.end().is_some_and(|end| end.error.is_none())
    }
}

impl Run {
    pub(crate) fn new(graph: &Graph) -> Run {
        let steps = graph.nodes.iter().map(|_| Step::default()).collect();
        Run { steps }
    }

    /// Whether every position in the graph is that of a step, which the other methods rely on.
    pub(crate) fn matches_graph(&self, graph: &Graph) -> bool {
        let count = self.steps.len();
        let mut positions = graph.nodes.iter().flat_map(GraphNode::predecessors);
        count == graph.nodes.len() && count <= NODES_MAX && positions.all(|at| at < count)
    }

    /// Whether a step needs a [`StepRequest`], provided that the run is active.
    pub(crate) fn is_due(&self, graph: &Graph, always: Always<'_>, node: usize) -> bool {
        match self.steps[node].state {
            _ if always.is_cleaning_up && !always.contains(node) => false,
            StepState::Pending => self.awaited(graph, always, node).next().is_none(),
            StepState::Paused => true,
            StepState::Submitted | StepState::Ended(_) => false,
        }
    }

    /// The steps before this one that keep it from running: those that have not succeeded, or for a node in `always`
    /// those that can still run. The search goes on through the others, because an edit may have put a new step before
    /// one that a rerun reuses.
    pub fn awaited(
        &self,
        graph: &Graph,
        always: Always<'_>,
        node: usize,
    ) -> impl Iterator<Item = usize> {
        let is_awaited = move |at: usize| match self.steps[at].state {
            _ if !always.contains(node) => !self.steps[at].has_succeeded(),
            StepState::Pending => always.contains(at) || self.is_due(graph, always, at),
            StepState::Submitted | StepState::Paused => true,
            StepState::Ended(_) => false,
        };
        // A step that runs after failures also lets the later ones run.
        let is_passed = move |at| !is_awaited(at) && !always.contains(at);
        graph
            .ancestors(node, is_passed)
            .filter(move |at| is_awaited(*at))
    }

    /// The steps whose earlier results a repeat must not use: those that ran after a failure, and all after them (S244).
    pub(crate) fn outdated_steps(&self, graph: &Graph, always: Always<'_>) -> Vec<usize> {
        let mut outdated = Vec::new();
        for node in graph.order() {
            let follows_failure = always.contains(node)
                && (graph.ancestors(node, |_| true)).any(|at| !self.steps[at].has_succeeded());
            if follows_failure
                || graph.nodes[node]
                    .predecessors()
                    .any(|at| outdated.contains(&at))
            {
                outdated.push(node);
            }
        }
        outdated
    }

    pub(crate) fn has_cancelled_step(&self) -> bool {
        self.steps
            .iter()
            .filter_map(Step::end)
            .any(|end| end.is_cancelled)
    }

    pub(crate) fn unfinished_jobs(&self) -> impl Iterator<Item = JobNumber> {
        let unfinished = self.steps.iter().filter(|step| step.end().is_none());
        unfinished.filter_map(|step| Some(step.job.as_ref()?.number))
    }

    /// Names the step that failed first, and its error. `None` if none has. Part of the format.
    pub(crate) fn failure(&self, nodes: &[Node], features: Features) -> Option<String> {
        let ends = self.steps.iter().zip(nodes);
        let ends = ends.filter_map(|(step, node)| Some((step.end()?, node)));
        let failed = ends.filter_map(|(end, node)| Some((end, end.error.as_ref()?, &node.id)));
        let (end, error, id) = failed.min_by_key(|(end, ..)| end.ended_at)?;
        Some(if end.is_cancelled {
            format!("step {id} was cancelled")
        } else {
            Summary::Step(id).line(error, features)
        })
    }

    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        for step in &mut self.steps {
            if let StepState::Ended(end) = &mut step.state {
                rewind.shift(end.started_at.iter_mut().chain([&mut end.ended_at]));
            }
        }
    }
}

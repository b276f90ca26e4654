//! The runs of workflows and their steps (S206–S210).

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::engine::ClusterState;
use crate::model::attribute::find_attribute;
use crate::model::definitions::Node;
use crate::model::job::JobNumber;
use crate::model::pause::Pause;
use crate::model::workflow::{Always, Graph, Run, StepId, StepOutput};
use crate::parts::jobs::StepNeed;

impl ClusterState {
    /// `None` unless the event is a workflow with `run: cluster`.
    #[must_use]
    pub fn event_graph(&self, event: &str) -> Option<&Graph> {
        find_attribute!(self.definitions.event_attributes(event), Graph).map(|graph| &**graph)
    }

    /// Whether a step from this node of a workflow would be in its event's pool, unless it has a capacity key (S219).
    #[must_use]
    pub fn step_uses_event_pool(&self, workflow: &str, node: &Node) -> bool {
        let attributes = self.definitions.event_attributes(workflow);
        self.definitions
            .uses_event_pool(node, attributes, &self.header)
    }

    /// `None` unless the job is a run.
    #[must_use]
    pub fn workflow_run(&self, job: JobNumber) -> Option<(&Graph, &Run)> {
        self.jobs.graph(job).zip(self.jobs.run(job))
    }

    /// `None` unless the job is a step of a run.
    #[must_use]
    pub fn step_id(&self, job: JobNumber) -> Option<StepId> {
        self.jobs.step_id(job)
    }

    /// The steps of a run that also run after failures (S244).
    #[must_use]
    pub fn always_steps(&self, run: JobNumber) -> Always<'_> {
        self.jobs.always_steps(run)
    }

    /// The value and the children of a step, if it has ended with either (S245).
    #[must_use]
    pub fn step_output(&self, id: StepId) -> Option<&StepOutput> {
        self.jobs.step_output(id)
    }

    /// The ID that stays the same through the reruns of a run.
    #[must_use]
    pub fn first_run(&self, run: JobNumber) -> Option<&str> {
        self.jobs.first_run(run).map(|id| &**id)
    }

    /// The pause of a run's workflow.
    #[must_use]
    pub fn pause_of_run(&self, run: JobNumber) -> Option<&Pause> {
        self.gates().pause_of_run(run)
    }

    /// The steps for which a [`crate::workflow::StepRequest`] would take effect. Higher priorities come first, and
    /// the workflows of one priority take turns.
    pub fn due_steps(&self) -> impl Iterator<Item = StepId> {
        let mut lines = Vec::from_iter(self.lines_of_due_steps());
        let rank = |(priority, id): (i8, StepId), turn: u64, line: usize| {
            Reverse((Reverse(priority), turn, id.run, id.node, line))
        };
        let firsts = lines.iter_mut().enumerate();
        let firsts = firsts.filter_map(|(line, steps)| Some(rank(steps.next()?, 0, line)));
        let mut heads = BinaryHeap::from_iter(firsts);
        core::iter::from_fn(move || {
            let Reverse((_, turn, run, node, line)) = heads.pop()?;
            heads.extend(lines[line].next().map(|step| rank(step, turn + 1, line)));
            Some(StepId { run, node })
        })
    }

    /// Whether [`Self::due_steps`] has any. It is cheap enough to call after every entry.
    #[must_use]
    pub fn has_due_steps(&self) -> bool {
        self.lines_of_due_steps()
            .any(|mut steps| steps.next().is_some())
    }

    /// The due steps of each workflow that is not paused, apart from those for which it has no room.
    fn lines_of_due_steps(&self) -> impl Iterator<Item = impl Iterator<Item = (i8, StepId)>> {
        let events = self.jobs.events_with_due_steps();
        let events =
            events.filter(|event| self.gates().pause_of_event(event, self.now()).is_none());
        events.flat_map(move |event| {
            let needs = StepNeed::ALL.into_iter().filter(move |need| {
                *need == StepNeed::Admission || self.jobs.has_room_for_step(event, &self.header)
            });
            needs.map(move |need| self.jobs.due_steps_of_event(event, need))
        })
    }

    /// The jobs of a run's steps that have failed, and were neither rerun nor dismissed.
    pub fn failed_steps(&self, run: JobNumber) -> impl Iterator<Item = JobNumber> {
        self.jobs.failed_steps(run)
    }

    /// The parameters of a step's event, its run and its node.
    #[must_use]
    pub fn step_params(&self, id: StepId) -> [Option<&[u8]>; 3] {
        let of_event = || {
            let spec = self.jobs.spec(self.jobs.get(id.run)?.spec)?;
            let event = spec.nodes.get(id.position())?.event.as_ref()?;
            self.definitions.event(event)?.event.params.as_deref()
        };
        let node = || self.jobs.graph(id.run)?.nodes.get(id.position());
        let of_node = node().and_then(|node| node.params.as_deref());
        [of_event(), self.jobs.params_of(id.run), of_node]
    }
}

//! The runs of workflows and their steps (S206–S210).

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::attribute::find_attribute;
use crate::model::definitions::Node;
use crate::model::job::JobNumber;
use crate::model::pause::Pause;
use crate::model::workflow::{Graph, Run, StepId};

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

    /// The pause of a run's workflow.
    #[must_use]
    pub fn pause_of_run(&self, run: JobNumber) -> Option<&Pause> {
        self.gates().pause_of_run(run)
    }

    /// The steps for which a [`crate::workflow::StepRequest`] would take effect.
    pub fn due_steps(&self) -> impl Iterator<Item = StepId> {
        let has_room = self.jobs.check_cluster_room(&self.header).is_ok();
        let runs = (self.unpaused_workflows()).flat_map(|it| self.jobs.runs_with_due_steps(it));
        let steps = runs.flat_map(|run| self.jobs.due_steps(run));
        steps.filter(move |id| has_room || self.jobs.step(*id).is_some_and(|it| it.job.is_some()))
    }

    /// Whether a step is due and the cluster has room for it. It is cheap enough to call after every entry.
    #[must_use]
    pub fn has_due_steps(&self) -> bool {
        self.unpaused_workflows().next().is_some()
            && self.jobs.check_cluster_room(&self.header).is_ok()
    }

    fn unpaused_workflows(&self) -> impl Iterator<Item = &Arc<str>> {
        let events = self.jobs.events_with_due_steps();
        events.filter(|event| self.gates().pause_of_event(event, self.now()).is_none())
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

//! Records which versions of each task were declared, and until when a worker ran them (S251).

use crate::engine::ClusterState;
use crate::model::job::WorkerNumber;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::task::TaskDeclaration;

impl ClusterState {
    pub(in crate::engine) fn declare_task(
        &mut self,
        declaration: &TaskDeclaration,
    ) -> Result<Outcome, Refusal> {
        let (now, fleet) = (self.now(), &self.fleet);
        let is_online = |id| fleet.is_online(id);
        self.definitions.declare_task(declaration, now, is_online)
    }

    /// Call this before a worker goes offline, or a registration replaces its tasks and its event filter.
    pub(super) fn record_departure(&mut self, worker: WorkerNumber) {
        let (now, fleet) = (self.now(), &self.fleet);
        if let Some(tasks) = fleet.tasks_of(worker)
            && let Some(filters) = fleet.filters_of(worker)
            && fleet.get(worker).is_some_and(|it| it.online)
        {
            for event in &filters.worker {
                self.definitions.record_departure(event, tasks, now);
            }
        }
    }
}

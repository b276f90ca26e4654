//! Keeps the jobs of an event that a worker or a task has named from the workers that take any job (S218).
//!
//! Those would run their own command in its place. The mark is on the event, because the naming worker
//! may expire or be deleted while it is down.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::attribute::Attribute;
use crate::model::declaration::{Declaration, Ownership, Subject};
use crate::model::job::WorkerNumber;
use crate::model::outcome::{Outcome, Refusal};

impl ClusterState {
    /// Call this when a worker registers, with the attributes of that command.
    pub(super) fn dedicate_for_registration(
        &mut self,
        worker: WorkerNumber,
        attributes: &[Attribute],
    ) {
        let owner = self
            .resolver()
            .owner_of_sender(attributes)
            .map(Box::<str>::from);
        for event in self.fleet.events_of(worker).to_vec() {
            self.dedicate(&event, worker, owner.as_deref());
        }
    }

    /// Call this at a worker's first poll, and for each one at the rise of the format.
    pub(in crate::engine) fn dedicate_events_of(&mut self, worker: WorkerNumber) {
        for event in self.fleet.events_of(worker).to_vec() {
            self.dedicate_for_poller(&event, worker);
        }
    }

    /// Call this when an event is created, since a worker can name it before that.
    pub(in crate::engine) fn dedicate_if_named(&mut self, event: &str) {
        for worker in Vec::from_iter(self.fleet.dedicated_to(&Arc::from(event))) {
            self.dedicate_for_poller(event, worker);
        }
    }

    /// A worker has its owner only from its first poll.
    fn dedicate_for_poller(&mut self, event: &str, worker: WorkerNumber) {
        if let Some(stored) = self.fleet.get(worker).filter(|it| it.incarnation.is_some()) {
            let owner = self
                .fleet
                .worker_owner(&stored.definition.id)
                .map(Box::<str>::from);
            self.dedicate(event, worker, owner.as_deref());
        }
    }

    /// `event` is in the worker's filter, and `owner` is that of its key.
    fn dedicate(&mut self, event: &str, worker: WorkerNumber, owner: Option<&str>) {
        if self.features().dedicates_events()
            && !self.fleet.is_dedicated(event)
            && self.definitions.event(event).is_some()
            && self.fleet.is_filtered_by_worker(worker)
            && owner.is_none_or(|owner| self.authorizer().may_dedicate(owner, event))
        {
            self.fleet.set_dedicated(event, true);
        }
    }

    /// Records what code declares (S227). A task's jobs may be submitted before its first worker starts.
    pub(in crate::engine) fn declare(
        &mut self,
        declaration: &Declaration,
    ) -> Result<Outcome, Refusal> {
        let Subject::Event(event) = &declaration.subject else {
            return self.definitions.declare(declaration);
        };
        if declaration.ownership != Ownership::Keep
            && self.definitions.event(event).is_some()
            && self.definitions.event_declarations(event).is_none()
        {
            self.fleet.set_dedicated(event, true);
        }
        let old_limits = self.task_limits(event);
        let outcome = self.definitions.declare(declaration)?;
        self.task_limits_changed(event, &old_limits);
        Ok(outcome)
    }

    pub(in crate::engine) fn release_event(&mut self, event: &str) -> Result<Outcome, Refusal> {
        if self.definitions.event(event).is_none() {
            return Err(Refusal::EventMissing {
                event: event.into(),
            });
        }
        self.fleet.set_dedicated(event, false);
        Ok(Outcome::Done)
    }
}

//! The commands that give a worker's id to an owner (S108).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::fleet::WorkerChange;

impl ClusterState {
    /// Takes workers out of a group that they joined themselves, once it names a worker.
    pub(crate) fn reserve_worker_name(&mut self, name: &str) {
        let members = self.fleet.unapproved_members(name);
        if !members.is_empty() && self.authorizer().is_worker_name(name) {
            for number in members {
                self.fleet
                    .apply(number, WorkerChange::LeaveGroup(name), &self.header);
            }
        }
    }

    pub(crate) fn claim_worker(
        &mut self,
        worker: &str,
        key: &Arc<str>,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.fleet.worker_named(worker)?;
        let owner = self
            .access
            .authorized_owner(key, |key| self.authorizer().authorize_worker(key, worker))?;
        self.fleet.set_owner(number, owner);
        if self.features().isolates_workers() {
            let stored = self.access.key(key);
            let is_isolated = stored.is_some_and(|it| self.access.is_isolated_worker(&it.key));
            self.fleet.set_isolated(number, is_isolated, &self.header);
            self.scheduler().offer_worker(number);
        }
        Ok(Outcome::Done)
    }

    /// Call this when the format rises. Earlier formats do not record a worker's key, so this assumes the
    /// stricter one, and its next poll corrects it (S229).
    pub(in crate::engine) fn isolate_workers(&mut self) {
        for number in Vec::from_iter(self.fleet.iter().map(|(number, _)| number)) {
            let owner = self.fleet.owner_at(number);
            let is_isolated = owner.is_some_and(|it| self.access.has_isolated_worker(it));
            self.fleet.set_isolated(number, is_isolated, &self.header);
        }
    }

    /// Creates a key. One that is bound to a worker also takes that name from any group.
    pub(crate) fn add_key(
        &mut self,
        key: &Arc<ApiKey>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let is_new = self.access.insert_key(key, attributes, self.now())?;
        if let Some(worker) = key.worker.as_ref().filter(|_| is_new) {
            self.reserve_worker_name(worker);
        }
        Ok(Outcome::Done)
    }
}

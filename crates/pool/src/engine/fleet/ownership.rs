//! The commands that give a server's id to an owner (S108).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::fleet::ServerChange;

impl Pool {
    /// Takes servers out of a group that their own workers joined, once it names a server.
    pub(crate) fn reserve_server_name(&mut self, name: &str) {
        let members = self.fleet.unapproved_members(name);
        if !members.is_empty() && self.authorizer().is_server_name(name) {
            for number in members {
                self.fleet
                    .apply(number, ServerChange::LeaveGroup(name), &self.header);
            }
        }
    }

    pub(crate) fn claim_server(
        &mut self,
        server: &str,
        key: &Arc<str>,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.fleet.server_named(server)?;
        let owner = self
            .access
            .authorized_owner(key, |key| self.authorizer().authorize_server(key, server))?;
        self.fleet.set_owner(number, owner);
        if self.features().isolates_workers() {
            let stored = self.access.key(key);
            let is_isolated = stored.is_some_and(|it| self.access.is_isolated_worker(&it.key));
            self.fleet.set_isolated(number, is_isolated, &self.header);
            self.scheduler().offer_server(number);
        }
        Ok(Outcome::Done)
    }

    /// Call this when the format rises. Earlier formats do not record a server's key, so this assumes the
    /// stricter one, and the worker's next poll corrects it (S229).
    pub(in crate::engine) fn isolate_servers(&mut self) {
        for number in Vec::from_iter(self.fleet.iter().map(|(number, _)| number)) {
            let owner = self.fleet.owner_at(number);
            let is_isolated = owner.is_some_and(|it| self.access.has_isolated_worker(it));
            self.fleet.set_isolated(number, is_isolated, &self.header);
        }
    }

    /// Creates a key. One that is bound to a server also takes that name from any group.
    pub(crate) fn add_key(
        &mut self,
        key: &Arc<ApiKey>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let is_new = self.access.insert_key(key, attributes, self.now())?;
        if let Some(server) = key.server.as_ref().filter(|_| is_new) {
            self.reserve_server_name(server);
        }
        Ok(Outcome::Done)
    }
}

//! The commands that give a server's id to an owner (S108).

use alloc::sync::Arc;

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
        Ok(Outcome::Done)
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

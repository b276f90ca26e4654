//! The servers that run jobs: their groups, liveness and load, and the choice among them.
//!
//! This part knows how much weight a server carries, but not which jobs make it up.

mod capacity;
mod changes;
mod event_filters;
mod expiry;
mod tables;
#[cfg(test)]
mod tests;

use crate::collections::sorted::SortedSet;
use crate::model::access::GroupSource;
use crate::model::change::Change;
use crate::model::command::Holder;
use crate::model::definitions::{Algo, ServerDefinition};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ServerNumber;
use crate::model::outcome::Refusal;
use crate::model::server::{Server, dedicated_targets, event_targets};
use crate::model::time::Instant;
use crate::parts::fleet::capacity::CapacityIndex;
use crate::parts::fleet::tables::FleetTables;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use capacity::selection::Request;
pub(crate) use changes::ServerChange;

/// Maximum number of servers or reservations that one decision examines. Part of the format.
pub(crate) const SCANNED_MAX: usize = 256;

/// Invariants:
/// - `capacity` reflects every server's row, because load, liveness and groups change only in
///   [`Fleet::apply`].
/// - A server that registered itself has an expiry row until an admin edits or drains it. The row has
///   a time exactly while the server is offline without jobs.
/// - Reserved weight lowers the room in `capacity`, but is not in the server's row. Waiters stores
///   the reservations, and repeats them after a restore.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    tables: FleetTables,
    capacity: CapacityIndex,
    server_expiries: SortedSet<(Instant, ServerNumber)>,
    /// The servers whose filters list each event.
    listers: SortedSet<(Arc<str>, ServerNumber)>,
    pub(crate) changes: Vec<Change>,
}

impl Fleet {
    pub(crate) fn len(&self) -> usize {
        self.tables.servers.len()
    }

    pub(crate) fn get(&self, number: ServerNumber) -> Option<&Server> {
        self.tables.servers.get(&number).map(|server| &**server)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ServerNumber, &Server)> {
        self.tables
            .servers
            .iter()
            .map(|(number, server)| (*number, &**server))
    }

    /// Finds servers by id, group and free capacity.
    pub(crate) fn capacity(&self) -> &CapacityIndex {
        &self.capacity
    }

    pub(crate) fn server_named(&self, id: &str) -> Result<(ServerNumber, &Server), Refusal> {
        let number = self.capacity.number(id);
        let found = number.and_then(|number| Some((number, self.get(number)?)));
        found.ok_or_else(|| Refusal::unknown_server(id))
    }

    /// Looks up a server, and rejects a sender that is not the current run of its worker (S42).
    pub(crate) fn check_incarnation(&self, holder: &Holder) -> Result<ServerNumber, Refusal> {
        let (number, server) = self.server_named(&holder.server)?;
        if server.incarnation.as_ref() == Some(&holder.incarnation) {
            Ok(number)
        } else {
            Err(Refusal::Superseded)
        }
    }

    /// Whether the server's worker has begun a drain, and wants its jobs requeued if it is lost (S217).
    pub(crate) fn requeues_if_lost(&self, number: ServerNumber) -> bool {
        self.tables.requeues_if_lost.get(&number).is_some()
    }

    /// The owner of the key that last claimed a server.
    pub(crate) fn server_owner(&self, server: &str) -> Option<&str> {
        let (number, _) = self.server_named(server).ok()?;
        self.owner_at(number).map(|owner| &**owner)
    }

    pub(crate) fn owner_at(&self, number: ServerNumber) -> Option<&Arc<str>> {
        self.tables.server_owners.get(&number)
    }

    /// The owner of a server that is isolated (S229).
    pub(crate) fn isolated_owner(&self, number: ServerNumber) -> Option<&Arc<str>> {
        self.tables.isolated_servers.get(&number)
    }

    /// The groups of a server, if an admin key set them.
    pub(crate) fn admin_groups(&self, server: &str) -> Option<&[Box<str>]> {
        let (number, stored) = self.server_named(server).ok()?;
        let is_admins = self.tables.group_sources.get(&number) == Some(&GroupSource::Admin);
        is_admins.then_some(&stored.definition.groups)
    }

    pub(crate) fn groups_of(&self, server: &str) -> Option<&[Box<str>]> {
        Some(&self.server_named(server).ok()?.1.definition.groups)
    }

    /// Whether this definition newly reserves the server's id, so that no group may have that name.
    pub(crate) fn takes_name(&self, definition: &ServerDefinition) -> bool {
        let lists = |groups: &[Box<str>]| groups.iter().any(|it| **it == *definition.id);
        !lists(&definition.groups) && self.groups_of(&definition.id).is_none_or(lists)
    }

    /// The members of a group, except a server of that name.
    pub(crate) fn other_members(&self, group: &str) -> Vec<ServerNumber> {
        let (members, own) = (self.capacity.members(group), self.capacity.number(group));
        members.filter(|it| Some(*it) != own).collect()
    }

    /// Who chose the groups of a server.
    pub(crate) fn group_source(&self, number: ServerNumber) -> Option<GroupSource> {
        self.tables.group_sources.get(&number).copied()
    }

    /// The other servers whose own workers put them in this group.
    pub(crate) fn unapproved_members(&self, group: &str) -> Vec<ServerNumber> {
        let mut members = self.other_members(group);
        members.retain(|number| self.group_source(*number) == Some(GroupSource::Worker));
        members
    }

    /// Returns any server with enough capacity.
    pub(crate) fn server_for(&self, interned: &InternedSpec) -> Option<ServerNumber> {
        self.server_with_room(self.targets_of(interned), interned.rules.weight)
    }

    /// Returns any server with one of these IDs or groups that has room for this weight.
    pub(crate) fn server_with_room(
        &self,
        targets: &[Box<str>],
        weight: u32,
    ) -> Option<ServerNumber> {
        self.capacity.pick(&Request {
            targets,
            weight,
            algo: Algo::FewestJobs,
            last_pick: None,
            seed: 0,
        })
    }

    /// Whether an available server could run these jobs once it has room. Assumes so if they target many.
    pub(crate) fn could_run(&self, interned: &InternedSpec) -> bool {
        self.could_run_except(interned, &[])
    }

    /// Like [`Self::could_run`], for a job that does not exist yet.
    pub(crate) fn has_server_for(&self, event: &str, targets: &[Box<str>]) -> bool {
        let targets = if self.is_dedicated(event) {
            dedicated_targets(event, targets)
        } else {
            event_targets(event, targets)
        };
        self.any_of(self.capacity.targeted(&targets), Server::is_available)
    }

    pub(crate) fn could_run_except(&self, interned: &InternedSpec, excluded: &[Arc<str>]) -> bool {
        let is_suitable = |server: &Server| {
            let max_jobs = server.definition.max_jobs;
            server.is_available()
                && max_jobs.is_none_or(|max| interned.rules.weight <= max)
                && !excluded.contains(&server.definition.id)
        };
        self.any_of(self.targeted_by(interned), is_suitable)
    }

    /// Assumes that a server beyond the first few passes the test, which bounds the time.
    fn any_of(
        &self,
        servers: impl Iterator<Item = ServerNumber>,
        test: impl Fn(&Server) -> bool,
    ) -> bool {
        let mut servers = servers.enumerate();
        servers.any(|(seen, it)| seen >= SCANNED_MAX || self.get(it).is_some_and(&test))
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        for (number, owner) in self.tables.isolated_servers.iter() {
            self.capacity.isolate(*number, Some(owner));
        }
        for (number, server) in self.tables.servers.iter() {
            let events = self
                .tables
                .server_events
                .get(number)
                .map_or(&[][..], |it| it);
            self.listers
                .extend(events.iter().map(|event| (Arc::from(&**event), *number)));
            self.capacity.define(*number, &[], server, events);
            self.capacity
                .reindex(&server.definition.id, *number, Some(server));
        }
        for (number, at) in self.tables.server_expiries.iter() {
            self.server_expiries.reschedule(*number, None, *at);
        }
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let mut expiries = BTreeSet::new();
        for (number, at) in self.tables.server_expiries.iter() {
            if self.get(*number).map(|it| it.is_idle()) != Some(at.is_some()) {
                return Err(format!("{number:?} must expire if and only if it is idle"));
            }
            expiries.extend(at.map(|at| (at, *number)));
        }
        if !self.server_expiries.iter().eq(&expiries) {
            return Err("the server expiries do not match their index".into());
        }
        Ok(())
    }
}

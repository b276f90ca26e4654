//! Removes servers. One that no admin configured expires after a day offline without jobs (S77).

use crate::model::change::Change;
use crate::model::job::ServerNumber;
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::server::SERVER_EXPIRY_S;
use crate::model::time::Instant;
use crate::parts::fleet::Fleet;
use crate::schema::header::Header;

impl Fleet {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.server_expiries.next_deadline()
    }

    /// When a server will be deleted unless its worker returns (S77).
    pub(crate) fn server_expires_at(&self, server: &str) -> Option<Instant> {
        *self
            .tables
            .server_expiries
            .get(&self.capacity.number(server)?)?
    }

    /// Whether only workers have stored this server, so that it can expire.
    pub(crate) fn is_self_registered(&self, server: &str) -> bool {
        let number = self.capacity.number(server);
        number.is_some_and(|number| self.tables.server_expiries.get(&number).is_some())
    }

    /// Stops a server's expiry for good.
    pub(crate) fn pin_server(&mut self, number: ServerNumber) {
        if let Some(Some(at)) = self.tables.server_expiries.remove(&number) {
            self.server_expiries.remove(&(at, number));
        }
    }

    /// Restarts the expiry of an idle server and suspends that of any other, unless it is pinned.
    pub(super) fn reset_server_expiry(&mut self, number: ServerNumber, now: Instant) {
        let is_idle = self.get(number).is_some_and(|it| it.is_idle());
        let at = is_idle.then(|| now.plus_s(SERVER_EXPIRY_S));
        let replace = |stored: &mut Option<Instant>| core::mem::replace(stored, at);
        if let Some(before) = self.tables.server_expiries.change(&number, replace) {
            self.server_expiries.reschedule(number, before, at);
        }
    }

    pub(crate) fn expire_servers(&mut self, header: &mut Header) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            if self.server_expiries.first_due(header.now()).is_none() {
                break;
            }
            self.expire_next_server(header);
        }
    }

    /// Deletes the server that is next to expire, if there is one.
    pub(super) fn expire_next_server(&mut self, header: &mut Header) {
        if let Some((_, number)) = self.server_expiries.first().copied() {
            self.remove_server(number, header);
        }
    }

    /// Removes the rows of a server that has no jobs.
    pub(crate) fn remove_server(&mut self, number: ServerNumber, header: &mut Header) {
        self.pin_server(number);
        self.tables.server_owners.remove(&number);
        self.tables.isolated_servers.remove(&number);
        self.capacity.isolate(number, None);
        self.tables.group_sources.remove(&number);
        self.set_requeues_if_lost(number, false);
        self.set_events(number, &[], None);
        if let Some(gone) = self.tables.servers.remove(&number) {
            self.changes.push(Change::ServerWithdrawn);
            header.retire_revision(gone.revision);
            let fleet = &mut self.capacity;
            fleet.undefine(number, &gone.definition.groups);
            fleet.reindex(&gone.definition.id, number, None);
        }
    }
}

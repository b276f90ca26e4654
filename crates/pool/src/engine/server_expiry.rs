//! Deletes idle servers that no admin configured (S77).

use crate::engine::context::SWEPT_PER_ENTRY_MAX;
use crate::model::job::ServerNumber;
use crate::model::server::SERVER_EXPIRY_S;
use crate::model::time::Instant;
use crate::state::Pool;

impl Pool {
    /// When a server will be deleted unless its worker returns (S77).
    #[must_use]
    pub fn server_expires_at(&self, server: &str) -> Option<Instant> {
        *self
            .server_expiries
            .get(&self.index.fleet.number(server)?)?
    }

    /// Stops a server's expiry for good.
    pub(super) fn pin_server(&mut self, number: ServerNumber) {
        if let Some(Some(at)) = self.server_expiries.remove(&number) {
            self.index.server_expiries.remove(&(at, number));
        }
    }

    /// Restarts the expiry of an idle server and suspends that of any other, unless it is pinned.
    pub(super) fn reset_server_expiry(&mut self, number: ServerNumber) {
        let is_idle = self.servers.get(&number).is_some_and(|it| it.is_idle());
        let at = is_idle.then(|| self.now().plus_s(SERVER_EXPIRY_S));
        let replace = |stored: &mut Option<Instant>| core::mem::replace(stored, at);
        if let Some(before) = self.server_expiries.change(&number, replace) {
            let index = &mut self.index.server_expiries;
            if let Some(before) = before {
                index.remove(&(before, number));
            }
            index.extend(at.map(|at| (at, number)));
        }
    }

    pub(super) fn expire_servers(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let next = self.index.server_expiries.first();
            if next.is_none_or(|(at, _)| *at > self.now()) {
                break;
            }
            self.expire_next_server();
        }
    }

    /// Deletes the server that is next to expire, if there is one.
    pub(super) fn expire_next_server(&mut self) {
        if let Some((_, number)) = self.index.server_expiries.first().copied() {
            self.remove_server(number);
        }
    }
}

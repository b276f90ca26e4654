//! Commands about servers.

mod lifecycle;

use crate::engine::Pool;
use crate::model::job::ServerNumber;
use crate::parts::fleet::ServerChange;

impl Pool {
    /// Changes a server, and tells the head that has reserved it.
    pub(super) fn change_server(&mut self, number: ServerNumber, change: ServerChange<'_>) {
        self.fleet.apply(number, change, &self.header);
        self.waiters.server_changed(number);
    }
}

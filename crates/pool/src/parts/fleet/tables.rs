//! The stored rows of this part. Everything else in it, except reservations, is derived from them.

use crate::collections::table::Table;
use crate::model::access::GroupSource;
use crate::model::job::ServerNumber;
use crate::model::server::{EventFilters, Server};
use crate::model::time::Instant;
use crate::parts::fleet::Fleet;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct FleetTables of Fleet {}

    servers: Table<ServerNumber, Box<Server>> as Server(number, server),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Box::new(server.into_owned()));

    server_owners: Table<ServerNumber, Arc<str>> as ServerOwner(server, owner),
        write |server, owner| (*server, Arc::clone(owner)),
        read (server, owner);

    server_expiries: Table<ServerNumber, Option<Instant>> as ServerExpiry(server, at),
        write |server, at| (*server, *at),
        read (server, at);

    group_sources: Table<ServerNumber, GroupSource> as GroupSource(server, source),
        write |server, source| (*server, *source),
        read (server, source);

    server_events: Table<ServerNumber, Arc<[Box<str>]>> as ServerEvents(server, events),
        write |server, events| (*server, Arc::clone(events)),
        read (server, events);

    event_filters: Table<ServerNumber, EventFilters> as EventFilters(server, filters),
        write |server, filters| (*server, Cow::Borrowed(filters)),
        read (server, filters.into_owned());

    requeues_if_lost: Table<ServerNumber, ()> as RequeueIfLost(server),
        write |server, ()| (*server),
        read (server, ());

    dedicated_events: Table<Arc<str>, ()> as DedicatedEvent(event),
        write |event, ()| (Arc::clone(event)),
        read (event, ());

    isolated_servers: Table<ServerNumber, Arc<str>> as IsolatedServer(server, owner),
        write |server, owner| (*server, Arc::clone(owner)),
        read (server, owner);
}

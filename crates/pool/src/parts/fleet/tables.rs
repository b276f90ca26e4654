//! The stored rows of this part. Everything else in it, except reservations, is derived from them.

use crate::collections::table::Table;
use crate::model::access::GroupSource;
use crate::model::job::WorkerNumber;
use crate::model::task::WorkerTasks;
use crate::model::time::Instant;
use crate::model::worker::{EventFilters, Worker};
use crate::parts::fleet::Fleet;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct FleetTables of Fleet {}

    workers: Table<WorkerNumber, Box<Worker>> as Worker(number, worker),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Box::new(worker.into_owned()));

    worker_owners: Table<WorkerNumber, Arc<str>> as WorkerOwner(worker, owner),
        write |worker, owner| (*worker, Arc::clone(owner)),
        read (worker, owner);

    worker_expiries: Table<WorkerNumber, Option<Instant>> as WorkerExpiry(worker, at),
        write |worker, at| (*worker, *at),
        read (worker, at);

    group_sources: Table<WorkerNumber, GroupSource> as GroupSource(worker, source),
        write |worker, source| (*worker, *source),
        read (worker, source);

    worker_events: Table<WorkerNumber, Arc<[Box<str>]>> as WorkerEvents(worker, events),
        write |worker, events| (*worker, Arc::clone(events)),
        read (worker, events);

    event_filters: Table<WorkerNumber, EventFilters> as EventFilters(worker, filters),
        write |worker, filters| (*worker, Cow::Borrowed(filters)),
        read (worker, filters.into_owned());

    requeues_if_lost: Table<WorkerNumber, ()> as RequeueIfLost(worker),
        write |worker, ()| (*worker),
        read (worker, ());

    dedicated_events: Table<Arc<str>, ()> as DedicatedEvent(event),
        write |event, ()| (Arc::clone(event)),
        read (event, ());

    isolated_workers: Table<WorkerNumber, Arc<str>> as IsolatedWorker(worker, owner),
        write |worker, owner| (*worker, Arc::clone(owner)),
        read (worker, owner);

    busy_workers: Table<WorkerNumber, ()> as BusyWorker(worker),
        write |worker, ()| (*worker),
        read (worker, ());

    worker_tasks: Table<WorkerNumber, WorkerTasks> as WorkerTasks(worker, tasks),
        write |worker, tasks| (*worker, tasks.clone()),
        read (worker, tasks);

    ready_workers: Table<WorkerNumber, Instant> as ReadyWorker(worker, until),
        write |worker, until| (*worker, *until),
        read (worker, until);
}

//! The stored rows of this part. Its indexes also derive from the rows of jobs and scopes.

use crate::collections::table::Table;
use crate::model::job::{ClassNumber, JobNumber, ScopeNumber};
use crate::model::queue::{HeadGates, ManagedQueue, QueueKey, Tagged};
use crate::model::scope::Gate;
use crate::model::share::ShareClock;
use crate::parts::waiters::Waiters;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::sync::Arc;

tables! {
    struct WaitersTables of Waiters {}

    /// A waiter class segment: class, order of the first head, and gate.
    segments: Table<(ClassNumber, u64), Gate> as Stretch(class, begin, gate),
        write |(class, begin), gate| (*class, *begin, *gate),
        read ((class, begin), gate);

    /// A queue whose head is managed.
    queues: Table<QueueKey, ManagedQueue> as Queue(key, queue),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, queue.into_owned());

    /// How often a queue has gone to the back after a start, which orders the turns (S69).
    last_turn: Table<(), u64> as LastTurn(turn),
        write |(), turn| (*turn),
        read ((), turn);

    /// The gates that a managed head has waited out, and those that it keeps from later jobs (S93).
    head_gates: Table<JobNumber, HeadGates> as HeadGates(job, gates),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, gates.into_owned());

    /// The virtual finish time of a quota's head, and its place among other pools' jobs (S95).
    head_tags: Table<JobNumber, Tagged> as HeadTag(job, tagged),
        write |job, row| (*job, *row),
        read (job, tagged);

    /// The virtual time of fair queueing in a quota's pool, at one priority (S95).
    share_clocks: Table<(ScopeNumber, i8), ShareClock> as ShareClock(pool, priority, clock),
        write |(pool, priority), row| (*pool, *priority, Cow::Borrowed(row)),
        read ((pool, priority), clock.into_owned());

    /// What a tenant was charged in a pool at one priority, in microseconds of virtual time (S95).
    share_accounts: Table<(ScopeNumber, i8, Option<Arc<str>>), u64> as ShareAccount(key, balance),
        write |key, balance| (key.clone(), *balance),
        read (key, balance);
}

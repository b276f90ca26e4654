//! The stored rows of this part. Its indexes also derive from the rows of jobs and scopes.

use alloc::borrow::Cow;

use crate::collections::table::Table;
use crate::model::job::{ClassNumber, JobNumber, ScopeNumber};
use crate::model::queue::{FlowKey, FlowState, HeadGates, ManagedQueue, QueueKey, Tagged};
use crate::model::scope::Gate;
use crate::model::share::{AccountKey, ShareClock};
use crate::model::time::Instant;
use crate::parts::waiters::Waiters;
use crate::schema::tables::tables;

tables! {
    struct WaitersTables of Waiters {}

    segments: Table<(ClassNumber, u64), Gate> as ClassSegment(class, begin, gate),
        write |(class, begin), gate| (*class, *begin, *gate),
        read ((class, begin), gate);

    queues: Table<QueueKey, ManagedQueue> as Queue(key, queue),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, queue.into_owned());

    last_turn: Table<(), u64> as LastTurn(turn),
        write |(), turn| (*turn),
        read ((), turn);

    head_gates: Table<JobNumber, HeadGates> as HeadGates(job, gates),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, gates.into_owned());

    head_tags: Table<JobNumber, Tagged> as HeadTag(job, tagged),
        write |job, row| (*job, *row),
        read (job, tagged);

    share_clocks: Table<(ScopeNumber, i8), ShareClock> as ShareClock(pool, priority, clock),
        write |(pool, priority), row| (*pool, *priority, Cow::Borrowed(row)),
        read ((pool, priority), clock.into_owned());

    share_accounts: Table<AccountKey, u64> as ShareAccount(key, balance),
        write |key, balance| (key.clone(), *balance),
        read (key, balance);
    scarce_rates: Table<ScopeNumber, Instant> as ScarceRates(pool, until),
        write |pool, until| (*pool, *until),
        read (pool, until);

    head_accounts: Table<JobNumber, AccountKey> as HeadAccount(job, account),
        write |job, account| (*job, account.clone()),
        read (job, account);

    dormant_queues: Table<QueueKey, ()> as DormantQueue(key),
        write |key, ()| (key.clone()),
        read (key, ());

    dormant_until: Table<ScopeNumber, Instant> as DormantUntil(pool, until),
        write |pool, until| (*pool, *until),
        read (pool, until);

    flows: Table<FlowKey, FlowState> as Flow(key, state),
        write |key, state| (key.clone(), *state),
        read (key, state);

    followers: Table<(FlowKey, JobNumber), ()> as Follower(flow, job),
        write |(flow, job), ()| (flow.clone(), *job),
        read ((flow, job), ());
}

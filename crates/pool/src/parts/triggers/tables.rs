//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use alloc::borrow::Cow;
use alloc::sync::Arc;

use crate::collections::table::Table;
use crate::model::triggers::{NotificationState, RunTotals, ScheduleState};
use crate::parts::triggers::Triggers;
use crate::schema::tables::tables;

tables! {
    struct TriggersTables of Triggers {}

    schedules: Table<Arc<str>, ScheduleState> as Schedule(event, state),
        write |event, state| (Arc::clone(event), Cow::Borrowed(state)),
        read (event, state.into_owned());

    notifications: Table<Arc<str>, NotificationState> as Notifications(event, state),
        write |event, state| (Arc::clone(event), Cow::Borrowed(state)),
        read (event, state.into_owned());

    totals: Table<(), RunTotals> as ScheduledRuns(totals),
        write |(), totals| (*totals),
        read ((), totals);
}

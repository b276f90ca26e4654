//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::collections::prefixed::Prefixed;
use crate::collections::table::Table;
use crate::model::event_results::EventResults;
use crate::model::refund::{LeaderChange, RefundCause};
use crate::model::series::{
    Counts, Point, PointKey, Series, SeriesNumber, Step, TrackedTenant, UsageDay,
};
use crate::parts::usage::Usage;
use crate::schema::tables::tables;

tables! {
    struct UsageTables of Usage {}

    series: Table<SeriesNumber, Box<Series>> as Series(number, series),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, series.into_owned());

    series_points: Table<PointKey, Box<Point>> as SeriesPoint(key, point),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, Box::new(point.into_owned()));

    series_tenants: Table<(SeriesNumber, Step, Prefixed), TrackedTenant>
        as SeriesTenant(key, tenant),
        write |key, row| ((key.0, key.1, Arc::clone(key.2.text())), Cow::Borrowed(row)),
        read ((key.0, key.1, Prefixed::new(key.2)), tenant.into_owned());
    days: Table<u64, UsageDay> as UsageDay(number, day),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, day.into_owned());
    daily_totals: Table<(u64, Prefixed), Counts> as DailyTotal(key, counts),
        write |key, row| ((key.0, Arc::clone(key.1.text())), Cow::Borrowed(row)),
        read ((key.0, Prefixed::new(key.1)), counts.into_owned());

    refunds: Table<RefundCause, u64> as Refunds(cause, count),
        write |cause, count| (*cause, *count),
        read (cause, count);

    leader_changes: Table<u64, LeaderChange> as LeaderChange(term, change),
        write |term, change| (*term, *change),
        read (term, change);

    event_results: Table<Arc<str>, EventResults> as EventResults(event, results),
        write |event, row| (Arc::clone(event), Cow::Borrowed(row)),
        read (event, results.into_owned());
}

//! The stored rows of this part. Everything else in it is derived from them.

use crate::collections::table::Table;
use crate::model::series::{Point, PointKey, Series, SeriesNumber, Step, TrackedTenant};
use crate::parts::usage::Usage;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct UsageTables of Usage {}

    /// The part of a pool's usage history that still changes (S102).
    series: Table<SeriesNumber, Box<Series>> as Series(number, series),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, series.into_owned());

    /// A closed minute or hour of a series (S102).
    series_points: Table<PointKey, Box<Point>> as SeriesPoint(key, point),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, Box::new(point.into_owned()));

    /// A tenant of a series' open minute or hour (S104).
    series_tenants: Table<(SeriesNumber, Step, Arc<str>), TrackedTenant>
        as SeriesTenant(key, tenant),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, tenant.into_owned());
}

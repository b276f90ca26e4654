//! Finds the series of the usage history, and measures its size (S104).

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::series::{Point, PointKey, Series, SeriesNumber, Step};
use crate::model::time::Instant;
use alloc::sync::Arc;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SeriesIndex {
    pub(crate) names: SortedMap<Arc<str>, SeriesNumber>,
    /// The series with an open point, by their latest activity.
    pub(crate) open: SortedSet<(Instant, SeriesNumber)>,
    /// The series without a quota, by whether they have jobs and then by their latest activity.
    pub(crate) others: SortedSet<(bool, Instant, SeriesNumber)>,
    /// The size of the closed points, by step and by whether they are a quota's.
    bytes: [[u64; 2]; 2],
}

/// What decides the position of a series in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listing {
    minute: Instant,
    is_open: bool,
    is_quota: bool,
    has_jobs: bool,
}

impl Listing {
    pub(crate) fn of(series: &Series) -> Listing {
        Listing {
            minute: series.minute,
            is_open: series.open.iter().any(Option::is_some),
            is_quota: series.is_quota,
            has_jobs: !series.is_quota && series.levels.running + series.levels.queued > 0,
        }
    }
}

impl SeriesIndex {
    pub(crate) fn add(&mut self, number: SeriesNumber, series: &Series) {
        self.names.insert(Arc::clone(&series.name), number);
        self.list(number, Listing::of(series));
    }

    pub(crate) fn list(&mut self, number: SeriesNumber, listing: Listing) {
        self.open
            .extend(listing.is_open.then_some((listing.minute, number)));
        let other = (listing.has_jobs, listing.minute, number);
        self.others.extend((!listing.is_quota).then_some(other));
    }

    pub(crate) fn unlist(&mut self, number: SeriesNumber, listing: Listing) {
        self.open.remove(&(listing.minute, number));
        self.others
            .remove(&(listing.has_jobs, listing.minute, number));
    }

    pub(crate) fn add_point(&mut self, key: &PointKey, point: &Point) {
        self.bytes[key.step as usize][usize::from(key.is_quota)] += point.bytes();
    }

    pub(crate) fn remove_point(&mut self, key: &PointKey, point: &Point) {
        let bytes = &mut self.bytes[key.step as usize][usize::from(key.is_quota)];
        *bytes = bytes.saturating_sub(point.bytes());
    }

    /// The size of each group of points, with its step and whether it is the quotas'.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (u64, Step, bool)> {
        Step::ALL.into_iter().flat_map(|step| {
            let [others, quotas] = self.bytes[step as usize];
            [(others, step, false), (quotas, step, true)]
        })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.as_flattened().iter().sum()
    }
}

//! Reads a range of usage in bounded steps: periods from the history, and a quota's totals from the ledger (S153).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;

use super::series::{HistoryOptions, Resolution, TenantFilter, UsageHistory};
use crate::engine::ClusterState;
use crate::model::id::ScopeId;
use crate::model::ledger::{AccountKind, DAYS_KEPT_US, Gap, MONTHS_KEPT_US};
use crate::model::series::{Counts, Step, UNIT_UNNAMED};
use crate::model::time::Instant;
use crate::parts::ledger::{BookReader, ReportEnd};
use crate::query::QueryView;

/// The default number of tenants in a [`UsageHistory`].
const TENANTS_LISTED_MAX: usize = 100;
/// How many tenants have [`UsageHistory::amounts`].
const TENANTS_CHARTED_MAX: usize = 8;
/// How many accounts one step reads.
const ACCOUNTS_PER_STEP: usize = 250;

/// The month that a report covers for a tenant, if it differs from the quota's.
pub type TenantMonth<'a> = &'a mut dyn FnMut(&Arc<str>) -> Option<Range<Instant>>;

/// A read in progress. Entries may be applied between its steps.
#[derive(Debug)]
pub struct UsageScan {
    scope: Box<str>,
    resolution: Resolution,
    history: UsageHistory,
    /// The part of the range that the ledger covers.
    whole_days: Range<Instant>,
    end: ReportEnd,
    /// Whether the total is the sum of what the steps read, which keeps it equal to that of the rows.
    sums_total: bool,
    /// The books still to read, the last one from after this tenant.
    books: Vec<u32>,
    after: Arc<str>,
    /// `None` unless tenants were requested. Each has its sums in the range, and those in its own month.
    tenants: Option<BTreeMap<Arc<str>, (Counts, Counts)>>,
    tenants_max: usize,
}

fn total_of(readers: &[BookReader<'_>], kinds: &[AccountKind], range: &Range<Instant>) -> Counts {
    let mut total = Counts::default();
    for (reader, kind) in readers
        .iter()
        .flat_map(|it| kinds.iter().map(move |of| (it, of)))
    {
        reader.total(*kind, range).inspect(|it| total.merge(it));
    }
    total
}

const TOTAL: [AccountKind; 2] = [AccountKind::Other, AccountKind::AllTenants];

impl UsageScan {
    fn quota(&self) -> &str {
        let quota = ScopeId::parse(&self.scope).and_then(ScopeId::capacity_key);
        quota.unwrap_or_default()
    }

    /// Sorts the tenants after the last step. It takes no state, because its cost grows with them.
    pub fn rank(&mut self) {
        let (history, tenants) = (&mut self.history, self.tenants.take());
        let mut tenants = Vec::from_iter(tenants.into_iter().flatten());
        let unit = history.ranked_by.as_deref().unwrap_or_default();
        let months = &history.tenant_months;
        tenants.sort_by_cached_key(|(name, (in_range, own))| {
            let counts = if months.contains_key(name) {
                own
            } else {
                in_range
            };
            Reverse((counts.units_of(unit), counts.weight()))
        });
        if tenants.len() > self.tenants_max {
            tenants.truncate(self.tenants_max);
            history.incomplete.insert(Gap::Limit);
        }
        history.other = history.total.counts.clone();
        for (name, (in_range, own)) in tenants {
            history.other.subtract(&in_range);
            let counts = if months.contains_key(&name) {
                own
            } else {
                in_range
            };
            history.tenants.push((name, counts));
        }
    }
}

impl ClusterState {
    /// Begins [`ClusterState::usage_history`]. Go on with [`ClusterState::continue_usage`] until it returns false, then
    /// call [`UsageScan::rank`] and [`ClusterState::finish_usage`].
    #[must_use]
    pub fn begin_usage(
        &self,
        scope: &str,
        (range, resolution): (Range<Instant>, Resolution),
        tenants: Option<TenantFilter<'_>>,
        options: &HistoryOptions,
        now: Instant,
    ) -> Option<UsageScan> {
        let now = now.max(self.now());
        let mut scan = UsageScan {
            scope: scope.into(),
            resolution,
            history: UsageHistory::default(),
            whole_days: Range::default(),
            end: ReportEnd::new(range.end, &options.month_starts),
            sums_total: false,
            books: Vec::new(),
            after: Arc::default(),
            tenants: None,
            tenants_max: options.tenants_max.unwrap_or(TENANTS_LISTED_MAX),
        };
        scan.books = self.ledger.members(scan.quota()).collect();
        let recorded =
            self.query_view()
                .read_periods(scope, range.clone(), resolution, options, now);
        // The ledger outlives the history of a deleted quota.
        let only_ledger = || (!scan.books.is_empty()).then(|| UsageHistory::empty(&range, now));
        scan.history = recorded.or_else(only_ledger)?;
        // The ledger also knows that a quota has spent nothing, and so for the whole range.
        let is_unused = scan.history.total.counts == Counts::default()
            && self.ledger.is_kept(self.features())
            && self.definitions.quota_of_pool(scope).is_some();
        let edges = if scan.books.is_empty() && !is_unused {
            Vec::from([scan.history.since..scan.history.until])
        } else {
            self.query_view()
                .read_ledger(&mut scan, &range, &options.month_starts, now)
        };
        let Some(is_listed) = tenants else {
            scan.books.clear();
            return Some(scan);
        };
        scan.history.ranked_by = Some(
            self.query_view()
                .scarcest_unit(scope, &scan.history.total.peaks),
        );
        let mut sums = BTreeMap::<_, (Counts, Counts)>::new();
        let reader = self.usage.reader(scope, resolution.step());
        for (reader, edge) in reader
            .iter()
            .flat_map(|it| edges.iter().map(move |of| (it, of)))
        {
            let edge = edge
                .start
                .max(reader.step.start_of(scan.history.recorded_since))
                ..edge.end.min(now.plus_us(1));
            for (name, counts) in reader
                .tenants(&edge, None)
                .into_iter()
                .filter(|it| is_listed(it.0))
            {
                sums.entry(Arc::clone(name))
                    .or_default()
                    .0
                    .merge(&counts.unpacked());
            }
            if reader.lacks_tenants(&edge) {
                scan.history.incomplete.insert(Gap::LargestOnly);
            }
        }
        let gaps = self.ledger.gaps(scan.quota(), &scan.whole_days);
        scan.history.incomplete.extend(gaps.map(|(gap, _)| *gap));
        if scan.sums_total {
            let others = total_of(
                &self.query_view().book_readers(scan.quota(), scan.end),
                &[AccountKind::Other],
                &scan.whole_days,
            );
            scan.history.total.counts.replace(&others);
        }
        scan.tenants = Some(sums);
        Some(scan)
    }

    /// Reads a bounded number of tenants, and returns whether more are left.
    pub fn continue_usage(
        &self,
        scan: &mut UsageScan,
        is_listed: TenantFilter<'_>,
        month_of: TenantMonth<'_>,
    ) -> bool {
        let Some(&book) = scan.books.last() else {
            return false;
        };
        let (reader, mut read) = (self.ledger.reader(scan.quota(), book, scan.end), 0);
        let accounts = self.ledger.tenants_after(book, &scan.after);
        for (name, cells) in accounts.take(ACCOUNTS_PER_STEP) {
            (scan.after, read) = (Arc::clone(name), read + 1);
            let in_range = reader
                .as_ref()
                .and_then(|it| it.sum(cells, &scan.whole_days));
            if let Some(counts) = in_range.as_ref().filter(|_| scan.sums_total) {
                scan.history.total.counts.merge(counts);
            }
            if scan.tenants.is_none() || !is_listed(name) {
                continue;
            }
            let month = month_of(name);
            // A tenant's own month can reach outside the range of the report.
            let has_gap = month.as_ref().is_some_and(|month| {
                let mut gaps = self.ledger.gaps(scan.quota(), month);
                gaps.any(|(gap, _)| *gap == Gap::Expired)
            });
            scan.history
                .incomplete
                .extend(has_gap.then_some(Gap::Expired));
            let own = month
                .as_ref()
                .and_then(|it| reader.as_ref()?.sum_of_month(cells, it));
            if let Some(tenants) = &mut scan.tenants
                && (in_range.is_some() || own.is_some())
            {
                let sums = tenants.entry(Arc::clone(name)).or_default();
                in_range.inspect(|counts| sums.0.merge(counts));
                own.inspect(|counts| sums.1.merge(counts));
                scan.history
                    .tenant_months
                    .extend(month.map(|it| (Arc::clone(name), it)));
            }
        }
        if read < ACCOUNTS_PER_STEP {
            scan.books.pop();
            scan.after = Arc::default();
        }
        !scan.books.is_empty()
    }

    /// Adds what the largest tenants used in each period.
    #[must_use]
    pub fn finish_usage(&self, scan: UsageScan, now: Instant) -> UsageHistory {
        let (history, readers) = (
            &scan.history,
            self.query_view().book_readers(scan.quota(), scan.end),
        );
        let periods = self.usage.reader(&scan.scope, scan.resolution.step());
        let unit = history.ranked_by.as_deref().unwrap_or_default();
        let starts = history.points.iter().map(|(at, _)| *at);
        let ends = starts
            .clone()
            .skip(1)
            .chain([history.until.min(now.plus_s(86_400))]);
        let ranges = Vec::from_iter(starts.zip(ends).map(|(start, end)| {
            let day = (scan.resolution == Resolution::Day).then(|| {
                self.query_view()
                    .day_within(scan.quota(), start, &scan.whole_days, now)
            });
            (start..end, day.flatten())
        }));
        let amount = |name, (range, day): &(Range<Instant>, Option<Range<Instant>>)| -> u64 {
            if let Some(day) = day {
                let sums = readers.iter().filter_map(|it| it.tenant(name, day));
                return sums.map(|it| it.units_of(unit)).sum();
            }
            let sums = periods.iter().flat_map(|it| it.tenants(range, Some(name)));
            sums.map(|(_, it)| it.units_of(unit)).sum()
        };
        let charted = history.tenants.iter().take(TENANTS_CHARTED_MAX);
        let amounts = charted.map(|(name, _)| ranges.iter().map(|it| amount(name, it)).collect());
        UsageHistory {
            amounts: amounts.collect(),
            ..scan.history
        }
    }
}

impl<'a> QueryView<'a> {
    pub(super) fn book_readers(self, quota: &str, end: ReportEnd) -> Vec<BookReader<'a>> {
        let books = self.gates.ledger.members(quota);
        books
            .filter_map(|book| self.gates.ledger.reader(quota, book, end))
            .collect()
    }

    /// Takes the total and the days from the ledger, and returns the parts of the range that it cannot cover.
    fn read_ledger(
        self,
        scan: &mut UsageScan,
        asked: &Range<Instant>,
        month_starts: &[Instant],
        now: Instant,
    ) -> Vec<Range<Instant>> {
        let quota = Box::<str>::from(scan.quota());
        let (range, inner) = self.whole_days(&quota, asked, &scan.history, month_starts, now);
        let (readers, history) = (self.book_readers(&quota, scan.end), &mut scan.history);
        let total = total_of(&readers, &TOTAL, &inner);
        // Only the history has the time in which the pool had no quota.
        let has_unit = |counts: &Counts| counts.units.iter().any(|it| *it.0 == *UNIT_UNNAMED);
        let was_inline = has_unit(&history.total.counts) && !has_unit(&total);
        if was_inline || (inner.is_empty() && inner != range) {
            scan.books.clear();
            return Vec::from([history.since..history.until]);
        }
        let step = scan.resolution.step();
        let after_inner = step.start_of(inner.end.plus_us(-1)).plus_s(step.seconds());
        let edges = [
            range.start..step.start_of(inner.start),
            after_inner..range.end,
        ];
        let is_kept = |edge: &Range<Instant>| {
            edge.is_empty() || edge.start >= step.start_of(history.recorded_since)
        };
        let mut gaps = self.gates.ledger.gaps(&quota, &inner);
        let has_expired = gaps.any(|it| it.0 == Gap::Expired)
            || !edges.iter().all(is_kept)
            || self.gates.ledger.migration().is_some()
            || range.start < now.plus_us(-MONTHS_KEPT_US)
                && !self.began_after(&scan.scope, now.plus_us(-MONTHS_KEPT_US));
        history
            .incomplete
            .extend(has_expired.then_some(Gap::Expired));
        if !has_expired {
            history.incomplete.remove(&Gap::Expired);
        }
        let lacks_units = self.gates.ledger.may_lack_units(&quota, &inner);
        history.incomplete.extend(lacks_units.then_some(Gap::Full));
        if inner == range {
            history.total.counts.replace(&total);
            history.clip_to(&range);
            scan.sums_total = true;
        } else if range.start < history.since {
            history.total.counts.replace(&total);
            let outside = history
                .points
                .iter()
                .filter(|(at, _)| edges.iter().any(|it| it.contains(at)));
            outside.for_each(|(_, it)| history.total.counts.merge(&it.counts));
            history.since = history.since.min(inner.start);
        }
        if scan.resolution == Resolution::Day {
            for (at, figures) in &mut history.points {
                if let Some(day) = self.day_within(&quota, *at, &inner, now) {
                    figures.counts.replace(&total_of(&readers, &TOTAL, &day));
                    *at = day.start;
                }
            }
        }
        scan.whole_days = inner;
        edges.into()
    }

    pub(super) fn began_after(self, scope: &str, at: Instant) -> bool {
        let series = self.usage.series_named(scope);
        series.is_some_and(|(_, series)| series.created_at > at)
    }

    /// The range of a report, widened to whole periods except at a midnight, and the part of it for
    /// which the ledger has exact sums.
    fn whole_days(
        self,
        quota: &str,
        asked: &Range<Instant>,
        history: &UsageHistory,
        month_starts: &[Instant],
        now: Instant,
    ) -> (Range<Instant>, Range<Instant>) {
        let (zone, _) = self.gates.definitions.report_calendar(quota);
        let (day_at, days_from) = (
            |at| self.gates.definitions.day_at(zone, at),
            now.plus_us(-DAYS_KEPT_US),
        );
        let is_midnight =
            |at| month_starts.contains(&at) || (at >= days_from && day_at(at).start == at);
        let spans = Vec::from_iter(
            self.gates
                .ledger
                .segments_for(quota)
                .map(|it| (it.first, it.last)),
        );
        // Older cells may have merged across any time but the start of a month.
        let cuts = |at: Instant| {
            let is_inside =
                |(first, last): &(Instant, Instant)| *first < at && (at <= *last || at < days_from);
            !is_midnight(at) && spans.iter().any(is_inside)
        };
        let start = if is_midnight(asked.start) {
            asked.start
        } else {
            history.requested_since
        };
        let end = if is_midnight(asked.end) {
            asked.end
        } else {
            history.until
        };
        let mut inner = start..end;
        if cuts(start) {
            let months = month_starts.iter().copied().filter(|at| *at > start);
            inner.start = months.fold(day_at(start.max(days_from)).end, Instant::min);
        }
        if cuts(end) {
            let months = month_starts.iter().copied().filter(|at| *at < end);
            let day = Some(day_at(end).start).filter(|at| *at >= days_from);
            inner.end = months.chain(day).max().unwrap_or(start);
        }
        (start..end, inner)
    }

    /// The quota's day that a daily point stands for, if the range has all that was spent in it.
    fn day_within(
        self,
        quota: &str,
        point: Instant,
        range: &Range<Instant>,
        now: Instant,
    ) -> Option<Range<Instant>> {
        let (zone, _) = self.gates.definitions.report_calendar(quota);
        let day = self
            .gates
            .definitions
            .day_at(zone, Step::Hour.start_of(point).plus_s(3_600).plus_us(-1));
        let is_whole = Step::Hour.start_of(day.start) == Step::Hour.start_of(point)
            && range.start <= day.start
            && day.end.min(now) <= range.end;
        is_whole.then_some(day)
    }
}

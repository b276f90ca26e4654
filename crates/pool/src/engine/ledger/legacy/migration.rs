//! Moves the usage history of format 4 into the ledger, one quota at a time (S155).
//!
//! That history has a copy of each charge for each ancestor, so its segments count for one quota only.
//! It knows no resets, so the last step adjusts each budget's count to its window.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::engine::ledger::Bookkeeper;
use crate::engine::ledger::amounts::units_of;
use crate::engine::ledger::charges::charge_of;
use crate::model::id::ScopeId;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{
    AccountKey, AccountKind, Amounts, Entries, FIRST_SEQUENCE, Gap, Migration, MigrationStep,
    Position, Segment, column,
};
use crate::model::named_quota::pool_of;
use crate::model::series::{Counts, Step};
use crate::model::time::{Instant, SECOND_US};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::usage::legacy::TENANTS_PER_DAY_MAX;

/// How many hours, daily totals or tenants an entry visits.
const ROWS_PER_ENTRY: usize = 1_000;
/// How long a quota waits for the leader to extend its calendars into the past.
const CALENDAR_WAIT_S: u64 = 60;

fn sequence_of(hour: Instant) -> u64 {
    let hours = hour.us().cast_unsigned() / (3_600 * SECOND_US.cast_unsigned());
    hours.min(FIRST_SEQUENCE - 1)
}

/// Begins the migration on the upgrade to format 5.
pub(in crate::engine) fn begin_migration(bookkeeper: &mut Bookkeeper<'_>) {
    bookkeeper.migrate_current_hour();
    continue_migration(bookkeeper);
}

/// Migrates as much as one entry may.
pub(in crate::engine::ledger) fn continue_migration(bookkeeper: &mut Bookkeeper<'_>) {
    bookkeeper.migrate_rows();
}

/// Whether a migration is in progress, and has the calendars that its next step needs.
pub(in crate::engine::ledger) fn can_migrate(gates: Gates<'_>) -> bool {
    let (definitions, now) = (gates.definitions, gates.now());
    gates.ledger.migration().is_some_and(|migration| {
        let quota = gates.ledger.book(migration.book).map(|book| &*book.quota);
        let stored = quota.and_then(|name| definitions.quota_named(name).ok());
        now >= migration.raised_at.plus_s(CALENDAR_WAIT_S)
            || stored.is_none_or(|(_, stored)| definitions.knows_period_starts(&stored.quota, now))
    })
}

impl Bookkeeper<'_> {
    /// The current hour still changes, so it is moved at once.
    fn migrate_current_hour(&mut self) {
        let now = self.now();
        let names = self.usage.recorded_names().filter_map(|name| {
            let quota = ScopeId::parse(name)?.capacity_key()?;
            let (_, series) = self.usage.series_named(name)?;
            let has_days = self.usage.days_of(quota).next().is_some();
            let exists = self.definitions.pool_of_quota(quota).is_some();
            (exists || series.is_quota || has_days).then(|| Arc::<str>::from(quota))
        });
        for quota in Vec::from_iter(names) {
            let book = self.ledger.ensure_book(&quota, now);
            let reader = self.usage.reader(&pool_of(&quota), Step::Hour);
            let point = reader.and_then(|it| it.point(Step::Hour.start_of(now)));
            let counts = point.map_or_default(|it| it.counts.clone());
            self.add_old_segment(book, FIRST_SEQUENCE, &quota, Step::Hour.start_of(now), now);
            self.add_old_counts(
                AccountKey::of(book, AccountKind::Other),
                FIRST_SEQUENCE,
                &counts,
            );
            self.migrate_largest_tenants(book, &quota, [Step::Hour.start_of(now)], FIRST_SEQUENCE);
        }
        let pools = Vec::from_iter(self.definitions.quotas_by_pool().map(|(pool, _)| pool));
        pools.into_iter().for_each(|pool| self.post_running(pool));
        let first = self.ledger.book_from(0).map(|(book, _)| Migration {
            raised_at: now,
            book,
            step: MigrationStep::Hours,
        });
        self.ledger.set_migration(first);
    }

    /// Records the charge of each running attempt, so that a refund or settlement can correct it later.
    fn post_running(&mut self, pool: ScopeNumber) {
        for number in Vec::from_iter(self.jobs.states().running_in(pool)) {
            let (Some(job), Some(book)) = (self.gates().applicant(number), self.books().open(pool))
            else {
                continue;
            };
            let attempt = self.jobs.get(number).and_then(|job| job.current());
            let is_confirmed = attempt.is_some_and(|it| it.confirmed_at.is_some());
            let mut amounts = self.amounts_of_start(&job, book, &units_of(&job));
            amounts.common.push((column::STARTS, 1));
            if let Some(position) = self.books().post(book, job.queue.tenant.as_ref(), &amounts) {
                self.ledger
                    .store_charge(number, charge_of(&job, position, amounts));
                if is_confirmed {
                    self.remove_old_copies(&job, position.has_tenant);
                }
            }
        }
    }

    /// The history has a copy of a confirmed start for each of its quotas.
    fn remove_old_copies(&mut self, job: &Applicant, has_tenant: bool) {
        for level in job.levels() {
            let Some(book) = self.ledger.book_of(&level.stored.quota.name) else {
                continue;
            };
            let mut amounts = Amounts::default();
            amounts.common.push((column::STARTS, -1));
            for (unit, amount) in units_of(job) {
                let column = self.ledger.ensure_unit(book, unit, self.now());
                amounts.common.extend(column.map(|it| (it, -amount)));
            }
            let position = Position {
                book,
                sequence: FIRST_SEQUENCE,
                has_tenant,
            };
            self.ledger
                .correct(position, job.queue.tenant.as_ref(), &amounts);
        }
    }

    fn migrate_rows(&mut self) {
        let mut rows = 0;
        while rows < ROWS_PER_ENTRY
            && can_migrate(self.gates())
            && let Some(Migration {
                raised_at,
                book,
                step,
            }) = self.ledger.migration().cloned()
        {
            let quota = self
                .ledger
                .book(book)
                .map_or_default(|it| Arc::clone(&it.quota));
            let next = match step {
                MigrationStep::Hours => {
                    rows += 1 + self.migrate_hours(book, &quota, raised_at).unwrap_or(0);
                    Some(MigrationStep::Tenants)
                }
                MigrationStep::Tenants => match self.migrate_tenants(book, &quota) {
                    Some(moved) => {
                        rows += 1 + moved;
                        Some(MigrationStep::Tenants)
                    }
                    None => Some(MigrationStep::Budgets(Arc::default())),
                },
                MigrationStep::Budgets(after) => {
                    let tenants = self
                        .ledger
                        .tenants_after(book, &after)
                        .take(ROWS_PER_ENTRY / 4);
                    let tenants = Vec::from_iter(tenants.map(|(name, _)| Arc::clone(name)));
                    let shared = tenants.is_empty().then_some(None);
                    for tenant in tenants.iter().map(Some).chain(shared) {
                        self.migrate_budgets(book, &quota, tenant);
                    }
                    rows += 4 * tenants.len();
                    tenants.last().cloned().map(MigrationStep::Budgets)
                }
            };
            // Books that were opened after the upgrade have no history to move.
            let next_book = self.ledger.book_from(book + 1).map(|(number, _)| number);
            let next_book =
                next_book.filter(|it| self.ledger.segment_at(*it, FIRST_SEQUENCE).is_some());
            let next = next.map(|step| (book, step));
            let next = next.or(next_book.map(|book| (book, MigrationStep::Hours)));
            self.ledger
                .set_migration(next.map(|(book, step)| Migration {
                    raised_at,
                    book,
                    step,
                }));
        }
    }

    /// Makes a segment of each local day's hours, and marks what the history had lost. Returns the hours.
    fn migrate_hours(&mut self, book: u32, quota: &Arc<str>, raised_at: Instant) -> Option<usize> {
        let reader = self.usage.reader(&pool_of(quota), Step::Hour)?;
        let (since, created_at) = (reader.recorded_since(self.now()), reader.series.created_at);
        let (zone, _) = self.definitions.report_calendar(quota);
        let tenant_days = Vec::from_iter(self.usage.days_of(quota).map(|(_, day)| day.clone()));
        let mut gaps =
            Vec::from_iter((since > created_at).then_some((Gap::Expired, Instant::EPOCH..since)));
        let full = tenant_days
            .iter()
            .filter(|day| day.tenants >= TENANTS_PER_DAY_MAX);
        gaps.extend(full.map(|day| (Gap::Full, day.start..day.end)));
        let mut days: BTreeMap<Instant, (Instant, Instant, Counts)> = BTreeMap::new();
        let hours = reader.periods(since..Step::Hour.start_of(raised_at));
        let hours = Vec::from_iter(hours.filter_map(|at| Some((at, Some(reader.point(at)?)))));
        let day_starts = tenant_days.iter().map(|day| (day.start, None));
        for (at, point) in hours.iter().copied().chain(day_starts) {
            // An hour with a midnight in it belongs to the later day, as it did in the daily totals.
            let last = at.plus_s(3_600).plus_us(-1);
            let day = self.definitions.day_at(zone, last);
            let (first, latest, sum) = days.entry(day.start).or_insert((at, at, Counts::default()));
            (*first, *latest) = (at.min(*first), last.min(raised_at).max(*latest));
            let Some(point) = point else { continue };
            sum.merge(&point.counts);
        }
        let hours = Vec::from_iter(hours.into_iter().map(|(at, _)| at));
        for (first, last, counts) in days.into_values() {
            let sequence = sequence_of(first);
            self.add_old_segment(book, sequence, quota, first, last);
            self.add_old_counts(AccountKey::of(book, AccountKind::Other), sequence, &counts);
            let of_day = hours
                .iter()
                .copied()
                .filter(|at| (first..=last).contains(at));
            self.migrate_largest_tenants(book, quota, of_day, sequence);
        }
        for (gap, range) in gaps {
            self.ledger.add_gap(quota, gap, range);
        }
        Some(hours.len())
    }

    /// Moves the tenants that some hours name, where no daily totals have them: those of format 3, and
    /// those of a day that was dropped.
    fn migrate_largest_tenants(
        &mut self,
        book: u32,
        quota: &str,
        hours: impl IntoIterator<Item = Instant>,
        sequence: u64,
    ) {
        let Some(reader) = self.usage.reader(&pool_of(quota), Step::Hour) else {
            return;
        };
        let has_totals = |at: &Instant| {
            self.usage
                .days_of(quota)
                .any(|(_, it)| (it.start..it.end).contains(at))
        };
        let (mut totals, mut gap) = (BTreeMap::<_, Counts>::new(), None::<Range<Instant>>);
        for hour in hours
            .into_iter()
            .filter(|at| !has_totals(at))
            .map(|at| at..at.plus_s(3_600))
        {
            for (name, counts) in reader.tenants(&hour, None) {
                totals.entry(Arc::clone(name)).or_default().merge(&counts);
            }
            if reader.lacks_tenants(&hour) {
                gap = Some(gap.map_or(hour.start, |it| it.start)..hour.end);
            }
        }
        if let Some(gap) = gap {
            self.ledger.add_gap(quota, Gap::Full, gap);
        }
        self.move_to_tenants(book, sequence, &Vec::from_iter(totals));
    }

    /// Moves some totals of the quota's oldest day, and returns how many. `None` if it has no days left.
    fn migrate_tenants(&mut self, book: u32, quota: &str) -> Option<usize> {
        let (start, totals) = self.usage.take_daily_totals(quota, ROWS_PER_ENTRY)?;
        let segment = self.ledger.segment_at(book, sequence_of(start));
        let sequence = segment.map_or(FIRST_SEQUENCE, |it| it.0);
        self.move_to_tenants(book, sequence, &totals);
        Some(totals.len())
    }

    /// Moves sums from the rest of a segment's total into the accounts of their tenants.
    fn move_to_tenants(&mut self, book: u32, sequence: u64, totals: &[(Arc<str>, Counts)]) {
        let mut sum = Counts::default();
        for (tenant, counts) in totals {
            self.add_old_counts(
                AccountKey::tenant(book, Arc::clone(tenant)),
                sequence,
                counts,
            );
            sum.merge(counts);
        }
        if !totals.is_empty() {
            let moved = self.add_old_counts(
                AccountKey::of(book, AccountKind::AllTenants),
                sequence,
                &sum,
            );
            let removed = moved.into_iter().map(|(column, value)| (column, -value));
            let other = AccountKey::of(book, AccountKind::Other);
            self.ledger
                .add_to_account(other, (sequence, sequence), removed);
        }
    }

    fn migrate_budgets(&mut self, book: u32, quota: &str, tenant: Option<&Arc<str>>) {
        if let Some(pool) = self.definitions.pool_of_quota(quota) {
            for rate in self.definitions.rates_in(pool, tenant) {
                self.adjust_to_window(book, FIRST_SEQUENCE, &rate);
            }
        }
    }

    fn add_old_segment(
        &mut self,
        book: u32,
        sequence: u64,
        quota: &Arc<str>,
        first: Instant,
        last: Instant,
    ) {
        let (today, _) = self.definitions.new_segment(quota, last);
        let segment = Segment {
            first,
            quotas: Vec::from([Arc::clone(quota)]),
            copied_to: today
                .quotas
                .iter()
                .filter(|it| *it != quota)
                .cloned()
                .collect(),
            ..today
        };
        self.ledger.put_segment((book, sequence), segment);
    }

    /// Returns what it added.
    fn add_old_counts(&mut self, key: AccountKey, sequence: u64, counts: &Counts) -> Entries {
        let fixed = [
            (column::STARTS, counts.starts),
            (column::WAIT_US, counts.wait_us),
            (column::WAIT_MAX_US, counts.wait_max_us),
            (column::FAILURES, counts.failures),
            (column::THROTTLES, counts.throttles),
            (column::BACKOFFS, counts.backoffs),
        ];
        let now = self.now();
        let units = counts.units.iter();
        let units = units
            .filter_map(|(unit, sum)| Some((self.ledger.ensure_unit(key.book, unit, now)?, *sum)));
        let sums = fixed.into_iter().filter(|(_, sum)| *sum > 0).chain(units);
        let entries = Vec::from_iter(
            sums.map(|(column, sum)| (column, i64::try_from(sum).unwrap_or(i64::MAX))),
        );
        self.ledger
            .add_to_account(key, (sequence, sequence), entries.iter().copied());
        entries
    }
}

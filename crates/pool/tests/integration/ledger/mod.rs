//! The ledger: budgets and reports through edits, with real calendars (S148–S156).

mod adoptions;
mod audit;
mod batches;
mod budgets;
mod limits;
mod migration;
mod oracle;
mod property;
mod reports;
mod reservations;
mod resets;
mod teams;

use std::ops::Range;

use fermata_calendar::Zone;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::ledger::{Gap, QuotaCredit};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{
    Assignment, BOUNDARIES_MAX, Length, Period, Plan, Quota, QuotaRate, QuotaReset, QuotaUse,
    ZoneCalendar, calendar_name, split_calendar_name,
};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::query::{HistoryOptions, RateUsage, Resolution, UsageHistory};
use fermata_pool::time::Instant;

use crate::quotas::harness::{Cluster, Formats, LATEST, costs, job};

const DAY_S: u64 = 86_400;
/// 2026-11-01T00:00:00Z.
const NOVEMBER: Instant = Instant::from_ms(1_793_491_200_000);

/// Noon of UTC on a day of November, or of a later month.
fn noon(day: u64) -> Instant {
    NOVEMBER.plus_s((day - 1) * DAY_S + DAY_S / 2)
}

fn end_of((name, period): (&str, Period), at: Instant) -> Instant {
    thread_local! {
        static ZONES: std::cell::RefCell<std::collections::BTreeMap<String, Zone>> = Default::default();
    }
    let (zone, starts_on) = split_calendar_name(name);
    ZONES.with_borrow_mut(|zones| {
        let open = || Zone::built_in(zone).expect("a known zone");
        let zone = zones.entry(zone.into()).or_insert_with(open);
        Instant::from_us(match period {
            Period::Day => zone.boundaries_after(at.us()).day_us,
            Period::Week => zone.week_after(at.us()),
            _ => zone.day_of_month_after(at.us(), starts_on),
        })
    })
}

/// The boundaries from 40 days ago on, as a leader supplies them.
fn boundaries(period: (&str, Period), now: Instant) -> impl Iterator<Item = Instant> {
    let first = end_of(period, now.plus_us(-40 * 86_400_000_000));
    std::iter::successors(Some(first), move |at| Some(end_of(period, *at))).take(BOUNDARIES_MAX)
}

fn period_at(period: (&str, Period), at: Instant) -> Range<Instant> {
    let start = boundaries(period, at).take_while(|it| *it <= at).last();
    start.expect("no period is that long")..end_of(period, at)
}

fn budget(count: u64, period: Period, zone: &str, starts_on: u8) -> QuotaRate {
    let time_zone = calendar_name(zone, starts_on);
    QuotaRate::new("tokens", count, Length::Period { period, time_zone })
}

fn monthly(count: u64) -> QuotaRate {
    budget(count, Period::Month, "UTC", 1)
}

fn quota(name: &str, rates: &[QuotaRate], parents: &[&str]) -> Quota {
    let mut quota = Quota::new(name);
    quota.rates = rates.to_vec();
    quota.options.parents = parents.iter().map(|it| (*it).into()).collect();
    quota
}

fn recording(name: &str, parents: &[&str]) -> Quota {
    let mut quota = quota(name, &[], parents);
    quota.units = vec!["tokens".into()];
    quota
}

fn plan(name: &str, rates: &[QuotaRate]) -> Plan {
    let mut plan = Plan::default();
    (plan.name, plan.weight, plan.limits.rates) = (name.into(), 1, rates.to_vec());
    plan
}

fn quota_use(quota: &str, tenant: Option<&str>, tokens: u64, is_charge: bool) -> Command {
    let mut request = Box::new(QuotaUse::new(quota));
    (request.tenant, request.costs) = (tenant.map(Into::into), costs("tokens", tokens));
    request.is_charge = is_charge;
    Command::UseQuota(request)
}

fn charge(quota: &str, tenant: Option<&str>, tokens: u64) -> Command {
    quota_use(quota, tenant, tokens, true)
}

fn assign(quota: &str, tenant: &str, plan: Option<&str>, day: Option<u8>) -> Command {
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant) = (quota.into(), tenant.into());
    assignment.plan = plan.map(Into::into);
    Command::AssignPlan(assignment).with(day.map(Attribute::BillingDay).into_iter().collect())
}

fn reset(quota: &str, tenant: Option<&str>, rate: &QuotaRate) -> Command {
    let mut request = Box::<QuotaReset>::default();
    (request.quota, request.tenant) = (quota.into(), tenant.map(Into::into));
    request.rates = vec![rate.clone()];
    Command::ResetQuota(request)
}

fn credit(quota: &str, tenant: Option<&str>, rate: &QuotaRate, id: &str) -> Box<QuotaCredit> {
    let mut request = Box::<QuotaCredit>::default();
    (request.quota, request.tenant) = (quota.into(), tenant.map(Into::into));
    (request.rates, request.id) = (vec![rate.clone()], Some(id.into()));
    request
}

fn submit(id: &str, quota: &str, tenant: Option<&str>, tokens: u64) -> Command {
    let mut job = job(id).with([Limit::quota(quota)]).cost("tokens", tokens);
    job.1.tenant = tenant.map(Into::into);
    job.submit()
}

fn cluster_on(formats: Formats, day: u64) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.now = noon(day);
    cluster
}

fn cluster() -> Cluster {
    cluster_on(LATEST, 10)
}

impl Cluster {
    fn store(&mut self, quota: &Quota) {
        let periods = std::collections::BTreeSet::from_iter(quota.calendars(self.state.features()));
        let calendars = periods.into_iter().map(|it| self.calendar(it)).collect();
        let starts = quota.periods().map(|it| period_at(it, self.now).start);
        let starts = vec![Attribute::PeriodStarts(starts.collect())];
        let outcome = self.apply(Command::put_quota(quota.clone(), None, calendars, starts));
        assert!(matches!(outcome, Outcome::Stored { .. }), "{outcome:?}");
    }

    fn calendar(&self, period: (&str, Period)) -> ZoneCalendar {
        ZoneCalendar::new(period.0, period.1, boundaries(period, self.now).collect())
    }

    fn succeed(&mut self, command: Command) {
        assert_eq!(self.apply(command), Outcome::Done);
    }

    /// Moves on by at most 60 days, and does what a leader does: extend calendars, and finish maintenance.
    fn advance_to(&mut self, at: Instant) {
        self.now = at;
        self.apply_all(Vec::new());
        let stored = self.state.calendars().filter(|it| it.after(at).len() < 64);
        let mut needed = self.state.missing_calendars();
        needed.extend(stored.map(|it| (it.time_zone.clone(), it.period)));
        for (zone, period) in needed {
            self.succeed(Command::SetCalendar(self.calendar((&zone, period))));
        }
        while self.state.has_maintenance() {
            self.apply_all(Vec::new());
        }
    }

    fn budgets(&self, quota: &str, tenant: Option<&str>) -> Vec<RateUsage> {
        let usage = self.state.quota_usage(quota, tenant, self.now);
        usage.expect("a quota").rates
    }

    fn spent(&self, quota: &str, tenant: Option<&str>) -> u64 {
        self.budgets(quota, tenant)[0].used
    }

    fn admits(&mut self, quota: &str, tenant: Option<&str>, tokens: u64) -> bool {
        self.apply(quota_use(quota, tenant, tokens, false)) == Outcome::Done
    }

    /// Confirms a job's attempt, if it needs that, and completes it with an actual cost.
    fn settle(&mut self, id: &str, tokens: u64) {
        let report = fermata_pool::quota::Report {
            costs: costs("tokens", tokens),
            throttle: None,
        };
        self.finish(id, report);
        assert_eq!(
            self.state.job_status(id),
            Some(JobStatus::Complete { code: 0 })
        );
    }

    /// A report by tenant, whose bounds are those of a billing month or day.
    fn report(&self, quota: &str, range: Range<Instant>) -> UsageHistory {
        let options = HistoryOptions {
            month_starts: vec![range.start, range.end],
            tenants_max: Some(usize::MAX),
            ..HistoryOptions::default()
        };
        self.report_with(quota, range, &options)
    }

    fn report_with(
        &self,
        quota: &str,
        range: Range<Instant>,
        options: &HistoryOptions,
    ) -> UsageHistory {
        let (scope, range) = (format!("cap:{quota}"), (range, Resolution::Day));
        let history = self
            .state
            .usage_history(&scope, range, Some(&|_| true), options, self.now);
        history.expect("a history")
    }
}

fn tokens(history: &UsageHistory) -> u64 {
    history.total.counts.units_of("tokens")
}

fn gaps(history: &UsageHistory) -> Vec<Gap> {
    history.incomplete.iter().copied().collect()
}

fn november() -> Range<Instant> {
    NOVEMBER..NOVEMBER.plus_s(30 * DAY_S)
}

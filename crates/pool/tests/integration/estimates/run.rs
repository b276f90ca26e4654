//! Runs a pool through scheduled arrivals and completions.

use crate::quotas::harness::{BEGIN, Cluster, Job, LATEST, bucket, job};
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, ZoneCalendar};
use fermata_pool::outlook::{Drain, Flow};
use fermata_pool::quota::Report;
use fermata_pool::time::{Boundaries, Instant};
use std::collections::BTreeMap;

pub(super) const STYLES: [Style; 3] = [Style::Fixed, Style::Sliding, Style::TokenBucket];

pub(super) struct Run {
    pub(super) cluster: Cluster,
    /// The pool of the event `e`.
    pub(super) pool: &'static str,
    /// What a cost names.
    unit: &'static str,
    /// How long jobs run, if they end at all.
    pub(super) job_s: Option<u64>,
    pub(super) started: BTreeMap<String, Instant>,
    submissions: BTreeMap<Instant, Vec<Command>>,
    ends: BTreeMap<Instant, Vec<String>>,
}

impl Run {
    pub(super) fn with_limits(limits: Vec<Limit>) -> Run {
        let mut cluster = Cluster::new(LATEST);
        cluster.define("e", limits);
        Run {
            cluster,
            pool: "event:e",
            unit: "rate:k",
            job_s: None,
            started: BTreeMap::new(),
            submissions: BTreeMap::new(),
            ends: BTreeMap::new(),
        }
    }

    pub(super) fn with_bucket(count: u64, per_seconds: u64, style: Style) -> Run {
        Run::with_limits(vec![bucket("k", count, per_seconds, style)])
    }

    pub(super) fn with_quota(count: u64, per_seconds: u64, style: Style) -> Run {
        let mut quota = Quota::new("q");
        let length = Length::Seconds {
            per_seconds,
            style,
            burst: None,
        };
        quota.rates.push(QuotaRate::new("tokens", count, length));
        Run::governed_by(quota, Vec::new())
    }

    pub(super) fn governed_by(quota: Quota, calendars: Vec<ZoneCalendar>) -> Run {
        let mut run = Run::with_limits(Vec::new());
        run.cluster.apply(Command::PutQuota {
            quota: Box::new(quota),
            if_revision: None,
            calendars,
        });
        run.cluster.define("e", vec![Limit::quota("q")]);
        (run.pool, run.unit) = ("cap:q", "tokens");
        run
    }

    pub(super) fn job(&self, id: &str, cost: u64) -> Job {
        match cost {
            1 => job(id).of("e"),
            _ => job(id).of("e").cost(self.unit, cost),
        }
    }

    /// Schedules a submission, in milliseconds from the beginning.
    pub(super) fn at_ms(&mut self, ms: u64, job: Job) {
        let at = BEGIN.plus_us(ms as i64 * 1_000);
        self.submissions.entry(at).or_default().push(job.submit());
    }

    /// Submits `j0`, `j1` and so on at the beginning.
    pub(super) fn burst(&mut self, jobs: u64, cost: impl Fn(u64) -> u64) {
        for number in 0..jobs {
            self.at_ms(0, self.job(&format!("j{number}"), cost(number)));
        }
    }

    fn step(&mut self, until: Instant) {
        let next = [
            self.cluster.state.next_deadline(),
            self.submissions.keys().next().copied(),
            self.ends.keys().next().copied(),
        ];
        let now = next.into_iter().flatten().fold(until, Instant::min);
        let now = now.max(self.cluster.now);
        self.cluster.now = now;
        self.cluster
            .apply_all(self.submissions.remove(&now).unwrap_or_default());
        for id in self.ends.remove(&now).unwrap_or_default() {
            self.cluster.finish(&id, Report::default());
        }
        for id in std::mem::take(&mut self.cluster.starts) {
            if let Some(job_s) = self.job_s {
                let ends = self.ends.entry(now.plus_s(job_s)).or_default();
                ends.push(id.clone());
            }
            self.started.insert(id, now);
        }
    }

    pub(super) fn until_s(&mut self, seconds: u64) {
        let until = BEGIN.plus_s(seconds);
        self.step(until);
        while self.cluster.now < until {
            self.step(until);
        }
    }

    /// Returns when no job waits.
    pub(super) fn until_drained(&mut self) -> Instant {
        let until = BEGIN.plus_s(100 * 86_400);
        let waiting = |it: &Run| Some(it.cluster.state.pool(it.pool, it.cluster.now)?.waiting);
        while waiting(self) > Some(0) {
            assert!(self.cluster.now < until, "the pool does not drain");
            self.step(until);
        }
        self.cluster.now
    }

    pub(super) fn flow(&self) -> Flow {
        let Cluster { state, now, .. } = &self.cluster;
        state
            .flow(self.pool, *now, &Boundaries::utc)
            .expect("a flow")
    }

    pub(super) fn earliest(&self, id: &str) -> Instant {
        let Cluster { state, now, .. } = &self.cluster;
        let why = state.why(id, *now, &Boundaries::utc).expect("a known job");
        why.earliest.expect("an earliest start")
    }

    pub(super) fn estimate(&self, id: &str) -> Instant {
        let Cluster { state, now, .. } = &self.cluster;
        let outlook = state.job_outlook(id, *now, &Boundaries::utc);
        outlook.and_then(|it| it.starts_at).expect("an estimate")
    }

    /// Drains the pool, and checks the estimates that it gave for itself and for these jobs.
    pub(super) fn assert_drains_as_estimated(&mut self, jobs: &[&str], case: &str) {
        let (asked, flow) = (self.cluster.now, self.flow());
        let Some(Drain::At(drains)) = flow.drain else {
            panic!("{case}: {flow:?}");
        };
        let estimates = Vec::from_iter(jobs.iter().map(|id| (*id, self.estimate(id))));
        let drained = self.until_drained();
        let jobs = estimates
            .iter()
            .map(|(id, at)| (*id, *at, self.started[*id]));
        for (name, estimate, actual) in jobs.chain([(self.pool, drains, drained)]) {
            let ratio = estimate.since_us(asked) as f64 / actual.since_us(asked) as f64;
            println!("{case}, {name}: {ratio:.3} of the actual time");
            assert!((0.8..=1.2).contains(&ratio), "{case}, {name}: {ratio}");
        }
    }
}

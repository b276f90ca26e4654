//! Compares the history of random runs with a tally that callers could keep, across takeovers,
//! edits and restores.

use super::*;
use fermata_pool::job::State;
use fermata_pool::outcome::JobStatus;
use fermata_pool::quota::Throttle;
use fermata_pool::series::Counts;
use std::collections::BTreeMap;

const TENANTS: [&str; 3] = ["a", "b", "other"];

/// Starts, tokens, failures and backoffs.
type Sums = [u64; 4];

fn sums(counts: &Counts) -> Sums {
    [
        counts.starts,
        counts.units_of("tokens"),
        counts.failures,
        counts.backoffs,
    ]
}

struct Work {
    id: String,
    tenant: &'static str,
    tokens: u64,
    /// The minute in which the current attempt was confirmed.
    confirmed: u64,
}

struct Run {
    cluster: Cluster,
    random: u64,
    jobs: Vec<Work>,
    waiting_takes: Vec<Work>,
    sums: BTreeMap<(u64, Option<&'static str>), Sums>,
    /// The most running jobs, queued jobs and used tokens of each minute.
    peaks: BTreeMap<u64, [u64; 3]>,
}

impl Run {
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % bound
    }

    fn minute(&self) -> u64 {
        self.cluster.now.since_us(BEGIN).cast_unsigned() / 60_000_000
    }

    fn sums(&mut self, minute: u64, tenant: Option<&'static str>) -> &mut Sums {
        self.sums.entry((minute, tenant)).or_default()
    }

    fn count_start(&mut self, tenant: Option<&'static str>, tokens: u64) {
        let sums = self.sums(self.minute(), tenant);
        sums[0] += 1;
        sums[1] += tokens;
    }

    /// Looks at the levels and the waiting takes, as a caller does after each response.
    fn observe(&mut self) {
        let (state, minute) = (&self.cluster.state, self.minute());
        let usage = state
            .quota_usage("q", None, self.cluster.now)
            .expect("a quota");
        let tokens = usage
            .rates
            .iter()
            .find(|it| it.limit == 1_000)
            .expect("a rate");
        let peaks = self.peaks.entry(minute).or_default();
        for (peak, level) in peaks
            .iter_mut()
            .zip([usage.running, usage.queued, tokens.used])
        {
            *peak = level.max(*peak);
        }
        for take in std::mem::take(&mut self.waiting_takes) {
            if self.cluster.state.takes_granted(&take.id, &[]).is_some() {
                self.count_start(Some(take.tenant), take.tokens);
                continue;
            }
            match &self.cluster.state.job(&take.id).expect("a take").job.state {
                State::Ended(end) if end.result.is_ok() => {
                    self.count_start(Some(take.tenant), take.tokens);
                }
                State::Ended(_) => {}
                _ => self.waiting_takes.push(take),
            }
        }
    }

    /// Lets time pass without an entry.
    fn wait(&mut self, seconds_max: u64) {
        let end = self.cluster.now.plus_s(self.below(seconds_max));
        while minute(self.minute() + 1) <= end {
            self.cluster.now = minute(self.minute() + 1);
            self.observe();
        }
        self.cluster.now = end;
    }

    fn step(&mut self, number: u64) {
        let work = Work {
            id: format!("w{number}"),
            tenant: TENANTS[self.below(3) as usize],
            tokens: self.below(120),
            confirmed: 0,
        };
        match self.below(100) {
            0..15 => {
                self.cluster
                    .apply(submit(&work.id, work.tenant, work.tokens));
                self.jobs.push(work);
            }
            15..55 => self.advance_job(),
            55..62 => {
                if self
                    .cluster
                    .apply(Command::UseQuota(quota_use(None, work.tokens, false)))
                    == Outcome::Done
                {
                    self.count_start(None, work.tokens);
                }
            }
            kind @ 62..72 => {
                let mut request = quota_use(Some(work.tenant), work.tokens, kind < 66);
                request.id = Some(work.id.as_str().into());
                request.timeout_s = if request.is_charge { 0 } else { 300 };
                // The second is a retry.
                self.cluster.apply_all(vec![Command::UseQuota(request); 2]);
                self.waiting_takes.push(work);
            }
            72..76 => {
                self.cluster.apply(Command::Takeover);
            }
            76..79 => self.cluster.state = restored(&mut self.cluster.state),
            79..81 => {
                let mut rates = [
                    rate("tokens", 1_000, 600, Style::Fixed),
                    rate("requests", 5 + self.below(9), 60, Style::Sliding),
                ];
                rates.rotate_left(self.below(2) as usize);
                self.cluster.apply(put_quota(Some(3), &rates));
            }
            81..83 => self.wait(3_600),
            _ => self.wait(90),
        }
        self.observe();
    }

    /// The waiting jobs go first, so that none starts.
    fn cancel_unconfirmed(&mut self) {
        let state = |id: &str| &self.cluster.state.job(id).expect("a job").job.state;
        let mut ids = Vec::from_iter(self.jobs.iter().map(|it| it.id.as_str()));
        ids.retain(|id| !matches!(state(id), State::Active(_)));
        ids.sort_by_key(|id| *state(id) != State::Queued);
        let cancels = Vec::from_iter(ids.into_iter().map(|id| Command::Cancel { job: id.into() }));
        self.cluster.apply_all(cancels);
        self.observe();
    }

    /// Confirms, cancels or completes one of the jobs that have started.
    fn advance_job(&mut self) {
        let state = |id: &str| &self.cluster.state.job(id).expect("a job").job.state;
        let states = self.jobs.iter().map(|it| state(&it.id)).enumerate();
        let started = states.filter(|(_, it)| **it != State::Queued);
        let started = Vec::from_iter(started.map(|(at, it)| (at, matches!(it, State::Active(_)))));
        if started.is_empty() {
            return;
        }
        let (position, is_active) = started[self.below(started.len() as u64) as usize];
        let (mut work, now) = (self.jobs.swap_remove(position), self.minute());
        let tenant = Some(work.tenant);
        if !is_active && self.below(8) == 0 {
            self.cluster.apply(Command::Cancel {
                job: work.id.into(),
            });
            return;
        }
        if !is_active {
            confirm(&mut self.cluster, &work.id);
            self.count_start(tenant, work.tokens);
            work.confirmed = now;
            return self.jobs.push(work);
        }
        let mut report = Vec::new();
        if self.below(2) == 0 {
            let tokens = self.below(200);
            report = actual(tokens);
            let sums = self.sums(work.confirmed, tenant);
            sums[1] = sums[1] + tokens - work.tokens;
        }
        if self.below(8) == 0 {
            report.push(Attribute::Throttle(Throttle {
                retry_after_s: 20,
                window: None,
            }));
            self.sums(now, tenant)[3] += 1;
        }
        let code = i32::from(self.below(4) == 0);
        let Outcome::Job(outcome) = complete(&mut self.cluster, &work.id, code, report) else {
            panic!("{} was not completed", work.id);
        };
        match outcome.status {
            JobStatus::Complete { code } => self.sums(now, tenant)[2] += u64::from(code != 0),
            _ => self.jobs.push(work),
        }
    }

    fn total(&self, is_included: impl Fn(u64, Option<&str>) -> bool) -> Sums {
        let rows = self
            .sums
            .iter()
            .filter(|((at, tenant), _)| is_included(*at, *tenant));
        rows.fold([0; 4], |all, (_, it)| {
            std::array::from_fn(|n| all[n] + it[n])
        })
    }

    fn compare(&self, resolution: Resolution) {
        let (history, length) = (
            of_quota(&self.cluster, resolution),
            resolution.seconds() / 60,
        );
        assert_eq!(history.points.len() as u64, self.minute() / length + 1);
        for (period, (at, figures)) in (0..).zip(&history.points) {
            assert_eq!(*at, minute(period * length));
            assert_eq!(
                sums(&figures.counts),
                self.total(|it, _| it / length == period),
                "{at}"
            );
            let levels = self.peaks.range(period * length..(period + 1) * length);
            let expected = levels.fold([0; 3], |all: [u64; 3], (_, it)| {
                std::array::from_fn(|n| all[n].max(it[n]))
            });
            let peaks = &figures.peaks;
            let tokens = peaks
                .rates
                .iter()
                .find(|it| *it.unit == *"tokens")
                .expect("a rate");
            assert_eq!([peaks.running, peaks.queued, tokens.used], expected, "{at}");
        }
        assert_eq!(history.tenants.len(), TENANTS.len());
        for (name, counts) in &history.tenants {
            assert_eq!(
                sums(counts),
                self.total(|_, it| it == Some(&**name)),
                "{name}"
            );
        }
        assert_eq!(sums(&history.other), self.total(|_, it| it.is_none()));
    }
}

#[test]
fn history_equals_an_independent_tally() {
    for seed in 0..12 {
        // Shown if the test fails.
        println!("seed {seed}");
        let mut run = Run {
            cluster: cluster(Some(3)),
            random: seed,
            jobs: Vec::new(),
            waiting_takes: Vec::new(),
            sums: BTreeMap::new(),
            peaks: BTreeMap::new(),
        };
        (0..500).for_each(|number| run.step(number));
        // The ledger has a start before its confirmation, and the history only from then on.
        run.cancel_unconfirmed();
        for resolution in [Resolution::Minute, Resolution::Hour, Resolution::Day] {
            run.compare(resolution);
        }
        let [starts, _, failures, _] = run.total(|_, _| true);
        let totals = run.cluster.state.usage_totals("cap:q").expect("totals");
        assert_eq!((totals.starts, totals.failures), (starts, failures));
        assert!(starts > 0);
    }
}

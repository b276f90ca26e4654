//! Applies the same jobs to a pool that records usage and to one that does not.

use crate::driver::{BATCH, Driver, completed, job_id, quartiles, started};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::quota::Cost;
use std::time::Duration;

const EVENT: &str = "event";
const QUOTA: &str = "quota";
const TENANTS: usize = 100;
const QUEUE: u64 = 10_000_000;
const FINISHED_MAX: u32 = 10_000;
/// Short rounds in turn cancel most changes in the machine's speed.
const ROUND_JOBS: usize = 1_000;
const ROUNDS: usize = 201;

#[derive(Clone, Copy)]
struct Workload {
    /// A named quota with tenants and costs, instead of an event's own limits.
    has_quota: bool,
    /// Whether jobs start, are confirmed and complete, instead of queueing.
    runs: bool,
}

fn tokens(amount: u64) -> Attribute {
    let window = "tokens".into();
    Attribute::Costs(vec![Cost { window, amount }])
}

impl Workload {
    fn driver(self, records: bool) -> Driver {
        let mut state = ClusterState::new();
        if !records {
            state.skip_usage_history();
        }
        let mut driver = Driver::new(state, FINISHED_MAX);
        let slots = if self.runs { BATCH as u64 } else { 1 };
        if !self.has_quota {
            let job = LimitKind::Job(JobLimit {
                amount: slots,
                ..JobLimit::default()
            });
            let kinds = [job, LimitKind::Queue(QueueLimit { amount: QUEUE })];
            let enabled = true;
            driver.define(EVENT, kinds.map(|kind| Limit { enabled, kind }).into());
            return driver;
        }
        let length = Length::Seconds {
            per_seconds: 60,
            style: Style::Sliding,
            burst: None,
        };
        let mut quota = Box::new(Quota::new(QUOTA));
        (quota.max, quota.queue) = (Some(slots), QUEUE);
        quota.rates = vec![QuotaRate::new("tokens", 1_000_000_000, length)];
        driver.apply(vec![Command::PutQuota {
            quota,
            if_revision: None,
            calendars: Vec::new(),
        }]);
        driver.define(EVENT, vec![Limit::quota(QUOTA)]);
        driver
    }

    fn submit(self, number: usize) -> Command {
        let request = Command::Submit(Box::new(JobRequest {
            id: job_id(number),
            event: Some(EVENT.into()),
            ..JobRequest::default()
        }));
        let tenant = Attribute::Tenant(format!("tenant-{}", number % TENANTS).into());
        match self.has_quota {
            true => request.with(vec![tokens(100), tenant]),
            false => request,
        }
    }

    /// Returns the microseconds per job.
    fn run(self, driver: &mut Driver, round: usize) -> f64 {
        let mut elapsed = Duration::ZERO;
        for first in (round * ROUND_JOBS..(round + 1) * ROUND_JOBS).step_by(BATCH) {
            let numbers = || first..first + BATCH;
            elapsed += driver.apply(numbers().map(|it| self.submit(it)).collect());
            if self.runs {
                let report = || Vec::from_iter(self.has_quota.then(|| tokens(70)));
                let complete = |number| completed(number, 0).with(report());
                elapsed += driver.apply(numbers().map(started).collect());
                elapsed += driver.apply(numbers().map(complete).collect());
            }
        }
        elapsed.as_secs_f64() * 1e6 / ROUND_JOBS as f64
    }
}

pub(crate) fn compare() {
    println!(
        "{:<34} {:>9} {:>9}  throughput with / without",
        "us per job, recording usage:", "without", "with"
    );
    for (name, has_quota, runs) in [
        ("event, launches that queue", false, false),
        ("event, launch to completion", false, true),
        ("quota, launches that queue", true, false),
        ("quota, launch to completion", true, true),
    ] {
        let workload = Workload { has_quota, runs };
        let mut drivers = [false, true].map(|records| workload.driver(records));
        let rounds = Vec::from_iter((0..ROUNDS).map(|round| {
            let mut times = [0.0; 2];
            for side in [round % 2, 1 - round % 2] {
                times[side] = workload.run(&mut drivers[side], round);
            }
            times
        }));
        let pool = if has_quota {
            "cap:quota"
        } else {
            "event:event"
        };
        let recorded = drivers
            .each_ref()
            .map(|it| it.state.usage_totals(pool).is_some());
        assert_eq!(
            recorded,
            [false, true],
            "only the second pool has a history"
        );
        let [without, with] = [0, 1].map(|side| quartiles(rounds.iter().map(|it| it[side]))[1]);
        let [low, ratio, high] = quartiles(rounds.iter().map(|[without, with]| without / with));
        println!(
            "{name:<34} {without:>9.2} {with:>9.2}  {ratio:.3} (quartiles {low:.3} to {high:.3})"
        );
    }
}

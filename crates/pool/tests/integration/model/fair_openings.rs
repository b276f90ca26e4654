//! Scripted beginnings for [`super::fair_scenarios`], which lead to states that random steps seldom
//! reach. The random steps continue from there.

use super::contention::enabled;
use super::scenarios::{Advance, Leader, Operation, Step, with_worker};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, WorkerDefinition};
use fermata_pool::limits::{JobLimit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::quota::Take;

/// The commands of each entry, and the microseconds before it.
type Script = Vec<(i64, Vec<Command>)>;

const SLOW_US: i64 = 10_000_000;

/// A job of its own tenant in a pool with two slots. Only `big` has a priority.
fn submit(id: &str, buckets: &[RateLimit], worker: Option<&str>) -> Command {
    let pool = LimitKind::Job(JobLimit {
        amount: 2,
        cap_key: Some("k3".into()),
        ..JobLimit::default()
    });
    let kinds = [pool, LimitKind::Queue(QueueLimit { amount: 9 })];
    let kinds = buckets.iter().cloned().map(LimitKind::Rate).chain(kinds);
    let request = Command::Submit(Box::new(JobRequest {
        id: id.into(),
        limits: kinds.map(enabled).collect(),
        priority: Some((id == "big").into()),
        executor: worker.is_none().then_some(Executor::Caller),
        targets: worker.map(|it| vec![it.into()]),
        ..JobRequest::default()
    }));
    request.with(vec![Attribute::Tenant(id.into())])
}

fn cancel(job: &str) -> Command {
    Command::Cancel { job: job.into() }
}

fn drain(limit: &RateLimit) -> Command {
    let (cost, limit) = (limit.count, limit.clone());
    Command::Take(Box::new(Take { limit, cost }))
}

/// A bucket that opens later than those of the scenario.
fn slow(bucket: &RateLimit) -> RateLimit {
    RateLimit {
        key: "slow".into(),
        per_seconds: SLOW_US as u64 / 1_000_000,
        style: Some(Style::Sliding),
        ..bucket.clone()
    }
}

/// A job comes to keep a slot and the bucket, and another arrives that may pass it (S92, S93).
fn keep_bucket(bucket: &RateLimit) -> Script {
    let (slow, both) = (slow(bucket), [bucket.clone(), slow(bucket)]);
    vec![
        (0, vec![submit("big", &both, None), drain(&slow)]),
        (0, vec![cancel("x"), cancel("y")]),
        (SLOW_US - 1, vec![drain(bucket)]),
        (1, vec![drain(&slow)]),
        (7_000_000, vec![submit("small", &both[..1], None)]),
    ]
}

/// A job comes to keep a worker, while it waits for a slot and then for a rate (S93, S94).
fn keep_worker(bucket: &RateLimit) -> Script {
    let slow = [slow(bucket)];
    let mut occupied = with_worker(Command::PutWorker {
        worker: WorkerDefinition {
            id: "s2".into(),
            groups: Vec::new(),
            max_jobs: Some(1),
            enabled: true,
        },
        if_revision: None,
    });
    occupied.push(Command::Submit(Box::new(JobRequest {
        id: "other".into(),
        targets: Some(vec!["s2".into()]),
        ..JobRequest::default()
    })));
    vec![
        (0, occupied),
        (0, vec![submit("big", &slow, Some("s2"))]),
        (0, vec![drain(&slow[0]), cancel("x")]),
        (SLOW_US, vec![drain(&slow[0]), submit("z", &[], None)]),
        (0, vec![cancel("other"), cancel("y")]),
    ]
}

/// A bucket backs off while a job that uses it in `skip` mode waits for a slot (S96).
fn back_off_queued(bucket: &RateLimit) -> Script {
    let skips = RateLimit {
        mode: Some(Mode::Skip),
        ..bucket.clone()
    };
    let scope = format!("rate:{}", bucket.key).into();
    vec![
        (0, vec![submit("big", &[skips], None)]),
        (0, vec![Command::BackOff { scope, for_s: 2 }, cancel("x")]),
    ]
}

pub(crate) fn step_after(us: i64, operations: Vec<Operation>) -> Step {
    Step {
        advance: Advance::Us(us),
        leader: Leader::Same,
        operations,
    }
}

/// The n-th opening, on one of the scenario's buckets. Each begins with both slots in use.
pub(crate) fn opening(nth: usize, bucket: &RateLimit) -> Vec<Step> {
    let scripts = [keep_bucket, keep_worker, keep_bucket, back_off_queued];
    // The offset keeps the steps away from the boundaries of fixed windows.
    let first = (
        300_000,
        vec![submit("x", &[], None), submit("y", &[], None)],
    );
    let script = std::iter::once(first).chain(scripts[nth % scripts.len()](bucket));
    let step = |(us, commands): (i64, Vec<Command>)| {
        step_after(us, commands.into_iter().map(Operation::Plain).collect())
    };
    script.map(step).collect()
}

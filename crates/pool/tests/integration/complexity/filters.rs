//! Checks by counting steps that a filtered page does not cost more among more jobs (S99).

use crate::failed_jobs::exit;
use crate::quotas::harness::{Cluster, LATEST, job};
use fermata_pool::command::Command;
use fermata_pool::outcome::Reason;
use fermata_pool::query::{JobResult, JobSelector};
use fermata_pool::steps;
use fermata_pool::time::Instant;

const RATIO_MAX: f64 = 3.0;
/// How many jobs of each rare kind there are, however many others.
const RARE: usize = 5;

/// Alternates between two events, each with its own tenant. All jobs of `good` succeed and all of
/// `bad` fail, except the rare ones.
fn cluster(jobs: usize) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.add_worker(10);
    cluster.define("good", Vec::new());
    cluster.define("bad", Vec::new());
    for number in 0..jobs {
        let id = format!("j{number}");
        let event = ["good", "bad"][number % 2];
        let (tenant, end) = match number % (jobs / RARE) {
            100 => (event, exit(&id, 1)),
            200 => ("bad", exit(&id, 0)),
            300 => ("rare", exit(&id, 0)),
            400 => (
                event,
                vec![Command::Cancel {
                    job: id.as_str().into(),
                }],
            ),
            _ => (event, exit(&id, i32::from(event == "bad"))),
        };
        let request = job(&id).of(event).tenant(tenant).on_worker().submit();
        cluster.now = cluster.now.plus_us(1_000);
        cluster.apply_all([vec![request], end].concat());
    }
    cluster
}

/// Sets filters, given the time of the last job.
type Choice = fn(&mut JobSelector, Instant);

const CHOICES: [(&str, Choice); 8] = [
    ("common failures", |it, _| {
        it.result = Some(JobResult::Failed);
    }),
    ("rare failures of an event", |it, _| {
        (it.result, it.event) = (Some(JobResult::Failed), Some("good".into()));
    }),
    ("a rare reason in a pool", |it, _| {
        (it.reason, it.pool) = (Some(Reason::Cancelled), Some("event:good".into()));
    }),
    ("a rare tenant", |it, _| it.tenant = Some("rare".into())),
    ("a common tenant that is rare in a common event", |it, _| {
        (it.tenant, it.event) = (Some("bad".into()), Some("good".into()));
    }),
    ("the latest failures", |it, now| {
        (it.result, it.since) = (Some(JobResult::Failed), Some(now.plus_us(-300_000)));
    }),
    ("a range of time", |it, now| {
        (it.since, it.until) = (Some(now.plus_us(-1_500_000)), Some(now.plus_us(-1_000_000)));
    }),
    ("the earliest jobs", |it, _| {
        it.until = Some(crate::quotas::harness::BEGIN.plus_us(300_000));
    }),
];

fn steps_per_page(cluster: &Cluster, choose: Choice) -> f64 {
    let mut selector = JobSelector::default();
    choose(&mut selector, cluster.now);
    let before = steps::taken();
    let pages = [
        cluster.state.select_jobs(&selector, None, 100, usize::MAX),
        cluster
            .state
            .select_jobs_before(&selector, None, 100, usize::MAX),
    ];
    assert!(
        pages.iter().all(|page| page.jobs.len() >= RARE),
        "{selector:?}"
    );
    (steps::taken() - before) as f64
}

#[test]
fn page_cost_is_independent_of_retained_jobs() {
    let name = "complexity::filters::page_cost_is_independent_of_retained_jobs";
    super::in_own_process(name, || {
        let clusters = [2_500, 50_000].map(cluster);
        for (name, choose) in CHOICES {
            let [few, many] = [0, 1].map(|at| steps_per_page(&clusters[at], choose));
            println!("{name}: {few:.0} steps, {many:.0}, {:.2} times", many / few);
            assert!(few > 0.0 && many / few <= RATIO_MAX, "{name}");
        }
    });
}

//! Kills and restarts lose no acknowledged job, repeat no job and grant no fresh quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fermata_api::jobs::Launch;
use fermata_e2e::{
    Cluster, DEADLINE, RatedPool, Recorder, Worker, WorkerOptions, long_window_s, seed, sleep_job,
    wait_for,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

const KILLS: usize = 9;
/// Concurrent submission tasks.
const SUBMITTERS: u64 = 3;
const LIMITS: RatedPool = RatedPool {
    amount: 6,
    starts_per_window: 40,
    window_s: 2,
};

/// A job that sleeps for 50 to 300 ms.
fn short_job(random: &mut StdRng) -> Launch {
    let ms = random.random_range(50..=300_u32);
    sleep_job("sync", &format!("0.{ms:03}"))
}

/// Submits jobs until `stop` is set, and publishes the send time of the latest successful one.
async fn submit_continuously(
    recorder: Arc<Recorder>,
    mut random: StdRng,
    stop: Arc<AtomicBool>,
    last_sent: watch::Sender<Instant>,
) {
    while !stop.load(Ordering::Relaxed) {
        let sent = Instant::now();
        if recorder.submit(short_job(&mut random)).await.is_ok() {
            last_sent.send_if_modified(|last| {
                let is_later = sent > *last;
                *last = sent.max(*last);
                is_later
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_nodes_lose_nothing_and_repeat_nothing() {
    let seed = seed();
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start().await;
    cluster
        .define_event("sync", LIMITS.event(Some("crm")))
        .await;
    let workers = ["east", "west"]
        .map(|worker| WorkerOptions::sleeping(worker, cluster.urls()))
        .map(|options| Worker::start(options, cluster.directory()));
    let recorder = Arc::new(Recorder::new(
        cluster.client(),
        LIMITS.expectation("cap:crm"),
    ));

    let stop = Arc::new(AtomicBool::new(false));
    let (last_sent, mut progress) = watch::channel(Instant::now());
    let mut submitters = JoinSet::new();
    for submitter in 0..SUBMITTERS {
        submitters.spawn(submit_continuously(
            Arc::clone(&recorder),
            StdRng::seed_from_u64(seed.wrapping_add(submitter)),
            Arc::clone(&stop),
            last_sent.clone(),
        ));
    }

    let mut gaps = Vec::new();
    for kill in 0..KILLS {
        // Alternate between the leader and a random node.
        let leader = cluster.leader().await;
        let victim = if kill % 2 == 0 {
            leader
        } else {
            random.random_range(1..=3)
        };
        let load = recorder.accepted() + 20;
        wait_for("twenty more launches were accepted", DEADLINE, async || {
            (recorder.accepted() >= load).then_some(())
        })
        .await;
        let started_at = Instant::now();
        cluster.kill(victim).await;
        let resumed = progress.wait_for(|sent| *sent > started_at);
        let resumed = tokio::time::timeout(DEADLINE, resumed).await;
        resumed
            .expect("launches resume")
            .expect("the launchers are running");
        gaps.push((started_at.elapsed(), victim == leader));
        cluster.start_node(victim).await;
    }
    stop.store(true, Ordering::Relaxed);
    submitters.join_all().await;
    print_gaps(&gaps);

    recorder.wait_for_jobs(Duration::from_secs(120)).await;
    let journals = workers.each_ref().map(Worker::journal);
    let report = recorder.audit(journals);
    println!("{report}");
    assert!(report.holds(), "seed {seed}: {report}");
    assert!(report.counts.accepted >= 20 * KILLS as u64, "{report}");
    assert!(report.pools["cap:crm"].starts >= 20 * KILLS as u64);
    assert!(report.overlaps.is_empty(), "{report}");
}

fn print_gaps(gaps: &[(Duration, bool)]) {
    for (name, of_leader) in [("leader", true), ("follower", false)] {
        let of_these = gaps.iter().filter(|gap| gap.1 == of_leader);
        let mut gaps: Vec<Duration> = of_these.map(|gap| gap.0).collect();
        gaps.sort();
        if let (Some(median), Some(worst)) = (gaps.get(gaps.len() / 2), gaps.last()) {
            println!(
                "{} kills of a {name}: time to the next completed launch, median {} ms, worst {} ms",
                gaps.len(),
                median.as_millis(),
                worst.as_millis()
            );
        }
    }
}

/// A job that the test executes itself, with a lease of one hour.
fn caller_job(id: &str) -> Launch {
    let request = json!({"id": id, "event": "hold", "executor": "caller", "lease_s": 3_600});
    serde_json::from_value(request).expect("a launch")
}

/// S38, S39, S43, F04: the state survives, and a `starting` job gets a new attempt.
#[tokio::test]
async fn full_restart_preserves_state() {
    for is_killed in [false, true] {
        let mut cluster = Cluster::start().await;
        let client = cluster.client();
        let limits = json!([
            {"type": "job", "amount": 2, "rate": 1_000, "window": long_window_s(), "align": "utc"},
            {"type": "queue", "amount": 10},
        ]);
        cluster
            .define_event("hold", json!({"limits": limits, "title": "Kept"}))
            .await;
        for id in ["active", "starting", "third", "fourth", "fifth"] {
            client
                .submit_launch(caller_job(id))
                .send()
                .await
                .expect("a launch");
        }
        client
            .confirm_job("active", 1)
            .await
            .expect("a confirmation");
        let before = rows(&cluster).await;
        let window_before = window(&cluster).await;
        let event_before = client.get_event("hold").await.expect("the event");

        for node in 1..=3 {
            if is_killed {
                cluster.kill(node).await;
            } else {
                let exit = cluster.stop(node).await;
                assert!(exit.status.success(), "{}: {}", exit.status, exit.output);
            }
        }
        for node in 1..=3 {
            cluster.start_node(node).await;
        }
        cluster.leader().await;

        // Only the unconfirmed attempt changes. Each takeover increments it.
        let mut after = wait_for(
            "the unconfirmed attempt was repeated",
            DEADLINE,
            async || {
                let after = rows(&cluster).await;
                (after[1] != before[1]).then_some(after)
            },
        )
        .await;
        let attempt = after[1][2].as_u64().expect("an attempt");
        assert!(attempt > 1, "{after:?}");
        after[1][2] = json!(1);
        assert_eq!(after, before);
        assert_eq!(window(&cluster).await, window_before);
        assert_eq!(
            client.get_event("hold").await.expect("the event"),
            event_before
        );

        let stale = client
            .confirm_job("starting", 1)
            .await
            .expect_err("the attempt was requeued");
        assert_eq!(
            stale.code().map(|code| code.as_str()),
            Some("stale_attempt")
        );
        let attempt = u32::try_from(attempt).expect("a small number");
        client
            .confirm_job("starting", attempt)
            .await
            .expect("a confirmation");
    }
}

/// Id, state, attempt and position of each job, in submission order.
async fn rows(cluster: &Cluster) -> Vec<Value> {
    let mut rows = Vec::new();
    for id in ["active", "starting", "third", "fourth", "fifth"] {
        let job = cluster.client().get_job(id).await.expect("the job");
        rows.push(json!([job.id, job.state, job.attempt, job.position]));
    }
    rows
}

/// The id, count, maximum and end of the only open window.
async fn window(cluster: &Cluster) -> Value {
    let page = cluster
        .client()
        .list_windows(&fermata_api::query::PageQuery::default())
        .await;
    let windows = page.expect("the windows").items;
    let [window] = windows.as_slice() else {
        panic!("expected one open window: {windows:?}");
    };
    json!([window.id, window.count, window.max, window.expires_at])
}

/// F05: a failover granted a fresh quota, or undid a reset.
#[tokio::test]
async fn rolling_restart_preserves_used_quota() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client();
    let limits = json!([
        {"type": "job", "rate": 10, "window": long_window_s(), "align": "utc"},
    ]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    let run = async |id: &str| {
        let job = client.submit_launch(caller_job(id)).send().await?;
        client.confirm_job(id, job.attempt).await?;
        client.complete_job(id, job.attempt, 0).send().await
    };
    for number in 1..=4 {
        run(&format!("before-{number}"))
            .await
            .expect("within the rate");
    }
    for node in 1..=3 {
        let exit = cluster.stop(node).await;
        assert!(exit.status.success(), "{}: {}", exit.status, exit.output);
        cluster.start_node(node).await;
        cluster.leader().await;
    }
    for number in 5..=10 {
        run(&format!("after-{number}"))
            .await
            .expect("within the rate");
    }
    let refused = run("eleventh").await.expect_err("the rate is exhausted");
    assert_eq!(
        refused.code().map(|code| code.as_str()),
        Some("rate_limited")
    );

    client.reset_window("event:hold").await.expect("a reset");
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    for number in 1..=10 {
        run(&format!("reset-{number}"))
            .await
            .expect("within the rate");
    }
    let refused = run("reset-11").await.expect_err("the rate is exhausted");
    assert_eq!(
        refused.code().map(|code| code.as_str()),
        Some("rate_limited")
    );
}

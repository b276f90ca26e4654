//! A leader that is partitioned together with a worker.

use std::time::Duration;

use fermata_api::jobs::{AbortReason, JobState};
use fermata_api::settings::Settings;
use fermata_audit::Expectation;
use fermata_client::Client;
use fermata_e2e::fleet::wait_until_online;
use fermata_e2e::namespaces::Network;
use fermata_e2e::{
    Cluster, ClusterOptions, DEADLINE, Recorder, Worker, WorkerOptions, sleep_job, wait_for,
};
use serde_json::json;

/// Longer than the test, so the job ends only when it is stopped.
const ENDLESS_S: &str = "300";

fn expectation() -> Expectation {
    Expectation {
        pool: "event:mutex".to_owned(),
        amount: Some(1),
        rate: None,
    }
}

/// S41, S42: the worker stops its job before the slot is reassigned, so the audit finds no overlap.
#[tokio::test]
#[ignore = "needs root and ip"]
async fn partitioned_worker_stops_before_its_slot_is_reused() {
    let network = Network::new(3);
    let mut cluster = Cluster::start_with(ClusterOptions {
        hosts: network.hosts(),
        flags: vec!["--insecure".to_owned()],
        ..ClusterOptions::default()
    })
    .await;
    let settings = Settings {
        server_timeout_s: 1,
        job_timeout_s: 2,
        ..Settings::default()
    };
    cluster
        .client()
        .put_settings(&settings)
        .await
        .expect("settings");
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 100}]);
    cluster
        .define_event("mutex", json!({"limits": limits, "algo": "prefer_first"}))
        .await;

    let leader = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    let beside = host_of(&network, leader);
    let far = host_of(&network, others[0]);
    let worker = |worker_id: &str, host| WorkerOptions {
        host: Some(host),
        ..WorkerOptions::sleeping(worker_id, cluster.urls())
    };
    let cut_off = Worker::start(worker("a-beside", beside), cluster.directory());
    let reached = Worker::start(worker("b-far", far), cluster.directory());
    wait_until_online(&cluster.client(), "a-beside").await;
    wait_until_online(&cluster.client(), "b-far").await;

    let majority = Client::connect(others.iter().map(|node| cluster.node(*node).url()));
    let majority = majority.expect("URLs");
    let recorder = Recorder::new(majority.clone(), expectation());
    // A requeued job would hold the slot again.
    let mut endless = sleep_job("mutex", ENDLESS_S);
    let no_retries = json!([{"type": "retry", "amount": 0, "duration": 0}]);
    endless.limits = serde_json::from_value(no_retries).expect("limits");
    let held = recorder.submit(endless).await.expect("a launch");
    for _ in 0..5 {
        recorder
            .submit(sleep_job("mutex", "0.2"))
            .await
            .expect("a launch");
    }
    wait_for("the job runs on the leader's host", DEADLINE, async || {
        let job = majority.get_job(&held.id).await.ok()?;
        let runs = job.state == JobState::Active && job.server.as_deref() == Some("a-beside");
        runs.then_some(())
    })
    .await;

    network.cut(u8::try_from(leader).expect("a small id"));
    let ended = recorder.wait_for_jobs(DEADLINE).await;
    assert_eq!(ended[&held.id].reason, Some(AbortReason::ServerLost));
    for job in ended.values().filter(|job| job.id != held.id) {
        assert_eq!(
            (job.state, job.code),
            (JobState::Complete, Some(0)),
            "{job:?}"
        );
        assert_eq!(job.server.as_deref(), Some("b-far"));
    }

    // After the partition heals, the worker takes new jobs.
    network.heal(u8::try_from(leader).expect("a small id"));
    wait_until_online(&cluster.client(), "a-beside").await;
    let after = recorder
        .submit(sleep_job("mutex", "0.1"))
        .await
        .expect("a launch");
    let ended = recorder.wait_for_jobs(DEADLINE).await;
    assert_eq!(ended[&after.id].server.as_deref(), Some("a-beside"));

    let report = recorder.audit([cut_off.journal(), reached.journal()]);
    println!("{report}");
    assert!(report.holds(), "{report}");
    assert_eq!(report.overlaps, []);
    assert_eq!((report.counts.begins, report.counts.lost), (7, 1));
    for node in 1..=3 {
        let exit = cluster.stop(node).await;
        assert!(exit.status.success(), "{}: {}", exit.status, exit.output);
    }
    for worker in [cut_off, reached] {
        worker.stop(Duration::from_secs(10)).await;
    }
}

fn host_of(network: &Network, node: u64) -> fermata_e2e::Host {
    network.host(u8::try_from(node).expect("a small id"))
}

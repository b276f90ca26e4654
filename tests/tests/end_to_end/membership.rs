//! Membership changes under load, and with dead, wiped or misaddressed nodes (F28).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fermata_api::cluster::WarningCode;
use fermata_e2e::{
    Cluster, DEADLINE, Process, RatedPool, Recorder, Worker, WorkerOptions, sleep_job, wait_for,
};
use http::{Method, StatusCode};
use serde_json::json;
use tokio::task::JoinSet;

const LIMITS: RatedPool = RatedPool {
    amount: 4,
    starts_per_window: 30,
    window_s: 2,
};
/// Submissions that must be accepted between two membership changes.
const SUBMISSIONS_PER_CHANGE: usize = 10;

async fn define(cluster: &Cluster) {
    cluster
        .define_event("sync", LIMITS.event(Some("crm")))
        .await;
}

/// Asserts that a submission succeeds.
async fn assert_submission_succeeds(cluster: &Cluster) {
    let submitted = cluster
        .client()
        .submit_launch(sleep_job("sync", "0.05"))
        .send()
        .await;
    submitted.expect("a launch is accepted");
}

/// F28: membership changes stopped the work or made two majorities.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_grows_and_shrinks_under_load() {
    let mut cluster = Cluster::with_nodes(1).await;
    define(&cluster).await;
    for _ in 2..=5 {
        cluster.add_node().await;
    }
    // The worker knows only a node that is later removed, so it must discover the others.
    let options = WorkerOptions::sleeping("east", vec![cluster.node(1).url()]);
    let worker = Worker::start(options, cluster.directory());
    let recorder = Arc::new(Recorder::new(
        cluster.client(),
        LIMITS.expectation("cap:crm"),
    ));
    let stop = Arc::new(AtomicBool::new(false));
    let mut submitters = JoinSet::new();
    for _ in 0..2 {
        let (recorder, stop) = (Arc::clone(&recorder), Arc::clone(&stop));
        submitters.spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                // The recorder keeps the outcome.
                let _ = recorder.submit(sleep_job("sync", "0.05")).await;
            }
        });
    }
    let wait_for_submissions = async || {
        let load = recorder.accepted() + SUBMISSIONS_PER_CHANGE;
        wait_for("more launches were accepted", DEADLINE, async || {
            (recorder.accepted() >= load).then_some(())
        })
        .await;
    };
    // Shrink to one node, whichever leads, and grow to three.
    for id in [2, 5, 1, 4] {
        wait_for_submissions().await;
        cluster.remove_node(id).await;
        cluster.kill(id).await;
    }
    for _ in 0..2 {
        wait_for_submissions().await;
        cluster.add_node().await;
    }
    wait_for_submissions().await;
    stop.store(true, Ordering::Relaxed);
    submitters.join_all().await;
    let view = cluster.client().cluster().await.expect("a view");
    let voters: Vec<u64> = view.nodes.iter().map(|node| node.id).collect();
    assert_eq!(voters, [3, 6, 7]);

    recorder.wait_for_jobs(Duration::from_secs(60)).await;
    let report = recorder.audit([worker.journal()]);
    assert!(report.holds(), "{report}");
    assert!(report.overlaps.is_empty(), "{report}");
    assert!(
        report.counts.accepted >= 7 * SUBMISSIONS_PER_CHANGE as u64,
        "{report}"
    );
}

/// F28: a dead node could not be removed, and came back.
#[tokio::test(flavor = "multi_thread")]
async fn replaced_node_cannot_rejoin() {
    let mut cluster = Cluster::start().await;
    define(&cluster).await;
    cluster.kill(3).await;
    cluster.remove_node(3).await;
    assert_eq!(cluster.add_node().await, 4);
    // The new node counts towards the quorum.
    let follower = if cluster.leader().await == 2 { 1 } else { 2 };
    cluster.kill(follower).await;
    assert_submission_succeeds(&cluster).await;
    cluster.start_node(follower).await;

    // The removed node learns why it is rejected.
    cluster.start_node(3).await;
    wait_for("the removed node logs its removal", DEADLINE, async || {
        let log = cluster.node(3).process().output();
        log.contains("was removed from this cluster").then_some(())
    })
    .await;
    let response = cluster.http().get(&cluster.url(3, "/v1/jobs")).await;
    assert_eq!(response.status, StatusCode::SERVICE_UNAVAILABLE);
    let detail = response.json["detail"].to_string();
    assert!(detail.contains("was removed from this cluster"), "{detail}");
    let view = cluster.view(3).await.expect("the node responds");
    assert_eq!(view.warnings[0].code, WarningCode::KeptOut, "{view:?}");

    // The id is rejected even with an empty directory, or the node would count towards the quorum.
    cluster.kill(3).await;
    std::fs::remove_dir_all(&cluster.node(3).data).expect("the data directory");
    let empty = Process::start("empty", cluster.join_command(3), cluster.directory());
    let exit = empty.wait_for_exit(DEADLINE).await;
    let log = exit.output;
    assert!(log.contains("its id cannot be reused"), "{log}");
    let audit = cluster.http().get(&cluster.url(4, "/v1/audit")).await;
    let audit = audit.json["items"].to_string();
    for change in ["add_member", "remove_member"] {
        assert!(audit.contains(change), "{audit}");
    }
    assert_submission_succeeds(&cluster).await;
    let view = cluster.view(4).await.expect("the node responds");
    assert!(view.nodes.iter().all(|node| node.id != 3), "{view:?}");
}

/// F28: a wiped node came back and voted against entries that it had acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_cannot_reuse_its_id() {
    let mut cluster = Cluster::start().await;
    define(&cluster).await;
    let id = cluster.follower().await;
    cluster.kill(id).await;
    std::fs::remove_dir_all(&cluster.node(id).data).expect("the data directory");
    // Join even if this is node 1, because bootstrapping would create another cluster.
    let command = cluster.join_command(id);
    let process = Process::start("wiped", command, cluster.directory());
    let exit = process.wait_for_exit(DEADLINE).await;
    assert_ne!(exit.status.code(), Some(0));
    let log = exit.output;
    assert!(log.contains("never used"), "the remedy is missing: {log}");
    assert_submission_succeeds(&cluster).await;
    cluster.remove_node(id).await;
    cluster.add_node().await;
    assert_submission_succeeds(&cluster).await;
}

/// F28: adding a member with a wrong address cost the quorum.
#[tokio::test(flavor = "multi_thread")]
async fn unreachable_new_member_does_not_affect_the_quorum() {
    let cluster = Cluster::start().await;
    define(&cluster).await;
    let leader = cluster.leader().await;
    let url = cluster.url(leader, "/v1/cluster/members");
    let nowhere =
        json!({"id": 9, "peer_address": "127.0.0.1:1", "client_url": "http://127.0.0.1:1"});
    let adding = cluster
        .http()
        .request(Method::POST, &url)
        .json(&nowhere)
        .send();
    let meanwhile = async {
        for _ in 0..SUBMISSIONS_PER_CHANGE {
            assert_submission_succeeds(&cluster).await;
        }
    };
    let (added, ()) = tokio::join!(adding, meanwhile);
    assert_ne!(added.status, StatusCode::OK, "{}", added.json);
    let view = cluster.view(leader).await.expect("the node responds");
    let voters: Vec<u64> = view
        .nodes
        .iter()
        .filter(|it| it.voter)
        .map(|it| it.id)
        .collect();
    assert_eq!((view.leader, voters), (Some(leader), vec![1, 2, 3]));
    cluster.remove_node(9).await;
    assert_submission_succeeds(&cluster).await;
}

/// A removed node sees no more changes, so it must end its long polls.
#[tokio::test(flavor = "multi_thread")]
async fn removed_node_ends_its_long_polls() {
    let cluster = Cluster::start().await;
    let id = cluster.follower().await;
    let job = json!({"id": "j", "delay_s": 3_600});
    let submitted = cluster
        .http()
        .post(&cluster.url(id, "/v1/jobs"), &job)
        .await;
    assert_eq!(submitted.status, StatusCode::CREATED);
    let url = cluster.url(id, "/v1/jobs/j?wait=end&timeout_s=600");
    let (held, ()) = tokio::join!(cluster.http().get(&url), cluster.remove_node(id));
    assert_eq!(held.status, StatusCode::ACCEPTED);
    assert_eq!(held.json["state"], "delayed");
}

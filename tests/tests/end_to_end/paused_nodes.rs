//! Nodes that are paused with SIGSTOP, like a frozen machine.

use std::time::{Duration, Instant};

use fermata_api::headers;
use fermata_e2e::{Cluster, DEADLINE, wait_for};
use http::Method;
use serde_json::json;

/// The length of the long poll.
const LONG_POLL_MS: u64 = 9_000;

/// S42: a poll that a follower forwarded must not hang on a paused leader until the worker loses
/// its jobs.
#[tokio::test]
async fn forwarded_poll_ends_when_paused_leader_is_replaced() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let url = |path: &str| cluster.url(follower, path);
    let http = cluster.http();
    let poll = |wait_ms: u64| json!({"incarnation": 1, "wait_ms": wait_ms});
    let defined = http.put(&url("/v1/servers/s1"), &json!({})).await;
    assert_eq!(defined.status, 200);
    let polls = url("/v1/servers/s1/poll");
    assert_eq!(http.post(&polls, &poll(0)).await.status, 200);

    let waiting = poll(LONG_POLL_MS);
    let held = http.request(Method::POST, &polls).json(&waiting).send();
    let mut held = std::pin::pin!(held);
    let is_held = wait_for("the leader holds the poll", DEADLINE, async || {
        let metrics = http.get(&cluster.url(leader, "/metrics")).await;
        let text = String::from_utf8_lossy(&metrics.body).into_owned();
        text.contains("\nfermata_http_long_polls 1\n").then_some(())
    });
    tokio::select! {
        response = &mut held => panic!("the poll returned early: {}", response.json),
        () = is_held => {}
    }
    cluster.node(leader).process().pause();
    let paused_at = Instant::now();
    let response = held.await;
    assert_eq!(
        (response.status.as_u16(), response.code()),
        (503, "unknown_outcome")
    );
    let waited = paused_at.elapsed();
    assert!(waited < Duration::from_millis(LONG_POLL_MS), "{waited:?}");
    let workers = http.get(&url("/v1/servers/s1")).await;
    assert_eq!(workers.status, 200, "{}", workers.json);
    cluster.node(leader).process().resume();
}

/// F27: messages that were buffered during a pause must not make a follower's copy look fresh.
#[tokio::test]
async fn resumed_follower_reports_its_staleness() {
    const PAUSE: Duration = Duration::from_secs(3);
    let cluster = Cluster::start().await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let http = cluster.http();
    cluster.node(follower).process().pause();
    let job = json!({"id": "j", "delay_s": 600});
    let submitted = http.post(&cluster.url(leader, "/v1/jobs"), &job).await;
    assert_eq!(submitted.status, 201);
    let acknowledged_at = Instant::now();
    wait_for("the pause is over", DEADLINE, async || {
        (acknowledged_at.elapsed() >= PAUSE).then_some(())
    })
    .await;
    cluster.node(follower).process().resume();
    wait_for("the follower has the job", DEADLINE, async || {
        let missed_for = acknowledged_at.elapsed();
        let stale = cluster.url(follower, "/v1/jobs/j?consistency=stale");
        let stale = http.get(&stale).await;
        if stale.status == 200 {
            return Some(());
        }
        let age: u64 = stale.header(headers::AGE_MS).parse().expect("an age");
        let age = Duration::from_millis(age + 1);
        assert!(
            age >= missed_for,
            "the reported age is {age:?}, but a write from {missed_for:?} ago is missing"
        );
        None
    })
    .await;
}

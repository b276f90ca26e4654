//! The names, labels and values of `GET /metrics`.

use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

pub(crate) async fn scrape(node: &Node) -> String {
    String::from_utf8_lossy(&node.get("/metrics").await.bytes).into_owned()
}

pub(crate) fn value(text: &str, series: &str) -> Option<f64> {
    let prefix = format!("fermata_{series} ");
    text.lines()
        .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// Returns the first scrape in which the series has reached `minimum`.
async fn until_at_least(node: &Node, series: &str, minimum: f64) -> String {
    harness::until(series, || async {
        let text = scrape(node).await;
        (value(&text, series)? >= minimum).then_some(text)
    })
    .await
}

fn submit(id: &str) -> Value {
    json!({"id": id, "executor": "caller", "limits": [
        {"type": "job", "amount": 1, "rate": 9, "window": 3600, "cap_key": "private"},
        {"type": "queue", "amount": 2},
    ]})
}

/// A node with one active, two queued and one rejected job.
async fn with_backlog() -> Node {
    let node = harness::single_node().await;
    for id in ["a", "b", "c", "d"] {
        node.post("/v1/jobs", submit(id)).await;
    }
    let confirmed = node.post("/v1/jobs/a/started", json!({"attempt": 1})).await;
    assert_eq!(confirmed.status, 200);
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn released_metrics_keep_their_types_labels_and_values() {
    let text = scrape(&with_backlog().await).await;
    let lines: Vec<_> = text.lines().collect();
    // Lines without a value are those that depend on timing.
    for released in include_str!("data/released_metrics.txt").lines() {
        let has_integer = |line: &&str| {
            let rest = line
                .strip_prefix(released)
                .and_then(|it| it.strip_prefix(' '));
            rest.is_some_and(|value| value.parse::<u64>().is_ok())
        };
        assert!(
            lines.contains(&released) || lines.iter().any(has_integer),
            "{released}\n{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_shows_until_it_is_gone() {
    let node = with_backlog().await;
    node.put("/v1/servers/s1", json!({})).await;
    node.put("/v1/servers/s2", json!({})).await;
    node.poll(json!({})).await;
    let text = until_at_least(&node, "oldest_queued_job_age_seconds", 0.001).await;
    for (series, expected) in [
        (r#"jobs{state="active"}"#, 1.0),
        (r#"jobs{state="queued"}"#, 2.0),
        (r#"jobs_ended_total{result="queue_full"}"#, 1.0),
        (r#"workers{state="online"}"#, 1.0),
        (r#"workers{state="offline"}"#, 1.0),
        ("jobs_launched_total", 4.0),
        ("raft_leader_changes_total", 1.0),
    ] {
        assert_eq!(value(&text, series), Some(expected), "{series}");
    }
    assert!(!text.contains("private"), "pool names are opt-in");

    node.post("/v1/jobs/c/cancel", json!({})).await;
    let result = json!({"attempt": 1, "code": 0});
    node.post("/v1/jobs/a/completed", result).await;
    let text = until_at_least(&node, "job_wait_seconds_count", 2.0).await;
    assert_eq!(
        value(&text, r#"job_wait_seconds_bucket{le="0"}"#),
        Some(1.0)
    );
    assert_eq!(value(&text, "oldest_queued_job_age_seconds"), Some(0.0));
    assert!(value(&text, "raft_commit_duration_seconds_count") >= Some(9.0));
    assert!(value(&text, "wal_fsync_duration_seconds_count") >= Some(9.0));
    until_at_least(&node, r#"disk_used_bytes{store="log"}"#, 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_labels_are_bounded_and_long_polls_are_not_timed() {
    let node = harness::single_node().await;
    for path in ["/v1/jobs/xyz1", "/v1/jobs/xyz2?wait=end", "/v1/xyz"] {
        node.get(path).await;
    }
    let method = Method::from_bytes(b"xyz").unwrap();
    node.send(method, "/v1/jobs", &[], "").await;
    let text = scrape(&node).await;
    assert!(!text.contains("xyz"), "{text}");
    let labels = r#"method="GET",route="/v1/jobs/{id}""#;
    let counted = format!(r#"http_requests_total{{code="404",{labels}}}"#);
    assert_eq!(value(&text, &counted), Some(2.0), "{text}");
    let timed = format!("http_request_duration_seconds_count{{{labels}}}");
    assert_eq!(value(&text, &timed), Some(1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_request_counts_once() {
    let nodes = harness::three_nodes().await;
    for node in nodes.iter() {
        node.until("/v1/stats", |_| true).await;
    }
    let series = r#"http_requests_total{code="200",method="GET",route="/v1/stats"}"#;
    for node in nodes.iter() {
        assert_eq!(value(&scrape(node).await, series), Some(1.0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_metrics_and_status_agree_on_a_lost_quorum() {
    let nodes = harness::three_nodes().await;
    for node in nodes.iter() {
        let text = until_at_least(node, "node_ready", 1.0).await;
        assert_eq!(value(&text, "raft_has_leader"), Some(1.0));
    }
    for node in &nodes[1..] {
        node.replica.shutdown().await.unwrap();
    }
    let text = scrape(&nodes[0]).await;
    assert_eq!(value(&text, "raft_has_leader"), Some(0.0));
    assert_eq!(value(&text, "node_ready"), Some(0.0));
    assert_eq!(nodes[0].get("/readyz").await.status, 503);
    let status = nodes[0].get("/v1/cluster").await.json();
    assert_eq!(status["has_quorum"], false);
}

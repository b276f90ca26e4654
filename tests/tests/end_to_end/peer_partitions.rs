//! Partitions between peers, while clients can reach every node.

use std::time::{Duration, Instant};

use fermata_api::headers;
use fermata_e2e::http::Response;
use fermata_e2e::namespaces::Network;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, long_window_s, wait_for};
use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// How late a response may be on a busy machine.
const LATE_MAX: Duration = Duration::from_millis(500);

/// Starts three nodes in separate network namespaces.
async fn start_in_namespaces() -> (Cluster, Network) {
    let network = Network::new(3);
    let flags = ["--insecure", "--profile", "standard"];
    let cluster = Cluster::start_with(ClusterOptions {
        hosts: network.hosts(),
        flags: flags.map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    })
    .await;
    (cluster, network)
}

/// The direction in which a node's peer traffic is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    /// Traffic to the node.
    Incoming,
    /// Traffic from the node.
    Outgoing,
    Both,
}

impl Direction {
    /// The affected `(from, to)` pairs.
    fn links(self, node: u64) -> Vec<(u8, u8)> {
        let host = |node: u64| u8::try_from(node).expect("a small id");
        let others = (1..=3).filter(|other| *other != node);
        let links = others.flat_map(|other| {
            let (out, back) = ((host(node), host(other)), (host(other), host(node)));
            match self {
                Direction::Incoming => vec![back],
                Direction::Outgoing => vec![out],
                Direction::Both => vec![out, back],
            }
        });
        links.collect()
    }

    fn cut(self, network: &Network, node: u64) {
        for (from, to) in self.links(node) {
            network.cut_one_way(from, to);
        }
    }

    fn heal(self, network: &Network, node: u64) {
        for (from, to) in self.links(node) {
            network.heal_one_way(from, to);
        }
    }
}

/// F06: a write got "not leader" but was committed later, so the retry duplicated it.
///
/// Submissions reach a leader just after a one-way partition. A definite rejection means that the job
/// does not exist, any other failure is `unknown_outcome`, and a retry makes one job and one start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and ip"]
async fn f06_uncertain_write_returns_unknown_outcome() {
    const SUBMISSIONS: u64 = 6;
    let (cluster, network) = start_in_namespaces().await;
    let limits = json!([{"type": "job", "rate": 1_000, "window": long_window_s(), "align": "utc"}]);
    cluster.define_event("pay", json!({"limits": limits})).await;
    let mut unknown = 0;
    let mut expected = 0;
    for (round, direction) in [
        Direction::Incoming,
        Direction::Outgoing,
        Direction::Incoming,
    ]
    .into_iter()
    .enumerate()
    {
        let leader = cluster.leader().await;
        direction.cut(&network, leader);
        let id = |number: u64| format!("pay-{round}-{number}");
        let submit = |number: u64| {
            let http = cluster.http().clone();
            // Send to the leader, and to followers that still forward to it.
            let url = cluster.url(1 + number % 3, "/v1/jobs");
            let body = json!({"id": id(number), "event": "pay", "executor": "caller"});
            async move {
                let request = http.request(Method::POST, &url).json(&body);
                (number, request.timeout(TIMEOUT).send().await)
            }
        };
        let mut submissions = JoinSet::new();
        (0..SUBMISSIONS).for_each(|number| {
            submissions.spawn(submit(number));
        });
        let responses: Vec<(u64, Response)> = submissions.join_all().await;
        direction.heal(&network, leader);
        cluster.leader().await;
        for (number, response) in responses {
            let stored = cluster.client().get_job(&id(number)).await;
            let what = format!("{}: {} {}", id(number), response.status, response.json);
            match response.status.as_u16() {
                201 => assert!(stored.is_ok(), "lost: {what}"),
                503 if response.code() == "unknown_outcome" => unknown += 1,
                503 => assert!(stored.is_err(), "rejected but applied: {what}"),
                _ => panic!("{what}"),
            }
            let (_, again) = submit(number).await;
            assert_eq!(again.status, 201, "{}", again.json);
            expected += 1;
        }
        let api = cluster.api(leader);
        assert_eq!(api.quota_used("event:pay").await, expected, "{direction:?}");
        let running = api.running_and_waiting("event:pay").await;
        assert_eq!(running, (expected, 0), "{direction:?}");
    }
    assert!(
        unknown > 0,
        "no outcome was unknown, so the test checked nothing"
    );
}

/// F25: without a quorum, requests hung forever.
///
/// With all peer traffic dropped, every node responds within the timeout. The cluster recovers
/// without a restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and ip"]
async fn f25_requests_fail_in_time_without_a_quorum() {
    let (cluster, network) = start_in_namespaces().await;
    cluster.define_event("mail", json!({})).await;
    let job_request = json!({"id": "lonely", "event": "mail", "executor": "caller"});
    let requests = [
        (Method::POST, "/v1/jobs", Some(job_request.clone())),
        (
            Method::POST,
            "/v1/jobs?dry_run=true",
            Some(json!({"event": "mail"})),
        ),
        (Method::GET, "/v1/jobs", None),
        (Method::GET, "/v1/windows", None),
        (Method::GET, "/v1/pools/event:mail", None),
        (Method::PUT, "/v1/events/other", Some(json!({}))),
        (
            Method::PUT,
            "/v1/overrides/event:mail",
            Some(json!({"amount": 1})),
        ),
        (Method::DELETE, "/v1/windows", None),
        (
            Method::POST,
            "/v1/servers/w/poll",
            Some(json!({"incarnation": 1})),
        ),
        (Method::POST, "/v1/cluster/transfer", Some(json!({}))),
    ];
    for node in 1..=3 {
        Direction::Outgoing.cut(&network, node);
    }
    let mut pending = JoinSet::new();
    for node in 1..=3 {
        for (method, path, body) in requests.clone() {
            let http = cluster.http().clone();
            let url = cluster.url(node, path);
            pending.spawn(async move {
                let request = http.request(method.clone(), &url).timeout(TIMEOUT);
                let request = match &body {
                    Some(body) => request.json(body),
                    None => request,
                };
                let started_at = Instant::now();
                let response = request.send().await;
                (format!("{method} {url}"), started_at.elapsed(), response)
            });
        }
    }
    for (label, took, response) in pending.join_all().await {
        assert!(took < TIMEOUT + LATE_MAX, "{label}: after {took:?}");
        assert_eq!(response.status, 503, "{label}: {}", response.json);
        assert_ne!(response.header(headers::RETRY_AFTER), "", "{label}");
    }
    for node in 1..=3 {
        Direction::Outgoing.heal(&network, node);
    }
    cluster.leader().await;
    for node in 1..=3 {
        let response = cluster.api(node).post("/v1/jobs", &job_request).await;
        assert_eq!(
            response.status, 201,
            "through node {node}: {}",
            response.json
        );
    }
    let running = cluster.api(1).running_and_waiting("event:mail").await;
    assert_eq!(running, (1, 0));
}

/// F27: a partitioned leader served stale state.
///
/// While the majority keeps writing, it either rejects reads or returns current data. Only a stale
/// read gets its own copy, with its age.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and ip"]
async fn f27_partitioned_leader_serves_no_stale_reads() {
    let (cluster, network) = start_in_namespaces().await;
    let limits = json!([{"type": "job", "rate": 100, "window": long_window_s(), "align": "utc"}]);
    cluster.define_event("pay", json!({"limits": limits})).await;
    let deposed = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|node| *node != deposed).collect();
    let first = cluster.api(deposed).submit_by_caller("first", "pay").await;
    assert_eq!(first.status, 201, "{}", first.json);

    Direction::Both.cut(&network, deposed);
    let ask = async |path: &str| -> Response {
        let url = cluster.url(deposed, path);
        let request = cluster.http().request(Method::GET, &url);
        request.timeout(Duration::from_millis(300)).send().await
    };
    let count = |response: &Response| {
        let windows = response.json["items"].as_array();
        let windows = windows.map(|windows| windows.iter());
        let window = windows.and_then(|mut windows| windows.next().cloned());
        window.map_or(0, |window: Value| window["count"].as_u64().unwrap_or(0))
    };
    let mut refused = 0;
    let mut known = 1;
    wait_for("the majority has accepted ten jobs", DEADLINE, async || {
        let id = format!("job-{known}");
        let body = json!({"id": id, "event": "pay", "executor": "caller"});
        let other = cluster.url(others[0], "/v1/jobs");
        let request = cluster.http().request(Method::POST, &other).json(&body);
        // The write completes before the read is sent.
        if request.timeout(TIMEOUT).send().await.status == 201 {
            known += 1;
        }
        let windows = ask("/v1/windows").await;
        match windows.status.as_u16() {
            200 => assert!(count(&windows) >= known, "{known}: {}", windows.json),
            503 => refused += 1,
            _ => panic!("{} {}", windows.status, windows.json),
        }
        let job = ask(&format!("/v1/jobs/{id}")).await;
        assert_eq!(job.status, 503, "{}", job.json);
        (known >= 10).then_some(())
    })
    .await;
    assert!(refused > 0);

    let stale = ask("/v1/windows?consistency=stale").await;
    assert_eq!((stale.status.as_u16(), count(&stale)), (200, 1));
    let age_ms: u64 = stale.header(headers::AGE_MS).parse().expect("an age");
    assert!(age_ms > 0);
    let fresh = cluster.api(others[0]).quota_used("event:pay").await;
    assert_eq!(fresh, known);

    Direction::Both.heal(&network, deposed);
    cluster.leader().await;
    assert_eq!(cluster.api(deposed).quota_used("event:pay").await, known);
}

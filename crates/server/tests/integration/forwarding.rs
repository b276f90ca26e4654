//! Leader forwarding: any of three nodes responds, whichever leads, and none hangs.

use std::time::Duration;

use crate::harness::{self, JSON, Node, Response, client, request};
use axum::body::Body;
use fermata_api::headers;
use fermata_server::Options;
use fermata_server::member::Start;
use http::Method;
use serde_json::{Value, json};
use tokio::runtime::{Handle, Runtime};
use tokio::time::Instant;

/// Transfers leadership to the node at this index, and waits until all nodes know.
pub(crate) async fn transfer_leadership(nodes: &[Node; 3], new_leader: usize) {
    let new_leader = json!(new_leader + 1);
    harness::until("the new leader", || async {
        nodes[0]
            .post("/v1/cluster/transfer", json!({"to": new_leader}))
            .await;
        let mut all_know = true;
        for node in nodes {
            all_know &= node.get("/v1/cluster").await.json()["leader"] == new_leader;
            all_know &= node.get("/readyz").await.status == 200;
        }
        all_know.then_some(())
    })
    .await;
}

/// Sends a request in the background.
fn send(
    node: &Node,
    method: Method,
    target: &str,
    body: Value,
) -> tokio::task::JoinHandle<Response> {
    let url = format!("{}{target}", node.url);
    tokio::spawn(async move {
        let client = client();
        request(&client, method, &url, &[JSON], body.to_string()).await
    })
}

/// Sends a submission with an id in the background, and repeats it until its outcome is known.
fn submit(node: &Node, target: &str, body: Value) -> tokio::task::JoinHandle<Response> {
    let url = format!("{}{target}", node.url);
    tokio::spawn(async move {
        let client = client();
        loop {
            let body = body.to_string();
            let response = request(&client, Method::POST, &url, &[JSON], body).await;
            if !matches!(
                response.outcome().1.as_str(),
                "unknown_outcome" | "no_leader"
            ) {
                return response;
            }
        }
    })
}

/// The response on which all nodes agree, and how many of them handled the request locally.
async fn agreed_response(
    nodes: &[Node; 3],
    method: Method,
    target: &str,
    body: &'static str,
) -> (u16, Value, usize) {
    // The state may change between the requests, so retry until the responses agree.
    harness::until(&format!("equal responses to {target}"), || async {
        let mut seen = Vec::new();
        let mut local_count = 0;
        for node in nodes {
            let response = node.send(method.clone(), target, &[JSON], body).await;
            local_count += usize::from(response.header(headers::LEADER).is_none());
            seen.push((response.status, response.json()));
        }
        let (status, json) = seen.pop()?;
        let agreed_response = seen.iter().all(|other| *other == (status, json.clone()));
        agreed_response.then_some((status, json, local_count))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn follower_responds_like_the_leader() {
    let nodes = harness::three_nodes().await;
    let follower = &nodes[1];
    let event = json!({"limits": [{"type": "job", "amount": 1, "cap_key": "a/b"}]});
    let put = follower
        .until_known(Method::PUT, "/v1/events/e", event)
        .await;
    // A retry would raise the revision, so its value is not checked.
    assert_eq!(put.status, 200);
    assert!(put.header("etag").is_some());
    assert!(put.header(headers::LEADER).is_some(), "it was forwarded");
    let job = json!({"id": "j", "event": "e", "executor": "caller"});
    let submitted = follower.post_until_known("/v1/jobs", job).await;
    assert_eq!(submitted.status, 201);
    for target in [
        "/v1/jobs/j",
        "/v1/pools/cap:a%2Fb",
        "/v1/events/e",
        "/v1/stats",
    ] {
        let (status, _, local_count) = agreed_response(&nodes, Method::GET, target, "").await;
        assert_eq!(
            (status, local_count),
            (200, 1),
            "{target}: only the leader handles it locally"
        );
    }
    let posts = [
        ("/v1/jobs", r#"{"evnt": 1}"#, 400),
        ("/v1/jobs", "{", 400),
        (
            "/v1/batch",
            r#"{"requests": [{"path": "/v1/jobs/nobody/heartbeat"}]}"#,
            200,
        ),
        ("/v1/jobs/j/started", r#"{"attempt": 77}"#, 409),
        ("/v1/jobs/nobody/started", r#"{"attempt": 7}"#, 404),
    ];
    for (target, body, expected) in posts {
        let (status, problem, _) = agreed_response(&nodes, Method::POST, target, body).await;
        assert_eq!(status, expected, "{body}: {problem}");
    }
    let (status, nothing, _) = agreed_response(&nodes, Method::DELETE, "/v1/windows", "").await;
    assert_eq!((status, nothing), (204, Value::Null));
}

/// Precondition headers survive forwarding.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn preconditions_apply_on_every_node() {
    let nodes = harness::three_nodes().await;
    let put = nodes[0].put("/v1/events/e", json!({"title": "first"}));
    assert_eq!(put.await.status, 200);
    for condition in [("if-none-match", "*"), ("if-match", "\"7\"")] {
        for method in [Method::PUT, Method::DELETE] {
            for node in nodes.iter() {
                let outcome = harness::until("a known outcome", || async {
                    let body = r#"{"title": "second"}"#;
                    let headers = [JSON, condition];
                    let response = node.send(method.clone(), "/v1/events/e", &headers, body);
                    Some(response.await.outcome()).filter(|(status, _)| *status != 503)
                })
                .await;
                let rejected = (412, "revision_conflict".to_owned());
                assert_eq!(outcome, rejected, "{method} {condition:?} {}", node.url);
            }
        }
    }
    let event = nodes[2].get("/v1/events/e").await.json();
    assert_eq!(event["title"], "first");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn head_reports_content_length_on_every_node() {
    let nodes = harness::three_nodes().await;
    assert_eq!(nodes[0].put("/v1/events/e", json!({})).await.status, 200);
    for node in nodes.iter() {
        let whole = node.get("/v1/events/e").await.bytes.len().to_string();
        let head = node.send(Method::HEAD, "/v1/events/e", &[], "").await;
        assert_eq!(head.header("content-length"), Some(whole.as_str()));
        assert_eq!(head.bytes.len(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_node_reports_all_members() {
    let nodes = harness::three_nodes().await;
    for node in nodes.iter() {
        let all_reported = |cluster: &Value| {
            let nodes = cluster["nodes"].as_array();
            nodes.is_some_and(|nodes| nodes.iter().all(|node| node["time_zone"] == "UTC"))
        };
        let cluster = node.until("/v1/cluster", all_reported).await;
        assert_eq!(cluster["warnings"], json!([]));
        for node in cluster["nodes"].as_array().expect("nodes") {
            for field in ["tzdb", "term", "applied", "last_index", "clock_skew_ms"] {
                assert!(!node[field].is_null(), "{field} is not in {node}");
            }
        }
    }
}

/// Concurrent submissions with one key on all nodes create one job (F07).
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_idempotency_key_on_all_nodes_creates_one_job() {
    let nodes = harness::three_nodes().await;
    let submit = async |node: &Node, delay_s: u64| {
        let key = [("idempotency-key", "token")];
        let body = json!({"delay_s": delay_s, "params": {"n": 1}});
        harness::until("a known outcome", || async {
            let response = node.json(Method::POST, "/v1/jobs", &key, body.clone());
            Some(response.await).filter(|response| response.status != 503)
        })
        .await
    };
    let (one, two, three) = tokio::join!(
        submit(&nodes[0], 600),
        submit(&nodes[1], 600),
        submit(&nodes[2], 600),
    );
    assert_eq!([one.status, two.status, three.status], [201; 3]);
    let mut jobs = [one.json(), two.json(), three.json()];
    let objects = jobs.iter_mut().filter_map(|job| job.as_object_mut());
    let repeats = objects.filter_map(|job| job.remove("repeated")).count();
    assert!(repeats >= 2, "{repeats} repeats");
    assert_eq!(jobs[0], jobs[1]);
    assert_eq!(jobs[1], jobs[2]);
    let other = submit(&nodes[2], 601).await;
    assert_eq!(other.outcome(), (409, "id_conflict".to_owned()));
}

/// Fifty concurrent submissions on three nodes, with one slot and a queue of three (F02).
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_submissions_respect_slot_and_queue_limits() {
    let nodes = harness::three_nodes().await;
    let event = json!({"limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 3}]});
    assert_eq!(nodes[0].put("/v1/events/e", event).await.status, 200);
    let submissions: Vec<_> = (0..50)
        .map(|number| {
            let body = json!({"id": format!("j{number}"), "event": "e", "executor": "caller"});
            submit(&nodes[number % 3], "/v1/jobs", body)
        })
        .collect();
    let mut states = std::collections::BTreeMap::<String, u32>::new();
    for request in submissions {
        let response = request.await.expect("a response");
        let (status, code) = response.outcome();
        let state = response.json()["state"]
            .as_str()
            .unwrap_or(&code)
            .to_owned();
        *states.entry(format!("{status} {state}")).or_default() += 1;
    }
    let expected = [
        ("201 queued", 3),
        ("201 starting", 1),
        ("429 queue_full", 46),
    ];
    let expected = expected.map(|(state, count)| (state.to_owned(), count));
    assert_eq!(states, expected.into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn follower_redirects_on_request() {
    let nodes = harness::three_nodes().await;
    let [leader, follower, _] = &*nodes;
    let target = "/v1/jobs?wait=start&timeout_s=3&redirect=true";
    let response = follower.post(target, json!({"id": "j"})).await;
    assert_eq!(response.status, 307);
    assert_eq!(
        response.header("location"),
        Some(format!("{}{target}", leader.url).as_str())
    );
    let response = leader
        .post(target, json!({"id": "j", "executor": "caller"}))
        .await;
    assert_eq!(response.status, 201, "the leader handles it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stale_read_reports_its_age() {
    let nodes = harness::three_nodes().await;
    let [leader, follower, _] = &*nodes;
    let submitted = leader
        .post("/v1/jobs", json!({"id": "j", "delay_s": 60}))
        .await;
    let index = |response: &Response| -> u64 {
        let index = response.header(headers::APPLIED_INDEX).expect("an index");
        index.parse().expect("a number")
    };
    let written = index(&submitted);
    let stale = harness::until("the follower's copy", || async {
        let response = follower.get("/v1/jobs/j?consistency=stale").await;
        (response.status == 200).then_some(response)
    })
    .await;
    assert!(index(&stale) >= written);
    assert!(stale.header(headers::AGE_MS).is_some());
    assert_eq!(stale.header(headers::LEADER), None, "it was read locally");
}

/// The age that the node reports for a stale read, in milliseconds.
async fn age_ms(node: &Node) -> u64 {
    let response = node.get("/v1/stats?consistency=stale").await;
    let age = response.header(headers::AGE_MS).expect("an age");
    age.parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn staleness_grows_when_isolated_but_not_when_idle() {
    const QUIET_MS: u64 = 2_000;
    let nodes = harness::three_nodes().await;
    harness::until("an idle period", || async {
        let written_at = nodes[0].replica.read(|state| state.stamp().at);
        let quiet_us = nodes[0].replica.now().since_us(written_at);
        (quiet_us >= 2 * 1_000 * QUIET_MS as i64).then_some(())
    })
    .await;
    for node in nodes.iter() {
        harness::until("a fresh copy", || async {
            (age_ms(node).await < QUIET_MS).then_some(())
        })
        .await;
    }
    let [leader, follower, other] = &*nodes;
    for gone in [leader, other] {
        gone.replica.shutdown().await.expect("a clean shutdown");
    }
    harness::until("a stale copy on the isolated node", || async {
        (age_ms(follower).await >= QUIET_MS).then_some(())
    })
    .await;
}

/// The leader's state is as old as the last response from a quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leader_without_quorum_becomes_stale() {
    let nodes = harness::three_nodes().await;
    let [leader, others @ ..] = &*nodes;
    transfer_leadership(&nodes, 0).await;
    for gone in others {
        gone.replica.shutdown().await.expect("a clean shutdown");
    }
    harness::until("a stale copy", || async {
        (age_ms(leader).await >= 2_000).then_some(())
    })
    .await;
}

/// The receiving node watches the job itself, so the leader does not matter.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_poll_survives_leader_changes() {
    let nodes = harness::three_nodes().await;
    let body = json!({"id": "j", "executor": "caller", "lease_s": 600, "delay_s": 1});
    let target = "/v1/jobs?wait=end&timeout_s=25";
    // One long poll each on the old leader, a follower and the next leader.
    let held: Vec<_> = nodes
        .iter()
        .map(|node| submit(node, target, body.clone()))
        .collect();
    nodes[0]
        .until("/v1/jobs/j", |job| job["state"] == "starting")
        .await;
    let started = nodes[1]
        .post_until_known("/v1/jobs/j/started", json!({"attempt": 1}))
        .await;
    assert_eq!(started.status, 200);
    transfer_leadership(&nodes, 1).await;
    transfer_leadership(&nodes, 2).await;
    let completed = nodes[0]
        .post_until_known("/v1/jobs/j/completed", json!({"attempt": 1, "code": 5}))
        .await;
    assert_eq!(completed.status, 200);
    for held in held {
        let response = held.await.expect("a response");
        assert_eq!(
            (response.status, &response.json()["code"]),
            (201, &json!(5))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn worker_polls_any_node_and_leader_change_ends_the_poll() {
    let nodes = harness::three_nodes().await;
    let follower = &nodes[1];
    let poll = |wait_ms: u64| json!({"incarnation": 1, "wait_ms": wait_ms});
    let target = "/v1/servers/s1/poll";
    assert_eq!(follower.put("/v1/servers/s1", json!({})).await.status, 200);
    assert_eq!(follower.post(target, poll(0)).await.status, 200);
    let held = send(follower, Method::POST, target, poll(9_000));
    assert_eq!(
        nodes[2].post("/v1/jobs", json!({"id": "j"})).await.status,
        201
    );
    let response = held.await.expect("a response").json();
    assert_eq!(response["launches"][0]["job"], "j");

    // The leader has a direct and a forwarded poll when it loses leadership.
    let holds = json!({"incarnation": 1, "wait_ms": 9_000, "holds": [{"job": "j", "attempt": 1}]});
    let begun = Instant::now();
    let here = send(&nodes[0], Method::POST, target, holds.clone());
    let there = send(follower, Method::POST, target, holds);
    nodes[0].until_long_polls(2).await;
    let stays = nodes[2]
        .post("/v1/cluster/transfer", json!({"to": 1}))
        .await;
    assert_eq!(stays.status, 200, "it leads already");
    transfer_leadership(&nodes, 2).await;
    for held in [here, there] {
        let response = held.await.expect("a response");
        assert_eq!(response.outcome(), (503, "no_leader".to_owned()));
        assert!(response.header("retry-after").is_some());
    }
    assert!(
        begun.elapsed() < Duration::from_secs(8),
        "the polls ended before their timeout"
    );
}

/// A stopping node must end its forwarded polls instead of waiting for them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn shutdown_ends_forwarded_polls() {
    let mut nodes = harness::three_nodes().await;
    transfer_leadership(&nodes, 0).await;
    assert_eq!(nodes[0].put("/v1/servers/s1", json!({})).await.status, 200);
    let poll = json!({"incarnation": 1, "wait_ms": 9_000});
    let held = send(&nodes[1], Method::POST, "/v1/servers/s1/poll", poll);
    nodes[0].until_long_polls(1).await;
    nodes[1].stop_serving().await;
    let response = held.await.expect("a response");
    assert_eq!(response.outcome(), (503, "unknown_outcome".to_owned()));
}

/// A stopping leader's HTTP runtime ends before its replica, which then sends empty responses.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stopping_leader_leaves_only_writes_with_an_unknown_outcome() {
    let http_runtime = Runtime::new().expect("a runtime");
    let leader = http_runtime.spawn(Node::start_on(Handle::current()));
    let leader = leader.await.expect("a node");
    leader.until_ready().await;
    let peers = vec![leader.replica.peer_address().to_string()];
    let follower = Node::start(2, Start::Join { peers }, Options::default()).await;
    follower.until_ready().await;
    assert_eq!(follower.get("/v1/jobs").await.status, 200);
    let stopped = tokio::task::spawn_blocking(|| drop(http_runtime));
    stopped.await.expect("a stopped runtime");

    let write = follower.post("/v1/jobs", json!({"id": "j"})).await;
    assert_eq!(write.outcome(), (503, "unknown_outcome".to_owned()));
    let with_timeout = [(headers::TIMEOUT_MS, "500")];
    let read = follower.send(Method::GET, "/v1/jobs", &with_timeout, Body::empty());
    assert_eq!(read.await.outcome(), (503, "no_leader".to_owned()));
}

/// The new leader never saw the poll that confirmed the attempt, so the first polls that reach it
/// may be older than that confirmation.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn new_leader_waits_a_full_lease_before_losing_an_attempt() {
    let nodes = harness::three_nodes().await;
    let timeouts = json!({"server_timeout_s": 2, "job_timeout_s": 2});
    let lease = Duration::from_secs(4);
    for (target, body) in [("/v1/settings", timeouts), ("/v1/servers/s1", json!({}))] {
        assert_eq!(nodes[0].put(target, body).await.status, 200);
    }
    nodes[0].poll(json!({"number": 1})).await;
    let job = json!({"id": "j"});
    assert_eq!(nodes[0].post("/v1/jobs", job).await.status, 201);
    let attempts = json!([{"job": "j", "attempt": 1}]);
    let confirmation = json!({"number": 2, "holds": attempts, "started": attempts});
    let response = nodes[0].poll(confirmation).await;
    assert_eq!(response["started"][0]["state"], "active");
    transfer_leadership(&nodes, 1).await;

    let transferred_at = Instant::now();
    let mut number = 2;
    let lost = harness::until("the loss of the attempt", || {
        number += 1;
        let poll = json!({"incarnation": 1, "number": number, "wait_ms": 100});
        let nodes = &nodes;
        async move {
            nodes[1].post("/v1/servers/s1/poll", poll).await;
            let job = nodes[1].get("/v1/jobs/j").await.json();
            (job["state"] != "active").then_some(job)
        }
    })
    .await;
    assert!(
        transferred_at.elapsed() >= lease,
        "lost after {:?}",
        transferred_at.elapsed()
    );
    assert_eq!(lost["reason"], "server_lost");
}

/// Requests wait during a transfer. None is rejected, and none is applied twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn requests_succeed_during_leadership_transfers() {
    let nodes = harness::three_nodes().await;
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let callers: Vec<_> = (0..6)
        .map(|caller| submit_until(&nodes[caller % 3], caller, stopped.clone()))
        .map(tokio::spawn)
        .collect();
    for new_leader in [1, 2, 0, 2] {
        transfer_leadership(&nodes, new_leader).await;
    }
    stop.send_replace(true);
    let mut submitted = 0;
    for caller in callers {
        submitted += caller.await.expect("no rejection");
    }
    let stats = nodes[1].get("/v1/stats").await.json();
    assert_eq!(stats["launched"], submitted);
}

/// Submits jobs in sequence until it is stopped, and returns their number.
fn submit_until(
    node: &Node,
    caller: usize,
    stopped: tokio::sync::watch::Receiver<bool>,
) -> impl Future<Output = u64> + Send + 'static {
    let url = format!("{}/v1/jobs", node.url);
    async move {
        let client = client();
        let mut submitted = 0;
        while !*stopped.borrow() {
            let body = json!({"id": format!("j{caller}.{submitted}"), "delay_s": 60}).to_string();
            let response = request(&client, Method::POST, &url, &[JSON], body).await;
            match response.outcome() {
                (201, _) => submitted += 1,
                // It may have succeeded. Retrying with the same id is safe (S40).
                (503, code) if code == "unknown_outcome" => {}
                other => panic!("{other:?}"),
            }
        }
        submitted
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn requests_time_out_without_a_quorum() {
    let nodes = harness::three_nodes().await;
    transfer_leadership(&nodes, 2).await;
    let [first, second, third] = &*nodes;
    first
        .post_until_known("/v1/jobs", json!({"id": "j", "delay_s": 60}))
        .await;
    for node in [first, second] {
        // The third node is left alone, and for a while still considers itself the leader.
        node.replica.shutdown().await.expect("a clean shutdown");
    }
    let with_timeout = [JSON, (headers::TIMEOUT_MS, "1500")];
    // A dry run is a read, so it needs a quorum.
    let dry_run = third
        .send(Method::POST, "/v1/jobs?dry_run=true", &with_timeout, "{}")
        .await;
    assert_eq!(dry_run.outcome(), (503, "no_leader".to_owned()));
    let read = third
        .send(Method::GET, "/v1/jobs/j", &with_timeout, Body::empty())
        .await;
    assert_eq!(read.outcome(), (503, "no_leader".to_owned()));
    let begun = Instant::now();
    let write = third
        .send(
            Method::POST,
            "/v1/jobs",
            &with_timeout,
            r#"{"delay_s": 60}"#,
        )
        .await;
    let took = begun.elapsed();
    let known = ["no_leader", "unknown_outcome"];
    assert_eq!(write.status, 503);
    assert!(
        known.contains(&write.outcome().1.as_str()),
        "{:?}",
        write.outcome()
    );
    assert!(write.header("retry-after").is_some());
    assert!(
        took < Duration::from_secs(8),
        "the deadline plus a margin for a busy machine: {took:?}"
    );
    let waited = third
        .post("/v1/jobs?wait=end&timeout_s=1", json!({"id": "k"}))
        .await;
    assert_eq!(waited.status, 503);

    assert_eq!(third.get("/v1/jobs/j?consistency=stale").await.status, 200);
    assert_eq!(
        third.get("/livez").await.status,
        200,
        "a node without a quorum is still alive"
    );
    let cluster = third
        .until("/v1/cluster", |cluster| cluster["has_quorum"] == false)
        .await;
    assert_eq!(cluster["nodes"].as_array().map(Vec::len), Some(3));
}

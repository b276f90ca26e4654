//! One owner's load leaves request slots, long polls and streams to others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fermata_server::Options;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::interval;

use super::*;

const SLOTS: usize = 64;
/// Seven eighths of the slots, and a quarter of the rest.
const SLOTS_OF_ONE_OWNER: usize = 58;

/// Creates the keys `TEAM-submitter` and `TEAM-worker`, and returns them in that order.
async fn create_team(node: &Node, team: &str) -> [String; 2] {
    let submitter = json!({
        "role": "submitter", "owner": team, "read": "own", "capacity_keys": ["shared"],
        "tenants": [team], "targets": [team], "unfinished_max": 1000,
    });
    let worker = json!({"role": "worker", "owner": team, "read": "own", "groups": [team]});
    [
        node.create_key(&format!("{team}-submitter"), submitter)
            .await,
        node.create_key(&format!("{team}-worker"), worker).await,
    ]
}

#[tokio::test]
async fn one_owner_cannot_hold_all_streams() {
    let node = secured().await;
    let (a, b) = (create_team(&node, "a").await, create_team(&node, "b").await);
    let open = async |key: &str| {
        let sender = Sender::new(&node, key);
        sender.open("GET /v1/stream?limit=1", &Value::Null).await
    };
    let mut streams = Vec::new();
    for key in a.iter().cycle().take(104).chain(b.iter().cycle().take(8)) {
        streams.push(open(key).await);
    }
    assert!(streams.iter().all(|it| it.status() == 200));
    for key in &a {
        assert_eq!(open(key).await.status(), 503);
    }
    assert_eq!(open(ROOT).await.status(), 200);
}

#[tokio::test]
async fn one_owner_cannot_hold_all_request_slots() {
    let options = Options {
        calls_max: SLOTS,
        ..required()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    let (a, b) = (create_team(&node, "a").await, create_team(&node, "b").await);
    let head = format!(
        "POST /v1/jobs HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {}\r\ncontent-length: 9\r\n\r\n",
        a[0]
    );
    let mut uploads = Vec::new();
    for _ in 0..SLOTS_OF_ONE_OWNER {
        let mut upload = TcpStream::connect(node.url.trim_start_matches("http://"))
            .await
            .unwrap();
        upload.write_all(head.as_bytes()).await.unwrap();
        uploads.push(upload);
    }
    let line = format!("\nfermata_http_requests_in_flight {SLOTS_OF_ONE_OWNER}\n");
    until("the uploads", || async {
        let metrics = node.get("/metrics").await;
        String::from_utf8_lossy(&metrics.bytes)
            .contains(&line)
            .then_some(())
    })
    .await;
    for (key, status) in [(&a[1], 503), (&b[0], 200)] {
        assert_eq!(
            node.try_as(key, "GET /v1/jobs", json!({})).await.status,
            status
        );
    }
}

/// Repeats a submission or take until the tasks are dropped, and counts the rejections.
fn flood(
    tasks: &mut JoinSet<()>,
    sender: Sender,
    request: &'static str,
    body: Value,
) -> Arc<AtomicUsize> {
    let rejections = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&rejections);
    tasks.spawn(async move {
        // An unpaced flood would starve the tests that run beside this one.
        let mut pace = interval(Duration::from_millis(10));
        loop {
            let reply = sender.send_once(request, &body).await;
            let is_rejected = ["queue_full", "rate_limited"]
                .iter()
                .any(|it| reply.body.contains(it));
            count.fetch_add(is_rejected.into(), Ordering::Relaxed);
            pace.tick().await;
        }
    });
    rejections
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_teams_jobs_start_while_another_floods_the_cluster() {
    let options = Options {
        held_max: SLOTS,
        ..required()
    };
    let leader = Node::configured(1, Start::Bootstrap, options.clone()).await;
    let peers = vec![leader.replica.peer_address().to_string()];
    let follower = Node::configured(2, Start::Join { peers }, options).await;
    let rate = json!({"count": 10, "per_seconds": 1, "style": "token_bucket"});
    let quota = json!({"queue": 2000, "rates": [rate]});
    leader
        .expect(200, ROOT, "PUT /v1/quotas/shared", quota)
        .await;
    let (a, b) = (
        create_team(&leader, "a").await,
        create_team(&leader, "b").await,
    );
    let poll = |wait_ms: u64| json!({"incarnation": 1, "wait_ms": wait_ms});
    for (team, [_, worker]) in [("a", &a), ("b", &b)] {
        let (put, worker_id) = (
            format!("PUT /v1/servers/{team}1"),
            json!({"groups": [team]}),
        );
        follower.expect(200, worker, &put, worker_id).await;
        follower
            .expect(
                200,
                worker,
                &format!("POST /v1/servers/{team}1/poll"),
                poll(0),
            )
            .await;
    }

    let delayed = json!({"id": "later", "quota": "shared", "delay_s": 600});
    leader.expect(201, &a[0], "POST /v1/jobs", delayed).await;
    let (mut tasks, wait) = (JoinSet::new(), "GET /v1/jobs/later?wait=end&timeout_s=600");
    for key in a.iter().cycle().take(SLOTS) {
        let sender = Sender::new(&leader, key);
        tasks.spawn(async move { drop(sender.open(wait, &Value::Null).await) });
    }
    for _ in SLOTS_OF_ONE_OWNER..SLOTS {
        timeout(TIMEOUT, tasks.join_next())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
    }
    leader.until_long_polls(SLOTS_OF_ONE_OWNER).await;
    let forwarded = follower
        .try_as(&a[1], "POST /v1/servers/a1/poll", poll(10_000))
        .await;
    assert_eq!(forwarded.outcome(), (503, "overloaded".to_owned()));

    let permit = json!({"quota": "shared", "executor": "caller", "confirm": true, "lease_s": 600});
    let mut floods = Vec::new();
    for node in [&leader, &follower] {
        let batch = json!({"jobs": vec![&permit; 50]});
        for (request, body) in [
            ("POST /v1/jobs", batch),
            ("POST /v1/quotas/shared/take", json!({})),
        ] {
            floods.push(flood(&mut tasks, Sender::new(node, &a[0]), request, body));
        }
    }
    until("the flood to reach its limits", || async {
        floods
            .iter()
            .all(|it| it.load(Ordering::Relaxed) > 0)
            .then_some(())
    })
    .await;

    for (id, node) in [("first", &leader), ("second", &follower)] {
        let job_request = async {
            // B's worker waits on the leader, beside A's long polls.
            leader.until_long_polls(SLOTS_OF_ONE_OWNER + 1).await;
            let job_request = json!({"id": id, "quota": "shared"});
            node.try_as(&b[0], "POST /v1/jobs?wait=start", job_request)
                .await
        };
        let polled = node.try_as(&b[1], "POST /v1/servers/b1/poll", poll(20_000));
        let (submitted, polled) = tokio::join!(job_request, polled);
        assert_eq!(submitted.status, 201, "{submitted:?}");
        assert_eq!(polled.json()["launches"][0]["job"], id, "{polled:?}");
        for (step, body) in [
            ("started", json!({"attempt": 1})),
            ("completed", json!({"attempt": 1, "code": 0})),
        ] {
            let response = node
                .try_as(&b[1], &format!("POST /v1/jobs/{id}/{step}"), body)
                .await;
            assert_eq!(response.status, 200, "{response:?}");
        }
    }
    let quota = leader
        .expect(200, &b[0], "GET /v1/quotas/shared", json!({}))
        .await;
    assert!(
        quota["usage"]["queued"].as_u64() > Some(100),
        "B overtook A's backlog: {quota}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_owner_cannot_fill_a_node_with_unread_responses() {
    let node = secured().await;
    let settings = json!({"params_bytes_max": 64 << 10});
    node.expect(200, ROOT, "PUT /v1/settings", settings).await;
    let event = json!({"params": {"text": "x".repeat(60 << 10)}});
    // 11 MiB, which is more than the sockets buffer.
    for number in 0..190 {
        let request = format!("PUT /v1/events/e{number}");
        node.expect(200, ROOT, &request, event.clone()).await;
    }
    let viewer = |owner| json!({"role": "viewer", "owner": owner});
    let a = Sender::new(&node, &node.create_key("a", viewer("a")).await);
    let b = Sender::new(&node, &node.create_key("b", viewer("b")).await);
    let list = "GET /v1/events?limit=1000";

    let mut unread = Vec::new();
    for _ in 0..8 {
        unread.push(a.open(list, &Value::Null).await);
    }
    assert!(unread.iter().all(|it| it.status() == 200));
    let rejected = a.send_once(list, &Value::Null).await;
    assert_eq!(rejected.status, 503);
    assert!(rejected.body.contains("unread response"), "{rejected:?}");
    let other = b.send_once("GET /v1/events?limit=130", &Value::Null).await;
    assert_eq!(other.status, 200);

    drop(unread);
    assert_eq!(a.send(list, &Value::Null).await.status, 200);
}

//! Takes and charges.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::*;
use crate::forwarding::transfer_leadership;

const TAKE: &str = "/v1/quotas/llm/take";
const WAITING_TAKE: &str = "/v1/quotas/llm/take?timeout_s=25";
const CHARGE: &str = "/v1/quotas/llm/charge";

async fn keyed(node: &Node, path: &str, key: &str, body: Value) -> Response {
    node.json(Method::POST, path, &[("idempotency-key", key)], body)
        .await
}

async fn until_queued(node: &Node, count: u64) {
    node.until(QUOTA, |quota| quota["usage"]["queued"] == count)
        .await;
}

#[tokio::test]
async fn a_take_charges_all_rates_or_none() {
    let node = node_with(llm()).await;
    let taken = node.post(TAKE, tokens(700)).await;
    assert!(
        taken
            .header("ratelimit")
            .expect("a header")
            .contains("r=300")
    );
    let receipt = ok(taken);
    assert_eq!(receipt["quota"], "llm");
    assert_fields(
        &receipt["usage"]["rates"][1],
        &json!({"unit": "tokens", "used": 700, "remaining": 300}),
    );

    let before = *node.replica.applied().borrow();
    for _ in 0..20 {
        let denied = node.post(TAKE, tokens(301)).await;
        assert_eq!(denied.outcome(), (429, "rate_limited".to_owned()));
        assert!(denied.header("retry-after").is_some());
        assert_says(&denied.json(), "has 300 left of 1000 tokens per 3600 s");
    }
    // The leader may write entries of its own.
    assert!(*node.replica.applied().borrow() < before + 10);
    assert_eq!(used(&node).await, json!([1, 700]));

    ok(node.send(Method::POST, TAKE, &[], "").await);
    ok(node
        .post(CHARGE, json!({"cost": {"tokens": 5000, "requests": 0}}))
        .await);
    assert_eq!(used(&node).await, json!([2, 5701]));
    for (body, field) in [
        (json!({"priority": 101}), "priority"),
        (json!({"tenant": ""}), "tenant"),
    ] {
        assert_invalid(&node.post(TAKE, body).await, field);
    }
    for body in [json!({"cost": {"tokns": 1}}), tokens(1001)] {
        assert_eq!(node.post(TAKE, body).await.status, 400);
    }
}

#[tokio::test]
async fn a_key_makes_takes_and_charges_safe_to_repeat() {
    let node = node_with(llm()).await;
    for _ in 0..2 {
        ok(keyed(&node, TAKE, "t", tokens(600)).await);
        ok(keyed(&node, CHARGE, "c", tokens(100)).await);
    }
    assert_eq!(used(&node).await, json!([2, 700]));
    for (path, body) in [(TAKE, tokens(1)), (CHARGE, tokens(600))] {
        let conflict = json!({"code": "id_conflict", "field": "idempotency-key"});
        assert_fields(&keyed(&node, path, "t", body).await.json(), &conflict);
    }
    assert_eq!(keyed(&node, TAKE, "again", tokens(600)).await.status, 429);
    ok(node.delete("/v1/windows/cap:llm").await);
    ok(keyed(&node, TAKE, "again", tokens(600)).await);
}

#[tokio::test]
async fn a_denied_take_does_not_stay_in_the_queue() {
    let node = node_with(llm()).await;
    ok(node.post(TAKE, tokens(1000)).await);
    let timed_out = node.post(&format!("{TAKE}?timeout_s=1"), tokens(1)).await;
    assert_eq!(timed_out.outcome(), (429, "rate_limited".to_owned()));
    assert!(timed_out.header("retry-after").is_some());

    // The client's deadline ends first, so the take keeps its place until the repeat gives up.
    let headers = [("idempotency-key", "k"), ("fermata-timeout-ms", "300")];
    let cut_off = node
        .json(Method::POST, WAITING_TAKE, &headers, tokens(1))
        .await;
    assert_eq!(cut_off.outcome(), (503, "unknown_outcome".to_owned()));
    until_queued(&node, 1).await;
    assert_eq!(
        get(&node, "jobs?state=queued").await["items"][0]["take"],
        true
    );
    assert_eq!(keyed(&node, TAKE, "k", tokens(1)).await.status, 429);
    ok(node.delete("/v1/windows/cap:llm").await);
    assert_eq!(used(&node).await, json!([0, 0]));
}

#[tokio::test]
async fn a_cancelled_take_is_not_reported_as_rate_limited() {
    let node = node_with(llm()).await;
    ok(node.post(TAKE, tokens(1000)).await);
    let cancel = async {
        until_queued(&node, 1).await;
        let id = get(&node, "jobs?state=queued").await["items"][0]["id"].take();
        let path = format!("/v1/jobs/{}/cancel", id.as_str().expect("an id"));
        ok(node.post(&path, json!({})).await);
    };
    let (cancelled, ()) = tokio::join!(node.post(WAITING_TAKE, tokens(1)), cancel);
    assert_eq!(cancelled.outcome(), (409, "final".to_owned()));
}

#[tokio::test]
async fn a_permit_that_times_out_is_told_when_the_rate_opens() {
    let node = node_with(llm()).await;
    ok(node.post(TAKE, tokens(1000)).await);
    let request = json!({"quota": "llm", "executor": "caller", "queue_timeout_s": 1});
    let problem = node.post("/v1/jobs?wait=start", request).await.json();
    assert_eq!(problem["code"], "rate_limited");
    assert!(problem["retry_after_ms"].as_u64() > Some(0), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_takes_survive_a_leader_change_and_leave_with_their_client() {
    let nodes = harness::three_nodes().await;
    ok(nodes[0].until_known(Method::PUT, QUOTA, llm()).await);
    ok(nodes[0].post_until_known(CHARGE, tokens(1000)).await);
    for node in &nodes[..2] {
        let address = node.url.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).await.expect("a connection");
        let head = format!("POST {TAKE}?timeout_s=3600 HTTP/1.1\r\nhost: {address}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.expect("a request");
        until_queued(node, 1).await;
        drop(stream);
        until_queued(node, 0).await;
    }

    // One each on the old leader, a follower and the next leader.
    let takes = nodes.iter().map(|node| {
        harness::until("a known outcome", move || async move {
            let response = keyed(node, WAITING_TAKE, &node.url, tokens(10)).await;
            (response.status != 503).then_some(response)
        })
    });
    let release = async {
        until_queued(&nodes[0], 3).await;
        transfer_leadership(&nodes, 2).await;
        let mut raised = llm();
        raised["rates"][1]["count"] = json!(9000);
        ok(nodes[0].until_known(Method::PUT, QUOTA, raised).await);
    };
    let (responses, ()) = tokio::join!(futures_util::future::join_all(takes), release);
    for response in responses {
        assert_eq!(ok(response)["quota"], "llm");
    }
    let tokens = used(&nodes[1]).await[1].as_u64().expect("a count");
    // The charge has no key, so an election may have repeated it.
    assert_eq!(tokens % 1000, 30);
}

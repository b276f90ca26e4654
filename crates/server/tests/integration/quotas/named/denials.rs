//! Takes that are denied without a log entry, and the repeats that must not be (S86).

use fermata_pool::command::Command;
use fermata_pool::named_quota::QuotaUse;

use super::*;
use crate::batch::{item, keyed_item, log_index, send, statuses};

const TAKE: &str = "quotas/llm/take";
const WAITING_TAKE: &str = "quotas/llm/take?timeout_s=600";

async fn take_alone(node: &Node, key: &str, body: Value) -> u16 {
    let path = format!("/v1/{TAKE}");
    // Behind thousands of commands, a debug build can miss the default deadline.
    let headers = [
        ("idempotency-key", key),
        (fermata_api::headers::TIMEOUT_MS, "25000"),
    ];
    node.json(Method::POST, &path, &headers, body).await.status
}

async fn assert_denied_without_writing(node: &Node, body: Value) {
    let usage = get(node, "usage/cap:llm").await;
    let denials = usage["total"]["denials"].as_u64().expect("a count") + 22;
    let (before, began) = (log_index(node), std::time::Instant::now());
    assert_eq!(take_alone(node, "alone", body.clone()).await, 429);
    let keyed = (0..20).map(|key| keyed_item(TAKE, &key.to_string(), body.clone()));
    let responses = send(node, keyed.chain([item(TAKE, body.clone())])).await;
    assert_eq!(statuses(&responses), json!(vec![429; 21]));
    // Only the sum is written, every 2 seconds.
    assert!(log_index(node) <= before + began.elapsed().as_secs() / 2);
    node.until("/v1/usage/cap:llm", |it| it["total"]["denials"] == denials)
        .await;
}

#[tokio::test]
async fn a_take_that_cannot_pass_writes_nothing() {
    let node = node_with(llm()).await;
    assert_eq!(take_alone(&node, "first", tokens(900)).await, 200);
    assert_denied_without_writing(&node, tokens(200)).await;

    // The units are there, but another take is first in line.
    let waiting = send(&node, [keyed_item(WAITING_TAKE, "w", tokens(200))]).await;
    assert_eq!(statuses(&waiting), json!([202]));
    assert_denied_without_writing(&node, tokens(1)).await;

    // Time alone does not help.
    ok(node
        .put("/v1/overrides/cap:llm", json!({"amount": 0}))
        .await);
    assert_denied_without_writing(&node, json!({"tenant": "other"})).await;
}

#[tokio::test]
async fn repeats_are_recognized_while_new_takes_are_denied() {
    let node = node_with(llm()).await;
    let take = |path, key| keyed_item(path, key, tokens(600));
    let items = [take(TAKE, "granted"), take(WAITING_TAKE, "waiting")];
    let responses = send(&node, items).await;
    assert_eq!(statuses(&responses), json!([200, 202]));
    assert_eq!(responses[1]["body"]["state"], "queued");
    assert_eq!(take_alone(&node, "granted", tokens(600)).await, 200);

    let items = [
        take(TAKE, "denied"),
        take(TAKE, "granted"),
        keyed_item(TAKE, "granted", tokens(601)),
        take(TAKE, "waiting"),
        take(WAITING_TAKE, "same batch"),
        take(TAKE, "same batch"),
    ];
    let responses = send(&node, items).await;
    assert_eq!(statuses(&responses), json!([429, 200, 409, 429, 202, 429]));
    ok(node.delete("/v1/windows/cap:llm").await);
    assert_eq!(used(&node).await, json!([0, 0]), "no take was left waiting");
    assert_eq!(take_alone(&node, "denied", tokens(600)).await, 200);
}

#[tokio::test]
async fn a_take_sees_what_an_earlier_item_returns() {
    let node = node_with(llm()).await;
    let permit = json!({"quota": "llm", "confirm": true, "cost": {"tokens": 1000}});
    ok(submit(&node, "p", permit).await);
    let settlement = json!({"attempt": 1, "code": 0, "cost": {"tokens": 100}});
    let items = [
        item(TAKE, tokens(900)),
        item("jobs/p/completed", settlement),
        item(TAKE, tokens(900)),
    ];
    assert_eq!(statuses(&send(&node, items).await), json!([429, 200, 200]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_take_is_not_denied_while_an_earlier_attempt_is_being_committed() {
    let node = node_with(llm()).await;
    let spend = json!({"cost": {"requests": 10}});
    assert_eq!(take_alone(&node, "first", spend).await, 200);
    let mut attempt = QuotaUse::new("llm");
    attempt.id = Some("key-0fc89f8ae19394b48debd6353bb9ad33".into());
    // The entries ahead keep the attempt in the queue while its repeat arrives.
    let mut commands = vec![Command::Cancel { job: "x".into() }; 4_000];
    commands.extend([Command::ResetAll, Command::UseQuota(Box::new(attempt))]);
    let (proposed, status) = tokio::join!(
        node.replica.propose_all(commands),
        take_alone(&node, "order 7", json!({}))
    );
    proposed.unwrap();
    assert_eq!((status, used(&node).await), (200, json!([1, 1])));
}

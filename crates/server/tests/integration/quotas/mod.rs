//! Costs, settlement, backoff, takes, tenants and inherited rates (S62-S73), and named quotas.

mod backoff;
mod costs;
mod estimates;
mod explained_waits;
mod inheritance;
mod job_fields;
mod large_counts;
mod named;
mod nested_permits;
mod repairs;
mod reports;
mod takes;
mod tenants;
mod withdrawals;

use fermata_server::Options;
use fermata_server::member::Start;
use serde_json::{Value, json};

use crate::harness::{self, Node, Response};

/// A node on which unconfirmed starts outlast the test.
async fn node() -> Node {
    let node = Node::configured(1, Start::Bootstrap, Options::default()).await;
    ok(node
        .put("/v1/settings", json!({"start_timeout_s": 3600}))
        .await);
    node
}

/// A sliding window, which has no boundary that a test could cross.
fn rate(key: &str, count: u64, mode: &str) -> Value {
    json!({"type": "rate", "key": key, "count": count, "per_seconds": 3600, "style": "sliding",
           "mode": mode})
}

#[track_caller]
#[expect(
    clippy::needless_pass_by_value,
    reason = "takes a response as it arrives"
)]
fn ok(response: Response) -> Value {
    assert!((200..300).contains(&response.status), "{}", response.json());
    response.json()
}

#[track_caller]
fn assert_invalid(response: &Response, field: &str) {
    let problem = response.json();
    assert_eq!(
        (response.status, &problem["field"]),
        (400, &json!(field)),
        "{problem}"
    );
}

#[track_caller]
fn assert_says(value: &Value, text: &str) {
    assert!(value.to_string().contains(text), "{text} is not in {value}");
}

/// Submits a job that its caller executes.
async fn submit(node: &Node, id: &str, mut body: Value) -> Response {
    (body["id"], body["executor"]) = (json!(id), json!("caller"));
    node.post("/v1/jobs", body).await
}

async fn define(node: &Node, quota: &str, definition: Value) {
    ok(node.put(&format!("/v1/quotas/{quota}"), definition).await);
}

/// Submits a permit of the quota `q`, which is active unless it has to wait.
async fn permit(node: &Node, id: &str, mut body: Value) -> Response {
    (body["quota"], body["confirm_immediate"]) = (json!("q"), json!(true));
    body["lease_s"] = json!(3600);
    submit(node, id, body).await
}

/// What each rate of a quota has counted.
async fn used(node: &Node, quota: &str) -> Vec<u64> {
    let quota = ok(node.get(&format!("/v1/quotas/{quota}")).await);
    let rates = quota["usage"]["rates"].as_array().expect("rates");
    Vec::from_iter(rates.iter().filter_map(|rate| rate["used"].as_u64()))
}

fn hourly(unit: &str, count: u64) -> Value {
    json!({"unit": unit, "count": count, "per_seconds": 3600, "style": "sliding"})
}

fn monthly(unit: &str, count: u64) -> Value {
    json!({"unit": unit, "count": count, "period": "month"})
}

async fn activate(node: &Node, id: &str, attempt: u32) {
    let path = format!("/v1/jobs/{id}/started");
    ok(node.post(&path, json!({"attempt": attempt})).await);
}

async fn complete(node: &Node, id: &str, attempt: u32, mut body: Value) -> Response {
    (body["attempt"], body["code"]) = (json!(attempt), json!(0));
    node.post(&format!("/v1/jobs/{id}/completed"), body).await
}

async fn get(node: &Node, path: &str) -> Value {
    ok(node.get(&format!("/v1/{path}")).await)
}

//! Errors quote only a short, escaped excerpt of the input, and still say what is allowed.

use serde_json::Value;

use crate::harness::{self, JSON, Node};

/// Request, body, start of `field`, and part of `detail`. `@` stands for the bad input.
#[rustfmt::skip]
const BODIES: &[[&str; 4]] = &[
    ["POST /v1/jobs", r#"{"@": 1}"#, "zz", "`event`"],
    ["POST /v1/jobs", r#""@""#, "", "object"],
    ["POST /v1/jobs", r#"{"id": "@"}"#, "id", "1 to 64"],
    ["POST /v1/jobs", r#"{"executor": "@"}"#, "executor", "`caller`"],
    ["POST /v1/jobs", r#"{"priority": "@"}"#, "priority", "-100 to 100"],
    ["POST /v1/jobs", r#"{"delay_s": "@"}"#, "delay_s", "an integer from"],
    ["POST /v1/jobs", r#"{"targets": ["@"]}"#, "targets", "1 to 64"],
    ["POST /v1/jobs", r#"{"workflow": {"job": "j", "node": "@"}}"#, "workflow.node", "1 to 64"],
    ["POST /v1/jobs", r#"{"limits": [{"@": 1}]}"#, "limits[0].zz", "`backoff`"],
    ["POST /v1/jobs", r#"{"limits": [{"type": "job", "amount": "@"}]}"#, "limits[0].amount", "an integer from"],
    ["POST /v1/jobs", r#"{"limits": [{"type": "job", "cap_key": "@"}]}"#, "limits[0].cap_key", "1 to 128"],
    ["POST /v1/jobs", r#"{"jobs": [{"@": 1}]}"#, "jobs[0].zz", "`event`"],
    ["POST /v1/jobs", r#"{"jobs": [{"event": "@"}]}"#, "jobs[0].event", "1 to 64"],
    ["PUT /v1/events/e", r#"{"id": "@"}"#, "id", "as in the path"],
    ["PUT /v1/events/e", r#"{"category": "@"}"#, "category", "1 to 64"],
    ["PUT /v1/events/e", r#"{"on_start": {"url": "@"}}"#, "on_start.url", "HOST"],
    ["PUT /v1/events/e", r#"{"on_start": {"headers": {"@": 1}}}"#, "on_start.headers.zz", "a string"],
    ["PUT /v1/overrides/cap:a", r#"{"expires_at": "@"}"#, "expires_at", "RFC 3339"],
    ["PUT /v1/settings", r#"{"@": 1}"#, "zz", "`unfinished_max`"],
    ["POST /v1/servers/s1/poll", r#"{"incarnation": "@"}"#, "incarnation", "an integer from"],
    ["POST /v1/servers/s1/poll", r#"{"incarnation": 1, "started": [{"job": "@", "attempt": 1}]}"#, "started[0].job", "1 to 64"],
    ["POST /v1/servers/s1/poll", r#"{"incarnation": 1, "completed": [{"@": 1}]}"#, "completed[0].zz", "`code`"],
    ["POST /v1/cluster/members", r#"{"id": 9, "peer_address": "@", "client_url": ""}"#, "", "host:port"],
];

/// Like [`BODIES`], with the name of a header that holds the bad input in place of the body.
const HEADS: &[[&str; 4]] = &[
    ["GET /@", "", "", "not found"],
    ["GET /assets/@", "", "", "not found"],
    ["GET /v1/jobs/@", "", "id", "1 to 64"],
    ["PATCH /v1/jobs/@", "", "", "Allow"],
    ["@ /v1/jobs", "", "", "Allow"],
    ["GET /v1/pools/@", "", "id", "cap:KEY"],
    ["DELETE /v1/cluster/members/@", "", "id", "numeric"],
    ["GET /v1/jobs?@=@", "", "zz", "`state`"],
    ["GET /v1/jobs?@=%ff@", "", "zz", "UTF-8"],
    ["GET /v1/jobs?state=@", "", "state", "`queued`"],
    ["GET /v1/jobs?limit=@", "", "limit", "1 to 1000"],
    ["GET /v1/jobs?after=@", "", "after", "cursor"],
    ["GET /v1/stream?topics=@", "", "topics", "stats"],
    ["GET /v1/stream?search=@", "", "search", "256 bytes"],
    ["POST /v1/jobs", "content-type", "content-type", "/json"],
    ["POST /v1/jobs", "idempotency-key", "idem", "1 to 128"],
    ["GET /v1/jobs", "fermata-timeout-ms", "fermata", "integer"],
    ["GET /v1/jobs", "fermata-cluster", "", "but this is"],
    ["POST /v1/jobs", "origin", "", "--public-url"],
    ["PUT /v1/events/e", "if-match", "if-match", "revision"],
    ["PUT /v1/events/e", "if-none-match", "if-none", "expected *"],
    ["PUT /v1/overrides/@", "if-match", "if-match", "no revision"],
];

async fn problem(node: &Node, request: &str, headers: &[(&str, &str)], body: String) -> Value {
    let (method, target) = request.split_once(' ').expect("a path");
    let method = method.parse().expect("a method");
    let json = node.send(method, target, headers, body).await.json();
    json.pointer("/results/0/problem").unwrap_or(&json).clone()
}

fn check(case: &[&str; 4], problem: &Value) -> Option<String> {
    let [field, detail] = ["field", "detail"].map(|name| problem[name].as_str().unwrap_or(""));
    let is_excerpt = |text: &str| {
        text.matches('z').count() <= 200 && !text.contains(['\n', '\t', '\u{1b}', '\u{202e}'])
    };
    let is_helpful = field.starts_with(case[2]) && detail.contains(case[3]);
    let is_right = is_helpful && is_excerpt(field) && is_excerpt(detail);
    (!is_right).then(|| format!("{case:?}: {:.1500}", problem.to_string()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_quote_a_short_escaped_excerpt() {
    let node = harness::single_node().await;
    node.put("/v1/servers/s1", serde_json::json!({})).await;
    let long = "z".repeat(10_000);
    let mut wrong = Vec::new();
    for input in [
        r"zz\n\u001b\u202e".to_owned(),
        format!("zz{}", r"\u001b".repeat(500)),
        format!(r#"zz`, expected \", expected `, there are no fields at line {long}"#),
    ] {
        for case in BODIES {
            let body = case[1].replace('@', &input);
            wrong.extend(check(case, &problem(&node, case[0], &[JSON], body).await));
        }
    }
    let value = format!("zz\t{long}");
    for case in HEADS {
        let request = case[0].replace('@', &format!("zz%0A%1B{long}"));
        let mut headers = vec![(case[1], value.as_str()), JSON];
        headers.retain(|(name, _)| !name.is_empty());
        wrong.extend(check(
            case,
            &problem(&node, &request, &headers, "{}".into()).await,
        ));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));

    let body = format!(r#"{{"{}": 1}}"#, "z".repeat(2_000_000));
    let problem = problem(&node, "POST /v1/jobs", &[JSON], body).await;
    assert_eq!(problem["code"], "unknown_field");
    assert!(problem.to_string().len() < 1_000);
}

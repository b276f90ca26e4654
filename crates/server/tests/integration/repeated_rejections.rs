//! Repeating a rejected submission can never succeed (S40), so the response suggests no retry time.

use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

fn submit() -> Value {
    json!({"executor": "caller", "limits": [
        {"type": "rate", "key": "mail", "count": 1, "per_seconds": 604_800, "style": "sliding"},
    ]})
}

async fn with_exhausted_rate() -> Node {
    let node = harness::single_node().await;
    assert_eq!(node.post("/v1/jobs", submit()).await.status, 201);
    node
}

/// The target and the `Prefer` header of each form of response.
const FORMS: [(&str, &str); 3] = [
    ("/v1/jobs", "return=representation"),
    ("/v1/jobs", "return=minimal"),
    ("/v1/jobs?wait=start", "return=representation"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_submission_has_no_retry_after() {
    let node = with_exhausted_rate().await;
    for (number, (target, prefer)) in FORMS.into_iter().enumerate() {
        let key = format!("key-{number}");
        let mut with_id = submit();
        with_id["id"] = json!(key);
        let headers = [("prefer", prefer), ("idempotency-key", &*key)];
        for (headers, body) in [(&headers[..], submit()), (&headers[..1], with_id)] {
            for is_first in [true, false] {
                let response = node.json(Method::POST, target, headers, body.clone()).await;
                let problem = response.json();
                assert_eq!(response.status, 429, "{problem}");
                assert_eq!(problem["retry_with"], "new_id");
                assert_eq!(response.header("retry-after").is_some(), is_first);
                assert_eq!(problem["retry_after_ms"].is_u64(), is_first, "{problem}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_batch_has_no_retry_after() {
    let node = with_exhausted_rate().await;
    for (number, (target, prefer)) in FORMS.into_iter().enumerate() {
        let key = format!("key-{number}");
        let headers = [("prefer", prefer), ("idempotency-key", &*key)];
        for is_first in [true, false] {
            let batch = json!({"jobs": [submit(), submit()]});
            let response = node.json(Method::POST, target, &headers, batch).await;
            assert_eq!(response.header("retry-after"), None);
            let body = response.json();
            for index in [0, 1] {
                let problem = &body["results"][index]["problem"];
                assert_eq!(problem["retry_with"], "new_id", "{body}");
                assert_eq!(problem["retry_after_ms"].is_u64(), is_first, "{body}");
            }
        }
    }
}

//! The response to a repeated submission says so (S40). If the first was rejected, it suggests no retry time.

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
                assert_eq!(problem["job"].get("repeated").is_none(), is_first);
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_of_response_marks_a_repeat() {
    let node = harness::single_node().await;
    let job = json!({"delay_s": 600});
    let list = json!({"jobs": [job]});
    let batch = |key: &str| json!({"requests": [{"path": "/v1/jobs", "body": job, "idempotency_key": key}]});
    for prefer in ["return=representation", "return=minimal"] {
        let forms = [
            ("/v1/jobs", job.clone(), ""),
            ("/v1/jobs?wait=end&timeout_s=0", job.clone(), ""),
            ("/v1/jobs", list.clone(), "/results/0/job"),
            (
                "/v1/jobs?wait=end&timeout_s=0",
                list.clone(),
                "/results/0/job",
            ),
            ("/v1/batch", batch(prefer), "/responses/0/body"),
        ];
        for (number, (target, body, pointer)) in forms.into_iter().enumerate() {
            let key = format!("{prefer}-{number}");
            let mut headers = vec![("prefer", prefer)];
            headers.extend((target != "/v1/batch").then_some(("idempotency-key", &*key)));
            for mark in [Value::Null, json!(true)] {
                let response = node
                    .json(Method::POST, target, &headers, body.clone())
                    .await;
                let response = response.json();
                let job = response.pointer(pointer).unwrap();
                assert_eq!(job["state"], "delayed", "{response}");
                assert_eq!(job["repeated"], mark, "{target} {response}");
            }
        }
    }
}

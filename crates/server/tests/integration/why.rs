//! Explanations and dry runs.

use crate::harness::{self, Node, Response};
use http::Method;
use serde_json::{Value, json};

/// Ignores fields that `expected` omits. Null means absent, and `"*"` matches any value.
fn matches_pattern(seen: &Value, expected: &Value) -> bool {
    match (seen, expected) {
        (seen, Value::String(any)) if any == "*" => !seen.is_null(),
        (Value::Object(seen), Value::Object(expected)) => {
            expected.iter().all(|(name, expected)| {
                matches_pattern(seen.get(name).unwrap_or(&Value::Null), expected)
            })
        }
        (Value::Array(seen), Value::Array(expected)) => {
            seen.len() == expected.len()
                && seen
                    .iter()
                    .zip(expected)
                    .all(|(s, e)| matches_pattern(s, e))
        }
        (seen, expected) => seen == expected,
    }
}

async fn send_step(node: &Node, step: &Value) -> Response {
    let (method, target) = step["call"]
        .as_str()
        .and_then(|send_step| send_step.split_once(' '))
        .expect("a call");
    let method: Method = method.parse().expect("a method");
    match step.get("body") {
        Some(body) => node.json(method, target, &[], body.clone()).await,
        None => node.get(target).await,
    }
}

/// Adds the online worker `s1` with room for two jobs.
async fn with_worker(node: &Node) {
    let worker = json!({"max_jobs": 2});
    assert_eq!(node.put("/v1/servers/s1", worker).await.status, 200);
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    assert_eq!(node.post("/v1/servers/s1/poll", poll).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explanations_match_the_scenarios() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let scenarios: Vec<Value> =
        serde_json::from_str(include_str!("data/why.json")).expect("the table");
    let list = |scenario: &Value, name: &str| scenario[name].as_array().expect("a list").clone();
    let mut wrong = Vec::new();
    for scenario in &scenarios {
        for step in list(scenario, "before") {
            let response = send_step(&node, &step).await;
            assert!(response.status < 300, "{step}: {:?}", response.json());
        }
        for step in list(scenario, "checks") {
            let response = send_step(&node, &step).await;
            let status = step["status"].as_u64().unwrap_or(200);
            if u64::from(response.status) != status
                || !matches_pattern(&response.json(), &step["expected"])
            {
                let (title, actual) = (&scenario["title"], response.json());
                wrong.push(format!(
                    "{title}\n  {step}\n  got: {} {actual}",
                    response.status
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// `earliest_at` is when the rate allows the next start (S27, S29).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earliest_at_is_exact() {
    let node = harness::single_node().await;
    let limits = json!([{"type": "rate", "key": "k", "count": 1, "per_seconds": 600,
                         "style": "sliding", "mode": "wait"}]);
    let submit = |id: &str| json!({"id": id, "executor": "caller", "limits": limits});
    let first = node.post("/v1/jobs", submit("a")).await.json();
    let predicted = node.post("/v1/jobs?dry_run=true", submit("b")).await.json();
    assert_eq!(node.post("/v1/jobs", submit("b")).await.status, 201);
    let why = node.get("/v1/jobs/b/why").await.json();
    let earliest = &why["earliest_at"];
    assert_eq!(predicted["earliest_at"], *earliest, "{predicted}");
    assert_eq!(why["gates"][1]["opens_at"], *earliest);
    assert_eq!(why["gates"][1]["window"]["next_at"], *earliest);
    let instant = |text: &Value| {
        let text = text.as_str().expect("an instant");
        let read = fermata_api::time::Timestamp::parse(text).expect("RFC 3339");
        read.unix_ms()
    };
    assert_eq!(instant(earliest), instant(&first["started_at"]) + 600_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_run_changes_nothing() {
    let node = harness::single_node().await;
    let limits = json!([{"type": "job", "amount": 1, "rate": 1, "window": 604_800,
                         "style": "sliding", "cap_key": "k"}]);
    let request = json!({"id": "j", "executor": "caller", "limits": limits});
    let before = node.replica.status().last_log;
    for _ in 0..3 {
        let predicted = node
            .post("/v1/jobs?dry_run=true", request.clone())
            .await
            .json();
        assert_eq!(predicted["state"], "starting", "{predicted}");
    }
    let batch = json!({"jobs": [request, request]});
    let predicted = node.post("/v1/jobs?dry_run=true", batch).await.json();
    assert_eq!(
        predicted["results"][1]["why"]["state"], "starting",
        "{predicted}"
    );
    assert_eq!(node.replica.status().last_log, before, "nothing is written");
    assert_eq!(node.get("/v1/jobs/j/why").await.status, 404);
    let submitted = node.post("/v1/jobs", request).await;
    assert_eq!(submitted.json()["state"], "starting", "its id was not used");
    let blocked = json!({"executor": "caller", "limits": limits});
    let predicted = node.post("/v1/jobs?dry_run=true", blocked).await.json();
    assert_eq!(predicted["reason"], "concurrency_limited", "{predicted}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_gives_the_same_explanation() {
    let nodes = harness::three_nodes().await;
    let limits =
        json!([{"type": "job", "amount": 1, "cap_key": "k"}, {"type": "queue", "amount": 9}]);
    let submit = |id: &str| json!({"id": id, "executor": "caller", "limits": limits});
    for id in ["a", "b"] {
        let response = nodes[1].post_until_known("/v1/jobs", submit(id)).await;
        assert_eq!(response.status, 201, "{:?}", response.json());
    }
    for node in nodes.iter() {
        let predicted = node
            .post_until_known("/v1/jobs?dry_run=true", submit("c"))
            .await;
        let why = predicted.json();
        assert_eq!((predicted.status, &why["state"]), (200, &json!("queued")));
        assert_eq!((&why["position"], &why["behind"]), (&json!(1), &json!("b")));
        let why = node
            .until("/v1/jobs/b/why", |why| why["state"] == "queued")
            .await;
        assert_eq!(why["gates"][0]["holders"], json!(["a"]));
        node.until("/v1/jobs/b/why?consistency=stale", |why| {
            why["gates"][0]["holders"] == json!(["a"])
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_dry_run_accounts_for_earlier_items() {
    let node = harness::single_node().await;
    let limits = json!([{"type": "job", "amount": 2, "cap_key": "k"},
                        {"type": "queue", "amount": 2}]);
    let item = json!({"executor": "caller", "limits": limits});
    let batch = json!({"jobs": vec![item; 6]});
    let predicted = node.post("/v1/jobs?dry_run=true", batch.clone()).await;
    let predicted = predicted.json()["results"].clone();
    let actual = node.post("/v1/jobs", batch).await.json()["results"].clone();
    for (index, state) in [
        (0, "starting"),
        (1, "starting"),
        (2, "queued"),
        (3, "queued"),
        (4, "aborted"),
        (5, "aborted"),
    ] {
        assert_eq!(predicted[index]["why"]["state"], state, "{predicted}");
        let job = match state {
            "aborted" => &actual[index]["problem"]["job"],
            _ => &actual[index]["job"],
        };
        assert_eq!(job["state"], state, "{actual}");
    }
    assert_eq!(predicted[3]["why"]["position"], 1, "{predicted}");
    assert_eq!(predicted[5]["why"]["reason"], "queue_full", "{predicted}");
}

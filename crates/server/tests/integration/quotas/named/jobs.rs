//! Jobs under a quota, `confirm` and queue timeouts.

use std::time::{Duration, Instant};

use super::*;

fn permit() -> Value {
    json!({"quota": "llm", "confirm": true, "lease_s": 600})
}

#[tokio::test]
async fn a_permit_takes_two_requests_and_settles_by_unit() {
    let node = node_with(llm()).await;
    let mut body = permit();
    body["cost"] = json!({"tokens": 900});
    let granted = submit(&node, "j", body.clone()).await;
    let policy = "\"quota:llm%2Ftokens%2F3600s\";q=1000;w=3600;qu=\"tokens\"";
    assert_eq!(granted.header("ratelimit-policy"), Some(policy));
    let job = json!({"state": "active", "attempt": 1, "quota": "llm", "pool": "cap:llm", "confirm": true, "limits": []});
    assert_fields(&ok(granted), &job);
    assert_fields(&ok(submit(&node, "j", body.clone()).await), &job);
    assert_eq!(used(&node).await, json!([1, 900]));

    for (field, value) in [
        ("confirm", json!(false)),
        ("quota", json!(null)),
        ("queue_timeout_s", json!(5)),
    ] {
        let mut other = body.clone();
        other[field] = value;
        assert_eq!(
            submit(&node, "j", other).await.json()["code"],
            "id_conflict"
        );
    }
    ok(complete(&node, "j", 1, tokens(40)).await);
    assert_eq!(used(&node).await, json!([1, 40]));
}

#[tokio::test]
async fn a_waiting_permit_is_active_when_its_long_poll_ends() {
    let node = node_with(json!({"max": 1})).await;
    ok(submit(&node, "a", permit()).await);
    let mut body = permit();
    body["executor"] = json!("caller");
    let release = async {
        node.until_long_polls(1).await;
        ok(complete(&node, "a", 1, json!({})).await);
    };
    let (granted, ()) = tokio::join!(node.post("/v1/jobs?wait=start", body), release);
    assert_eq!(
        (granted.status, &granted.json()["state"]),
        (201, &json!("active"))
    );
}

/// The holder counts its lease from the repeat, so the leader must too.
#[tokio::test]
async fn repeating_a_confirmed_submission_renews_its_lease() {
    let node = node_with(json!({})).await;
    let job =
        |id| json!({"id": id, "executor": "caller", "quota": "llm", "confirm": true, "lease_s": 3});
    let (one, batch) = (job("a"), json!({"jobs": [job("b")]}));
    let begun = Instant::now();
    harness::until("the first lease to be over", || async {
        let is_over = begun.elapsed() > Duration::from_millis(3_500);
        assert_eq!(
            ok(node.post("/v1/jobs", one.clone()).await)["state"],
            "active"
        );
        let results = ok(node.post("/v1/jobs", batch.clone()).await);
        assert_eq!(results["results"][0]["job"]["state"], "active");
        is_over.then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_queue_timeout_rejects_the_submission() {
    let node = node_with(json!({"max": 2, "per_tenant": {"max": 1}})).await;
    let job = |tenant, timeout_s| json!({"executor": "caller", "quota": "llm", "tenant": tenant, "queue_timeout_s": timeout_s});
    ok(node.post("/v1/jobs", job("a", 0)).await);
    let rejected = node.post("/v1/jobs", job("a", 0)).await;
    assert_eq!(rejected.outcome(), (429, "concurrency_limited".to_owned()));
    assert_says(&rejected.json()["detail"], "is at per_tenant.max 1");

    ok(node.post("/v1/jobs", job("b", 0)).await);
    let rejected = node.post("/v1/jobs?wait=start", job("c", 1)).await;
    assert_eq!(rejected.outcome(), (429, "concurrency_limited".to_owned()));
    assert_says(&rejected.json()["job"]["meta"], "queue timeout of 1 s");
}

#[tokio::test]
async fn a_quota_governs_a_job_that_carries_its_own_numbers() {
    let node = node_with(json!({"rates": [{"count": 1, "per_seconds": 3600}]})).await;
    let limit = json!({"type": "job", "cap_key": "llm", "rate": 99, "window": 60});
    let job = ok(submit(&node, "a", json!({"limits": [limit]})).await);
    assert_eq!(job["quota"], "llm");
    assert_says(&job["meta"], " here, but quota ");
    let rejected = submit(&node, "b", json!({"limits": [limit]})).await;
    assert_says(
        &rejected.json()["detail"],
        "has used its 1 request per 3600 s",
    );
}

#[tokio::test]
async fn an_invalid_submission_names_its_field() {
    let node = node_with(llm()).await;
    for (field, value, path) in [
        ("quota", json!(""), "quota"),
        ("confirm", json!(true), "confirm"),
        ("queue_timeout_s", json!(-1), "queue_timeout_s"),
        ("cost", json!({"tokns": 1}), "cost"),
        ("cost", json!({"tokens": 1001}), "cost"),
        (
            "limits",
            json!([{"type": "job", "cap_key": "other"}]),
            "quota",
        ),
    ] {
        let mut body = json!({"quota": "llm"});
        body[field] = value;
        let problem = node.post("/v1/jobs", body).await.json();
        assert_eq!(problem["status"], 400, "{problem}");
        assert!(
            problem["field"]
                .as_str()
                .expect("a field")
                .starts_with(path),
            "{problem}"
        );
    }
    assert_eq!(get(&node, "jobs").await["items"], json!([]));
}

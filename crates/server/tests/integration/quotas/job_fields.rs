//! Every response that contains a job has its tenant, cost and `inherit_rates` (S62, S69, S73).

use http::Method;

use super::*;
use crate::stream::first;

#[track_caller]
fn assert_job(job: &Value, state: &str, key: &str) {
    assert_eq!(
        json!([
            job["state"],
            job["tenant"],
            job["cost"],
            job["inherit_rates"]
        ]),
        json!([state, "acme", {format!("rate:{key}"): 60}, false]),
        "{job}"
    );
}

/// Uses `key` as the name of a rate and as the prefix of job ids.
async fn check_all_responses(node: &Node, key: &str) {
    let request = |name: &str, mode: &str| {
        json!({"id": format!("{key}-{name}"), "executor": "caller", "lease_s": 3600,
               "tenant": "acme", "cost": {format!("rate:{key}"): 60},
               "inherit_rates": false, "limits": [rate(key, 100, mode)]})
    };
    let post = async |path: &str, body: Value, status: u16| {
        let response = node.post_until_known(&format!("/v1/{path}"), body).await;
        assert_eq!(response.status, status, "{path}: {}", response.json());
        response.json()
    };
    let (running, waiting) = (format!("jobs/{key}-running"), format!("jobs/{key}-waiting"));
    let attempt = |number: u32| json!({"attempt": number});

    let submitted = post("jobs", request("running", "skip"), 201).await;
    assert_job(&submitted, "starting", key);
    post(&format!("{running}/started"), attempt(1), 200).await;
    assert_job(&get(node, &running).await, "active", key);
    let page = get(node, "jobs?state=active").await;
    assert_job(&page["items"][0], "active", key);
    let event = first(node, "jobs", "state=active").await;
    assert_job(&event["items"][0], "active", key);
    let stale = post(&format!("{running}/started"), attempt(2), 409).await;
    assert_job(&stale["job"], "active", key);

    for (path, name) in [("jobs", "skipped"), ("jobs?wait=start", "polled")] {
        let limited = post(path, request(name, "skip"), 429).await;
        assert_job(&limited["job"], "aborted", key);
    }
    let (prefer, body) = ([("prefer", "return=minimal")], request("minimal", "skip"));
    let limited = node.json(Method::POST, "/v1/jobs", &prefer, body).await;
    assert_job(&limited.json()["job"], "aborted", key);
    let batch = json!({"jobs": [request("item", "skip"), request("waiting", "wait")]});
    for path in ["jobs", "jobs?wait=start&timeout_s=0"] {
        let results = post(path, batch.clone(), 200).await["results"].take();
        assert_job(&results[0]["problem"]["job"], "aborted", key);
        assert_job(&results[1]["job"], "queued", key);
    }
    let timed_out = get(node, &format!("{waiting}?wait=start&timeout_s=0")).await;
    assert_job(&timed_out, "queued", key);

    let cancelled = post(&format!("{waiting}/cancel"), json!({}), 200).await;
    assert_job(&cancelled, "aborted", key);
    let result = json!({"attempt": 1, "code": 0});
    let completed = post(&format!("{running}/completed"), result, 200).await;
    assert_job(&completed, "complete", key);
    let finished = post(&format!("{running}/heartbeat"), attempt(1), 409).await;
    assert_job(&finished["job"], "complete", key);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_job_response_has_tenant_and_cost() {
    let nodes = harness::three_nodes().await;
    let [leader, follower, _] = &*nodes;
    leader
        .until("/v1/cluster/format", |view| {
            view["format"] == view["format_max"]
        })
        .await;
    check_all_responses(leader, "leader").await;
    check_all_responses(follower, "follower").await;
}

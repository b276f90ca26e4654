//! Permits that borrow the slots of enclosing ones, and their deadlocks (S142, S143).

use super::*;

async fn define(node: &Node, name: &str, quota: Value) {
    ok(node.put(&format!("/v1/quotas/{name}"), quota).await);
}

async fn permit(node: &Node, id: &str, quota: &str, lender: Option<&str>) -> Response {
    let body = json!({"quota": quota, "borrows": lender, "confirm": true, "lease_s": 3600});
    submit(node, id, body).await
}

async fn active(node: &Node) -> Vec<String> {
    let page = get(node, "jobs?state=active").await;
    let jobs = page["items"].as_array().expect("items").iter();
    Vec::from_iter(jobs.map(|job| job["id"].as_str().expect("an id").to_owned()))
}

#[tokio::test]
async fn many_borrowers_stay_within_max() {
    let node = node().await;
    define(&node, "q", json!({"max": 2})).await;
    ok(permit(&node, "outer", "q", None).await);
    for n in 0..30 {
        let job = ok(permit(&node, &format!("inner-{n}"), "q", Some("outer")).await);
        assert_eq!(job["borrows"], "outer");
    }
    for left in (1..=30).rev() {
        let mut inner = active(&node).await;
        inner.retain(|id| id != "outer");
        assert_eq!(inner.len(), left.min(2), "{inner:?}");
        let usage = get(&node, "quotas/q").await["usage"].take();
        assert_eq!(usage["queued"], left - inner.len(), "{usage}");
        assert!(usage["running"].as_u64() <= Some(2), "{usage}");
        assert_eq!(get(&node, "pools/cap:q").await["running"], usage["running"]);
        ok(complete(&node, &inner[0], 1, json!({})).await);
    }
    assert_eq!(get(&node, "quotas/q").await["usage"]["running"], 1);
}

#[tokio::test]
async fn borrower_keeps_the_slot_of_a_lender_that_ends() {
    let node = node().await;
    define(&node, "q", json!({"max": 1})).await;
    for (id, lender) in [("outer", None), ("inner", Some("outer")), ("next", None)] {
        ok(permit(&node, id, "q", lender).await);
    }
    ok(complete(&node, "outer", 1, json!({})).await);
    assert_eq!(active(&node).await, ["inner"]);
    assert_eq!(get(&node, "quotas/q").await["usage"]["running"], 1);
    ok(complete(&node, "inner", 1, json!({})).await);
    assert_eq!(active(&node).await, ["next"]);
}

#[tokio::test]
async fn related_permit_inherits_the_tenant_and_is_explained_without_borrowers() {
    let node = node().await;
    define(&node, "org", json!({"max": 1})).await;
    for (name, parents) in [
        ("chat", json!(["org"])),
        ("embed", json!(["org"])),
        ("db", json!([])),
    ] {
        define(&node, name, json!({"parents": parents})).await;
    }
    let outer = json!({"quota": "chat", "tenant": "acme", "confirm": true, "lease_s": 3600});
    ok(submit(&node, "outer", outer).await);
    for (quota, tenant) in [("embed", json!("acme")), ("db", Value::Null)] {
        assert_eq!(
            ok(permit(&node, quota, quota, Some("outer")).await)["tenant"],
            tenant
        );
    }
    ok(permit(&node, "waiting", "embed", Some("outer")).await);
    let why = get(&node, "jobs/waiting/why").await;
    let mut gates = why["gates"].as_array().expect("gates").iter();
    let closed = gates
        .find(|gate| gate["open"] == false)
        .expect("a closed gate");
    assert_eq!(closed["holders"], json!(["outer"]));
}

#[track_caller]
fn assert_deadlock(response: &Response, quota: &str) {
    let problem = response.json();
    assert_eq!(response.outcome(), (429, "concurrency_limited".into()));
    assert_eq!(problem["job"]["deadlock"], quota);
    let cause = format!(r#"deadlock: it needs a slot of quota \"{quota}\""#);
    assert_says(&problem["detail"], &cause);
    assert_eq!(problem.get("retry_after_ms"), None);
    assert_eq!(response.header("retry-after"), None);
}

/// `a` and `b` each hold a slot of their quota, and `b-in-a` waits.
async fn almost_deadlocked(b_max: u64) -> Node {
    let node = node().await;
    for (name, max) in [("a", 1), ("b", b_max)] {
        define(&node, name, json!({"max": max})).await;
        ok(permit(&node, name, name, None).await);
    }
    for n in 1..b_max {
        ok(permit(&node, &format!("b-{n}"), "b", None).await);
    }
    let waiting = ok(permit(&node, "b-in-a", "b", Some("a")).await);
    assert_eq!(waiting["state"], "queued");
    node
}

#[tokio::test]
async fn deadlock_refuses_the_submission_and_its_repeat() {
    let node = almost_deadlocked(1).await;
    for _ in 0..2 {
        assert_deadlock(&permit(&node, "a-in-b", "a", Some("b")).await, "a");
    }
    ok(complete(&node, "b", 1, json!({})).await);
    let job = get(&node, "jobs/b-in-a").await;
    assert_eq!(
        (&job["state"], job.get("deadlock")),
        (&json!("active"), None)
    );
}

#[tokio::test]
async fn later_deadlock_ends_a_long_poll_and_a_watch() {
    let node = almost_deadlocked(2).await;
    let body = json!({"id": "a-in-b", "quota": "a", "borrows": "b", "executor": "caller",
                      "confirm": true, "lease_s": 3600});
    let close_cycle = async {
        node.until_long_polls(1).await;
        define(&node, "b", json!({"max": 1})).await;
        ok(complete(&node, "b-1", 1, json!({})).await);
    };
    let (response, ()) = tokio::join!(node.post("/v1/jobs?wait=start", body), close_cycle);
    assert_deadlock(&response, "a");

    let watch = json!({"new": true, "start": ["a-in-b"], "wait_ms": 0});
    let reports = ok(node.post("/v1/watches/w", watch).await);
    assert_eq!(reports["jobs"][0]["reason"], "concurrency_limited");
    assert_eq!(reports["retry_after_ms"].get("a-in-b"), None);
}

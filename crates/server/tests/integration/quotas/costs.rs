//! Costs on submissions (S62, S64).

use super::*;

fn costing(cost: u64, mode: &str) -> Value {
    json!({"limits": [rate("k", 100, mode)], "cost": {"rate:k": cost}})
}

#[tokio::test]
async fn a_start_takes_its_cost() {
    let node = node().await;
    let first = submit(&node, "a", costing(60, "skip")).await;
    let header = first.header("ratelimit").expect("a header");
    assert!(header.starts_with("\"rate:k\";r=40;"), "{header}");
    assert_eq!(ok(first)["cost"], json!({"rate:k": 60}));
    assert_eq!(get(&node, "windows/rate:k").await["count"], 60);
    assert_eq!(get(&node, "jobs").await["items"][0]["cost"]["rate:k"], 60);

    let second = submit(&node, "b", costing(41, "skip")).await;
    assert_eq!(second.outcome(), (429, "rate_limited".to_owned()));
    assert_says(
        &second.json(),
        "the cost is 41, but rate:k has 40 left of 100 per 3600 s",
    );
    assert!(second.json()["retry_after_ms"].as_u64() > Some(3_000_000));

    assert_eq!(submit(&node, "a", costing(60, "skip")).await.status, 201);
    let changed = submit(&node, "a", costing(1, "skip")).await;
    assert_eq!(changed.json()["code"], "id_conflict");
}

#[tokio::test]
async fn why_shows_the_cost_and_the_reservation() {
    let node = node().await;
    for (id, cost, state) in [
        ("a", 60, "starting"),
        // It needs the whole window, so any other start would delay it (S92).
        ("big", 100, "queued"),
        ("small", 1, "queued"),
    ] {
        assert_eq!(
            ok(submit(&node, id, costing(cost, "wait")).await)["state"],
            state
        );
    }
    let big = get(&node, "jobs/big/why").await["gates"][1].take();
    assert_eq!(
        (&big["cost"], &big["open"]),
        (&json!(100), &json!(false)),
        "{big}"
    );
    let small = get(&node, "jobs/small/why").await["gates"][1].take();
    assert_eq!(
        (small.get("cost"), &small["reserved_by"]),
        (None, &json!("big")),
        "{small}"
    );
    let skipped = submit(&node, "c", costing(2, "skip")).await;
    assert_says(&skipped.json(), "rate:k is reserved for job");
}

#[tokio::test]
async fn batches_dry_runs_and_long_polls_keep_the_fields() {
    let node = node().await;
    let mut job = costing(60, "wait");
    (job["executor"], job["tenant"]) = (json!("caller"), json!("acme"));
    let single = ok(node.post("/v1/jobs?dry_run=true", job.clone()).await);
    assert_eq!(
        (&single["tenant"], &single["gates"][1]["cost"]),
        (&json!("acme"), &json!(60))
    );

    let batch = json!({"jobs": [job, job, {"cost": {"rate:k": 0}}]});
    let dry = ok(node.post("/v1/jobs?dry_run=true", batch.clone()).await)["results"].take();
    assert_eq!(dry[0]["why"]["state"], "starting");
    assert_eq!(dry[1]["why"]["state"], "queued");
    let real = ok(node.post("/v1/jobs?wait=start&timeout_s=0", batch).await)["results"].take();
    for (index, status) in [(0, 201), (1, 202)] {
        assert_eq!(real[index]["status"], status);
        assert_eq!(real[index]["job"]["tenant"], "acme");
        assert_eq!(real[index]["job"]["cost"]["rate:k"], 60);
    }
    for results in [dry, real] {
        assert_eq!(results[2]["problem"]["field"], "jobs[2].cost.rate:k");
    }
}

#[tokio::test]
async fn a_plain_job_has_no_new_fields() {
    let node = node().await;
    let job = ok(submit(&node, "j", json!({"limits": [rate("k", 1, "wait")]})).await);
    let views = json!([job, get(&node, "pools").await, get(&node, "windows").await]).to_string();
    for field in ["cost", "tenant", "inherit_rates", "throttles", "backoff"] {
        assert!(!views.contains(field), "{views}");
    }
}

#[tokio::test]
async fn invalid_options_submit_nothing() {
    let node = node().await;
    let many: serde_json::Map<_, _> = (0..17).map(|n| (format!("rate:{n}"), json!(1))).collect();
    for (field, value, path) in [
        ("cost", json!(5), "cost"),
        ("cost", json!(many), "cost"),
        ("cost", json!({"rate:k": 0}), "cost.rate:k"),
        ("cost", json!({"rate:k": 1.5}), "cost.rate:k"),
        ("cost", json!({"rate:k": 101}), "cost"),
        ("cost", json!({"rate:other": 1}), "cost"),
        ("cost", json!({"k": 1}), "cost"),
        ("tenant", json!(""), "tenant"),
        ("tenant", json!("x".repeat(129)), "tenant"),
        ("tenant", json!(7), "tenant"),
        ("inherit_rates", json!("no"), "inherit_rates"),
    ] {
        let body = json!({"limits": [rate("k", 100, "wait")], field: value});
        let problem = submit(&node, "j", body).await.json();
        assert_eq!(problem["code"], "invalid_request", "{value}: {problem}");
        let named = problem["field"].as_str().expect("a field");
        assert!(named.starts_with(path), "{value}: {problem}");
    }
    assert_eq!(get(&node, "jobs").await["items"], json!([]));
}

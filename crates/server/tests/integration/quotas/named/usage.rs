//! The usage history, budgets that run out, and their metrics (S102–S104).

use super::*;

const USAGE: &str = "/v1/usage/cap:llm";

async fn charge(node: &Node, tenant: Option<&str>, count: u64) {
    let mut body = tokens(count);
    body["tenant"] = json!(tenant);
    ok(node.post("/v1/quotas/llm/charge", body).await);
}

fn text(response: &Response) -> String {
    String::from_utf8_lossy(&response.bytes).into_owned()
}

#[tokio::test]
async fn totals_divide_into_points_and_tenants() {
    let node = node_with(llm()).await;
    let job = json!({"quota": "llm", "tenant": "other", "cost": {"tokens": 500}, "confirm": true});
    ok(submit(&node, "j", job).await);
    ok(complete(&node, "j", 1, tokens(200)).await);
    for (tenant, count) in [(Some("=1+1"), 300), (None, 7)] {
        charge(&node, tenant, count).await;
    }

    let history = get(&node, "usage/cap:llm?by=tenant&step=minute").await;
    let names = json!({"pool": "cap:llm", "quota": "llm", "step": "minute", "step_s": 60});
    assert_fields(&history, &names);
    let total = json!({"starts": 3, "units": {"requests": 3, "tokens": 507}, "peak_running": 1});
    assert_fields(&history["total"], &total);
    let peak = json!({"rate": "tokens/3600s", "unit": "tokens", "used": 507, "limit": 1000});
    assert_eq!(history["total"]["peaks"][1], peak);
    let points = history["points"].as_array().expect("points");
    assert_eq!(points[0]["at"], history["since"]);
    let starts = points.iter().filter_map(|it| it["starts"].as_u64());
    assert_eq!(starts.sum::<u64>(), 3);
    assert_eq!(history["tenants"][1]["tenant"], "other");
    assert_eq!(history["other"]["units"]["tokens"], 7);

    let csv = node.get(&format!("{USAGE}?by=tenant&format=csv")).await;
    assert_eq!(csv.header("content-type"), Some("text/csv; charset=utf-8"));
    let expected = [
        "tenant,kind,starts,units:requests,units:tokens,failures,throttles,backoffs,wait_mean_ms,\
         wait_max_ms,denials,since,until,incomplete",
        "\"'=1+1\",tenant,1,1,300,0,0,0,0,0,0,",
        "\"other\",tenant,1,1,200,0,0,0,0,0,0,",
        ",other,1,1,7,0,0,0,0,0,0,",
    ];
    let csv = text(&csv);
    assert_eq!(csv.matches("\r\n").count(), expected.len(), "{csv}");
    for (line, start) in csv.lines().zip(expected) {
        assert!(line.starts_with(start), "{csv}");
    }

    assert_eq!(node.delete(QUOTA).await.status, 204);
    let deleted = get(&node, "usage/cap:llm").await;
    assert_fields(
        &deleted,
        &json!({"quota": null, "tenants": null, "step": "hour"}),
    );
    assert_fields(&deleted["total"], &total);
}

#[tokio::test]
async fn ranges_are_cut_and_bad_requests_explained() {
    let node = node_with(llm()).await;
    let all = "since=1970-01-01T00:00:00Z&until=9999-12-31T00:00:00Z&step=minute";
    let history = get(&node, &format!("usage/cap:llm?{all}")).await;
    assert!((1..10).contains(&history["points"].as_array().expect("points").len()));
    for outside in ["until=2001-01-01T00:00:00Z", "since=9000-01-01T00:00:00Z"] {
        let history = get(&node, &format!("usage/cap:llm?{outside}")).await;
        assert_eq!(history["points"], json!([]));
        assert!(history["recorded_since"].is_string());
    }
    for (target, field) in [
        ("cap:llm?since=yesterday", "since"),
        (
            "cap:llm?since=2030-01-02T00:00:00Z&until=2030-01-01T00:00:00Z",
            "until",
        ),
        ("cap:llm?step=week", "step"),
        ("cap:llm?by=event", "by"),
        ("job:j", "id"),
        ("llm", "id"),
    ] {
        assert_invalid(&node.get(&format!("/v1/usage/{target}")).await, field);
    }

    ok(node.put("/v1/events/idle", json!({})).await);
    let idle = json!({"points": [], "recorded_since": null});
    assert_fields(&get(&node, "usage/event:idle").await, &idle);
    ok(node.put("/v1/events/shared", json!({"quota": "llm"})).await);
    for (id, hint) in [
        ("event:shared", "cap:llm"),
        ("cap:typo", "no usage history"),
    ] {
        let response = node.get(&format!("/v1/usage/{id}")).await;
        assert_eq!(response.status, 404);
        assert_says(&response.json(), hint);
    }
}

#[tokio::test]
async fn budget_and_counters_reach_the_metrics() {
    let options = Options {
        metrics_pools: 10,
        ..Options::default()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    let monthly = json!({"rates": [{"unit": "tokens", "count": 1000, "period": "month"}]});
    ok(node.put(QUOTA, monthly).await);
    let rate = async || get(&node, "quotas/llm").await["usage"]["rates"][0].take();
    assert_eq!(rate().await["runs_out_at"], Value::Null);
    charge(&node, Some("acme"), 990).await;
    let rate = rate().await;
    let runs_out_at = rate["runs_out_at"].as_str().expect("a time");
    assert!(Some(runs_out_at) < rate["resets_at"].as_str());
    assert!(get(&node, "usage/cap:llm").await["rates"][0]["runs_out_at"].is_string());

    // The pool of this event is gone when its job has ended, but its counters stay.
    ok(node.put("/v1/events/e", json!({})).await);
    ok(submit(&node, "j", json!({"event": "e", "confirm": true})).await);
    let failure = json!({"attempt": 1, "code": 3});
    ok(node.post("/v1/jobs/j/completed", failure).await);
    let metrics = text(&node.get("/metrics").await);
    for series in [
        "fermata_pool_starts_total{pool=\"cap:llm\"} 1\n",
        "fermata_pool_units_total{pool=\"cap:llm\",unit=\"tokens\"} 990\n",
        "fermata_pool_failures_total{pool=\"cap:llm\"} 0\n",
        "fermata_pool_failures_total{pool=\"event:e\"} 1\n",
        "fermata_pool_budget_runs_out_seconds{period=\"month\",pool=\"cap:llm\",unit=\"tokens\"} ",
    ] {
        assert!(metrics.contains(series), "{series} is not in {metrics}");
    }
    assert!(!metrics.contains("acme"), "{metrics}");
}

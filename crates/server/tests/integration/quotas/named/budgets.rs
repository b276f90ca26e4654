//! Credits, billing months and denials (S151–S154).

use fermata_pool::command::{Command, TimeChange};
use fermata_pool::time::{Instant, Stamp};

use super::*;

const CREDITS: &str = "/v1/quotas/llm/credits";

fn monthly(count: u64, starts_on: u8) -> Value {
    let rates = json!([{"unit": "tokens", "count": count, "period": "month",
                        "time_zone": "Asia/Kolkata", "starts_on": starts_on}]);
    json!({"rates": rates, "per_tenant": {"rates": rates}})
}

/// Moves to noon of UTC on a day of the year 2100, and stores the quota with the calendars of that day.
async fn go_to(node: &Node, day: u64, quota: Value) {
    let at = Instant::from_ms(4_102_444_800_000).plus_s((day - 1) * 86_400 + 43_200);
    let change = TimeChange::new(Stamp::utc(at), Vec::new());
    let command = Command::SetTime(Box::new(change));
    node.replica.propose(command).await.expect("a leader");
    ok(node.put(QUOTA, quota).await);
}

async fn charge(node: &Node, tenant: &str, count: u64) {
    let body = json!({"tenant": tenant, "cost": {"tokens": count}});
    ok(node.post("/v1/quotas/llm/charge", body).await);
}

async fn month(node: &Node, month: &str) -> Value {
    let report = get(node, &format!("usage/cap:llm?month={month}&by=tenant")).await;
    assert_eq!(report.get("incomplete"), None, "{report}");
    report
}

#[tokio::test]
async fn ended_months_keep_their_bounds_and_leave_no_day_out() {
    let node = node().await;
    // 10 January, 10 February and 20 February, and then 10 and 20 March with another billing day.
    for (day, starts_on, count) in [(10, 1, 1), (41, 1, 20), (51, 15, 300), (69, 15, 4_000)] {
        go_to(&node, day, monthly(10_000, starts_on)).await;
        charge(&node, "acme", count).await;
    }
    go_to(&node, 79, monthly(10_000, 15)).await;
    charge(&node, "acme", 50_000).await;
    go_to(&node, 200, monthly(10_000, 15)).await;
    let months = [
        ("2100-01", "2099-12-31T18:30:00.000Z", 1),
        ("2100-02", "2100-01-31T18:30:00.000Z", 4_320),
        ("2100-03", "2100-03-14T18:30:00.000Z", 50_000),
    ];
    for (name, since, count) in months {
        let report = month(&node, name).await;
        assert_eq!(report["since"], since, "{report}");
        assert_eq!(report["total"]["units"]["tokens"], count, "{report}");
        assert_eq!(report["tenants"][0]["units"]["tokens"], count, "{report}");
    }
}

#[tokio::test]
async fn tenant_with_a_billing_day_has_its_own_month() {
    let node = node().await;
    go_to(&node, 10, monthly(10_000, 1)).await;
    let assignment = json!({"starts_on": 17});
    ok(node.put("/v1/quotas/llm/tenants/acme", assignment).await);
    for (day, count) in [(10, 1), (20, 20), (41, 300)] {
        go_to(&node, day, monthly(10_000, 1)).await;
        charge(&node, "acme", count).await;
    }
    let tenant = get(&node, "quotas/llm/tenants").await;
    assert_eq!(tenant["items"][0]["rates"][0]["used"], 320, "{tenant}");
    let january = month(&node, "2100-01").await;
    assert_eq!(january["total"]["units"]["tokens"], 21);
    let own = json!({"since": "2100-01-16T18:30:00.000Z", "units": {"requests": 2, "tokens": 320}});
    assert_fields(&january["tenants"][0], &own);
}

async fn csv(node: &Node, query: &str) -> Vec<String> {
    let path = format!("/v1/usage/cap:llm?format=csv&{query}");
    let response = node.get(&path).await;
    let text = String::from_utf8_lossy(&response.bytes);
    text.lines().map(String::from).collect()
}

#[tokio::test]
async fn billing_day_of_a_new_tenant_adds_nothing_to_an_ended_month() {
    let node = node().await;
    for (day, tenant) in [(5, "old"), (33, "early")] {
        go_to(&node, day, monthly(10_000, 1)).await;
        charge(&node, tenant, 3).await;
    }
    let january = csv(&node, "month=2100-01&by=tenant").await;
    // 10 and 20 February.
    for (day, tenant) in [(41, "new"), (51, "early")] {
        go_to(&node, day, monthly(10_000, 1)).await;
        let path = format!("/v1/quotas/llm/tenants/{tenant}");
        ok(node.put(&path, json!({"starts_on": 17})).await);
        charge(&node, tenant, 500).await;
    }
    assert_eq!(csv(&node, "month=2100-01&by=tenant").await, january);
    let february = month(&node, "2100-02").await;
    let tokens = [0, 1].map(|row| &february["tenants"][row]["units"]["tokens"]);
    assert_eq!(tokens, [503, 500]);
}

#[tokio::test]
async fn csv_has_every_unit_and_the_days_that_are_no_longer_kept() {
    let node = node().await;
    go_to(&node, 5, monthly(10_000, 1)).await;
    let assignment = json!({"starts_on": 17});
    ok(node.put("/v1/quotas/llm/tenants/acme", assignment).await);
    for (day, tenant, count) in [(41, "acme", 9), (56, "bob", 1_000)] {
        go_to(&node, day, monthly(10_000, 1)).await;
        charge(&node, tenant, count).await;
    }
    // The quota's own January is empty.
    let january = csv(&node, "month=2100-01&by=tenant").await;
    assert!(january[0].starts_with("tenant,kind,starts,units:requests,units:tokens,"));
    assert!(
        january[1].starts_with("\"acme\",tenant,1,1,9,"),
        "{january:?}"
    );
    for day in [80, 120] {
        go_to(&node, day, monthly(10_000, 1)).await;
        let rows = csv(&node, "month=2100-02").await;
        let tokens = rows[1..].iter().map(|row| {
            assert!(row.ends_with(",expired"), "{rows:?}");
            row.split(',').nth(3).unwrap().parse::<u64>().unwrap()
        });
        assert_eq!(tokens.sum::<u64>(), 1_009, "{rows:?}");
    }
}

#[tokio::test]
async fn credit_is_safe_to_repeat_and_bad_input_changes_nothing() {
    let node = node().await;
    go_to(&node, 10, monthly(100, 1)).await;
    let budget = |unit, count: u64| json!({"unit": unit, "period": "month", "count": count});
    let grant = async |rates: Value| {
        let (headers, body) = ([("idempotency-key", "order")], json!({"rates": rates}));
        node.json(Method::POST, CREDITS, &headers, body).await
    };
    let partly_unknown = grant(json!([budget("tokens", 5), budget("rows", 5)])).await;
    assert_eq!(partly_unknown.status, 400);
    assert_invalid(&grant(json!([budget("tokens", 0)])).await, "rates[0].count");
    for _ in 0..2 {
        let view = ok(grant(json!([budget("tokens", 50)])).await);
        assert_fields(&view["rates"][0], &json!({"limit": 150, "credit": 50}));
    }
    let other = grant(json!([budget("tokens", 51)])).await;
    assert_eq!(other.outcome(), (409, "id_conflict".into()));

    go_to(&node, 41, monthly(100, 1)).await;
    let quota = get(&node, "quotas/llm").await;
    assert_eq!(quota["usage"]["rates"][0]["limit"], 100);
}

#[tokio::test]
async fn denials_are_counted_by_tenant_and_show_in_the_status() {
    let node = node_with(json!({"per_tenant": llm()})).await;
    let take = json!({"tenant": "acme", "cost": {"tokens": 500}});
    let takes = (0..100).map(|_| crate::batch::item("quotas/llm/take", take.clone()));
    crate::batch::send(&node, takes).await;
    let path = "/v1/usage/cap:llm?by=tenant";
    let report = node.until(path, |it| it["total"]["denials"] == 98).await;
    assert_fields(&report["tenants"][0], &json!({"starts": 2, "denials": 98}));
    let quota = get(&node, "quotas/llm").await;
    let status = json!({"status": "at_limit", "recent_denials": 98});
    assert_fields(&quota["usage"], &status);
}

#[tokio::test]
async fn replacement_is_one_audited_step_and_a_pause_names_its_actor() {
    let node = node_with(json!({"plans": {"gold": {}}})).await;
    let path = "/v1/quotas/llm/tenants/acme";
    let both = json!({"plan": "gold", "starts_on": 17});
    ok(node.put(path, both).await);
    let day_only = json!({"starts_on": 17, "replace": true});
    let tenant = ok(node.put(path, day_only).await);
    assert_fields(&tenant, &json!({"plan": null, "starts_on": 17}));
    let pause = json!({"for_s": 60});
    ok(node.post("/v1/quotas/llm/backoff", pause).await);
    let audit = get(&node, "audit?limit=4").await;
    let records = audit["items"].as_array().expect("records");
    let operations = Vec::from_iter(records.iter().map(|it| it["operation"].clone()));
    assert_eq!(
        operations,
        ["back_off", "assign_plan", "assign_plan", "put_quota"]
    );
    assert_eq!(records[0]["actor"], "anonymous@127.0.0.1");
}

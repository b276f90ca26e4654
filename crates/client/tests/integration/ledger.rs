//! Credits, billing days and usage reports against a fake node.

use fermata_api::credits::ClearCreditsRequest;
use fermata_api::named_quotas::{Period, PlanAssignment, QuotaRate};
use fermata_api::usage::{Month, UsageGap, UsageGroup, UsageQuery};
use serde_json::json;

use crate::fake_node::connect;
use crate::newer_servers::samples;
use crate::quotas::respond;

fn amount() -> QuotaRate {
    QuotaRate::per_period(50, Period::Month).with_unit("microusd")
}

fn november() -> UsageQuery {
    let mut query = UsageQuery::default();
    (query.month, query.by) = (Month::parse("2026-11"), Some(UsageGroup::Tenant));
    query
}

#[tokio::test]
async fn retried_credit_keeps_its_key() {
    let (mut node, client) = connect().await;
    let credit = client.credit_quota("a/b").rate(amount());
    let credit = credit.tenant("acme").note("top-up");
    let body = json!({"tenant": "acme", "note": "top-up",
        "rates": [{"unit": "microusd", "period": "month", "count": 50}]});
    let mut keys = Vec::new();
    for credit in [credit.clone(), credit.clone(), credit.idempotency_key("k")] {
        let (view, ()) = tokio::join!(Box::pin(credit.send()), async {
            let lost = node.next_request().await;
            let key = lost.headers["idempotency-key"].clone();
            lost.disconnect();
            let retry = node.next_request().await;
            assert_eq!(retry.target, "/v1/quotas/a%2Fb/credits");
            assert_eq!(retry.headers["idempotency-key"], key);
            assert_eq!(retry.body, body);
            retry.respond(200, &samples()["credit"][0]);
            keys.push(key);
        });
        assert_eq!(view.unwrap().rates[0].credit, 50);
    }
    assert_ne!(keys[0], keys[1]);
    assert_eq!(keys[2], "k");
}

#[tokio::test]
async fn clearing_credits_names_the_budgets() {
    let (mut node, client) = connect().await;
    let mut request = ClearCreditsRequest::default();
    request.rates = vec![amount().into()];
    let response = json!({"quota": "q", "rates": []});
    let (view, body) = tokio::join!(
        client.clear_quota_credits("q", &request),
        respond(&mut node, "/q/credits/clear", 200, response)
    );
    assert_eq!(view.unwrap().quota, "q");
    assert_eq!(
        body,
        json!({"rates": [{"unit": "microusd", "period": "month"}]})
    );
}

#[tokio::test]
async fn billing_day_is_assigned_without_a_plan() {
    let (mut node, client) = connect().await;
    let mut assignment = PlanAssignment::default();
    assignment.starts_on = Some(17);
    let response = samples()["assignment"][0].take();
    let (usage, body) = tokio::join!(
        client.assign_tenant("q", "a/b", &assignment),
        respond(&mut node, "/q/tenants/a%2Fb", 200, response)
    );
    assert_eq!(body, json!({"starts_on": 17}));
    assert_eq!(usage.unwrap().overrides[0].value, 150);
}

#[tokio::test]
async fn csv_is_returned_unchanged() {
    let (mut node, client) = connect().await;
    let (query, sent) = (november(), "tenant,kind\r\n\"é\",tenant\r\n");
    let (csv, ()) = tokio::join!(client.usage_csv("cap:q", &query), async {
        let request = node.next_request().await;
        let (_, fields) = request.target.split_once('?').unwrap();
        let mut fields = Vec::from_iter(fields.split('&'));
        fields.sort_unstable();
        assert_eq!(fields, ["by=tenant", "format=csv", "month=2026-11"]);
        request.respond_text(200, sent);
    });
    assert_eq!(csv.unwrap(), sent);
}

#[tokio::test]
async fn unknown_gaps_still_read_as_incomplete() {
    let (mut node, client) = connect().await;
    let mut response = samples()["usage"][0].take();
    response["incomplete"] = json!(["novel", "newer"]);
    let query = november();
    let (history, _) = tokio::join!(
        client.usage("cap:q", &query),
        respond(&mut node, "", 200, response)
    );
    assert_eq!(history.unwrap().incomplete, [UsageGap::Expired]);
}

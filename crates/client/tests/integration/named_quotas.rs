//! Quota definitions, takes and charges against a fake node.

use std::time::Duration;

use fermata_api::named_quotas::{Period, Quota, QuotaRate};
use fermata_api::problem::ErrorCode;
use fermata_api::query::PageQuery;
use fermata_client::ClientError;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::fake_node::connect;
use crate::quotas::{problem, respond};

const HOUR: Duration = Duration::from_secs(3_600);

fn receipt() -> Value {
    json!({"quota": "q", "usage": {"running": 0, "queued": 0, "rates": []}})
}

#[tokio::test]
async fn definitions_carry_their_revisions() {
    let (mut node, client) = connect().await;
    let stored = json!({"name": "a/b", "queue": 5, "rates": [], "revision": 7});
    let serve = async {
        respond(&mut node, "/v1/quotas", 200, json!({"items": [stored]})).await;
        respond(&mut node, "/v1/quotas/a%2Fb", 200, stored.clone()).await;
        let put = respond(&mut node, "/v1/quotas/a%2Fb", 200, stored.clone()).await;
        assert_eq!(put["revision"], 7);
        assert_eq!(
            put["rates"],
            json!([{"unit": "tokens", "count": 9, "period": "month"}])
        );
        let tenant = json!({"tenant": "acme", "running": 1, "queued": 0, "rates": []});
        respond(&mut node, "/a%2Fb/tenants", 200, json!({"items": [tenant]})).await;
        let delete = node.next_request().await;
        assert_eq!(delete.method, "DELETE");
        assert_eq!(delete.headers["if-match"], "\"7\"");
        delete.respond(412, &problem("revision_conflict", 412));
    };
    let requests = async {
        let all = PageQuery::default();
        let mut quota = client.list_quotas(&all).await.unwrap().items.remove(0);
        quota.rates = vec![QuotaRate::per_period(9, Period::Month).with_unit("tokens")];
        client.put_quota("a/b", &quota).await.unwrap();
        let tenants = client.quota_tenants("a/b", &all).await.unwrap();
        assert_eq!(tenants.items[0].tenant, "acme");
        let error = client.delete_quota_if("a/b", 7).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::RevisionConflict));
    };
    tokio::join!(serve, Box::pin(requests));
}

#[tokio::test]
async fn newer_quota_is_read_but_not_overwritten() {
    let (mut node, client) = connect().await;
    let rates = json!([{"count": 1, "period": "year", "novel": 1}, {"count": 2, "per_seconds": 1}]);
    let stored = json!({"rates": rates, "per_tenant": {"rates": rates, "novel": 1}, "revision": 7});
    let (quota, _) = tokio::join!(
        client.get_quota("q"),
        respond(&mut node, "/q", 200, stored.clone())
    );
    let quota: Quota = quota.unwrap();
    assert_eq!(quota.rates[0].period, None);
    assert_eq!(quota.rates[1], QuotaRate::new(2, 1));
    assert_eq!(quota.per_tenant.as_ref().unwrap().rates, quota.rates);
    let (put, _) = tokio::join!(
        client.put_quota("q", &quota),
        respond(&mut node, "/q", 200, stored)
    );
    assert!(
        matches!(put, Err(ClientError::InvalidRequest(_))),
        "{put:?}"
    );
}

#[tokio::test]
async fn retried_take_and_charge_keep_their_keys() {
    let (mut node, client) = connect().await;
    let serve = async {
        let mut keys = Vec::new();
        for target in ["/v1/quotas/q/take?timeout_s=", "/v1/quotas/q/charge"] {
            let lost = node.next_request().await;
            let key = lost.headers["idempotency-key"].clone();
            lost.disconnect();
            let retry = node.next_request().await;
            assert!(retry.target.starts_with(target), "{}", retry.target);
            assert_eq!(retry.headers["idempotency-key"], key);
            assert_eq!(retry.body, json!({"cost": {"tokens": 7}, "tenant": "acme"}));
            retry.respond(200, &receipt());
            keys.push(key);
        }
        assert_ne!(keys[0], keys[1]);
    };
    let requests = async {
        let take = client.take_quota("q").cost("tokens", 7).tenant("acme");
        assert!(take.timeout(HOUR).send().await.unwrap().is_granted());
        let charge = client.charge_quota("q").cost("tokens", 7).tenant("acme");
        assert_eq!(charge.send().await.unwrap().quota, "q");
    };
    tokio::join!(serve, Box::pin(requests));
}

#[tokio::test]
async fn cancelled_take_returns_its_final_outcome() {
    let (mut node, client) = connect().await;
    let mut denial = problem("rate_limited", 429);
    denial["retry_after_ms"] = 1_500.into();
    let pause = Some(Duration::from_millis(1_500));
    for (status, response, retry_after) in [(429, denial, pause), (200, receipt(), None)] {
        let (cancel, cancelled) = oneshot::channel();
        let take = client.take_quota("q").timeout(HOUR).idempotency_key("k");
        let take = Box::pin(take.send_until(async { cancelled.await.unwrap() }));
        let (outcome, ()) = tokio::join!(take, async {
            let _waiting = node.next_request().await;
            cancel.send(()).unwrap();
            let repeat = node.next_request().await;
            assert_eq!(repeat.target, "/v1/quotas/q/take");
            assert_eq!(repeat.headers["idempotency-key"], "k");
            repeat.respond(status, &response);
        });
        let outcome = outcome.unwrap();
        assert_eq!(outcome.is_granted(), status == 200);
        assert_eq!(outcome.retry_after(), retry_after);
    }
}

#[tokio::test]
async fn dropped_take_is_withdrawn() {
    let (mut node, client) = connect().await;
    let take = tokio::spawn(client.take_quota("q").timeout(Duration::MAX).send());
    let waiting = node.next_request().await;
    take.abort();
    let repeat = node.next_request().await;
    assert_eq!(repeat.target, "/v1/quotas/q/take");
    assert_eq!(
        repeat.headers["idempotency-key"],
        waiting.headers["idempotency-key"]
    );
}

#[tokio::test]
async fn assign_plan_sets_and_ends_an_assignment() {
    let (mut node, client) = connect().await;
    let target = "/v1/quotas/a%2Fb/tenants/c%2Fd";
    let serve = async {
        let put = node.next_request().await;
        assert_eq!((&*put.method, &*put.target), ("PUT", target));
        assert_eq!(put.body, json!({"plan": "pro"}));
        let tenant = json!({"tenant": "c/d", "running": 0, "queued": 0, "rates": []});
        put.respond(200, &tenant);
        let delete = node.next_request().await;
        assert_eq!((&*delete.method, &*delete.target), ("DELETE", target));
        delete.respond_text(204, "");
    };
    let requests = async {
        client.assign_plan("a/b", "c/d", Some("pro")).await.unwrap();
        client.assign_plan("a/b", "c/d", None).await.unwrap();
    };
    tokio::join!(serve, Box::pin(requests));
}

#[tokio::test]
async fn unassign_tenant_returns_the_tenant() {
    let (mut node, client) = connect().await;
    let tenant = json!({"tenant": "acme", "running": 0, "queued": 3, "rates": []}).to_string();
    let (usage, ()) = tokio::join!(client.unassign_tenant("q", "acme"), async {
        let delete = node.next_request().await;
        assert_eq!(delete.headers["prefer"], "return=representation");
        delete.respond_text(200, &tenant);
    });
    assert_eq!(usage.unwrap().queued, 3);
}

#[tokio::test]
async fn plan_gets_its_lifted_limits_and_ignores_a_newer_field() {
    let (mut node, client) = connect().await;
    let stored = json!({"plans": {"gold": {"weight": 2, "later": 1}}, "lifted": {"gold": ["max"]}});
    let (quota, ()) = tokio::join!(client.get_quota("q"), async {
        node.next_request().await.respond(200, &stored);
    });
    let gold = &quota.unwrap().plans["gold"];
    assert_eq!((gold.weight, &gold.none[..]), (2, &["max".to_owned()][..]));
}

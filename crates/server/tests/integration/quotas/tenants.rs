//! Tenants (S69).

use super::*;
use crate::stream::first;

#[tokio::test]
async fn rate_limited_tenant_does_not_block_others() {
    let node = node().await;
    let pool = json!({"type": "job", "amount": 10, "cap_key": "p"});
    for (id, tenant, state) in [
        ("a1", "a", "starting"),
        ("a2", "a", "queued"),
        ("a3", "a", "queued"),
        ("b1", "b", "starting"),
        ("b2", "b", "queued"),
    ] {
        let limits = json!([pool, {"type": "queue", "amount": 10}, rate(tenant, 1, "wait")]);
        let job = ok(submit(&node, id, json!({"tenant": tenant, "limits": limits})).await);
        assert_eq!(
            (&job["tenant"], &job["state"]),
            (&json!(tenant), &json!(state)),
            "{id}"
        );
    }
    assert_eq!(get(&node, "pools/cap:p").await["tenants"], 2);
    let waits_for = json!({"gate": "rate", "id": "rate:a"});
    let queue = json!({"tenant": "a", "waiting": 2, "head": "a2", "waits_for": waits_for});
    let page = get(&node, "pools/cap:p/tenants?limit=1").await;
    assert_eq!(page, json!({"items": [queue], "after": "a"}));
    assert_eq!(
        get(&node, "pools/cap:p/tenants?after=a").await["items"][0]["head"],
        "b2"
    );
    let why = get(&node, "jobs/b2/why").await;
    assert_eq!((&why["tenant"], &why["position"]), (&json!("b"), &json!(0)));

    let detail = first(&node, "pool", "pool=cap:p").await;
    assert_eq!(detail["row"]["tenants"], 2);
    assert_eq!(detail["tenant_queues"][0], queue);
    assert_eq!(detail["running"][1]["tenant"], "b");
}

#[tokio::test]
async fn only_an_existing_pool_lists_tenants() {
    let node = node().await;
    for id in ["cap:none", "rate:k"] {
        let response = node.get(&format!("/v1/pools/{id}/tenants")).await;
        assert_eq!(response.outcome(), (404, "unknown_pool".to_owned()));
    }
}

//! Each owner has its own idempotency keys (S111).

use fermata_pool::command::Command;
use fermata_pool::ledger::QuotaCredit;
use http::Method;

use super::*;

async fn post(node: &Node, key: &str, path: &str, name: &str, body: &Value) -> Response {
    let bearer = format!("Bearer {key}");
    let mut headers = vec![("idempotency-key", name)];
    headers.extend((!key.is_empty()).then_some(("authorization", &*bearer)));
    node.json(Method::POST, path, &headers, body.clone()).await
}

async fn submit(node: &Node, key: &str, name: &str) -> (u16, Value) {
    let response = post(node, key, "/v1/jobs", name, &json!({"executor": "caller"})).await;
    (response.status, response.json()["id"].clone())
}

async fn submitter(node: &Node, id: &str, owner: &str) -> String {
    node.create_key(id, json!({"role": "submitter", "owner": owner}))
        .await
}

#[tokio::test]
async fn two_owners_use_the_same_key_for_submissions_batches_and_takes() {
    let node = secured().await;
    let (a, b) = (
        submitter(&node, "a", "a").await,
        submitter(&node, "b", "b").await,
    );
    let rotated = submitter(&node, "b2", "b").await;
    let (of_a, of_b) = (
        submit(&node, &a, "order-1001").await,
        submit(&node, &b, "order-1001").await,
    );
    assert_eq!((of_a.0, of_b.0), (201, 201));
    assert_ne!(of_a.1, of_b.1);
    assert_eq!(submit(&node, &a, "order-1001").await.1, of_a.1);
    assert_eq!(submit(&node, &rotated, "\"order-1001\"").await.1, of_b.1);
    let changed = post(&node, &b, "/v1/jobs", "order-1001", &json!({})).await;
    assert_eq!(changed.outcome().1, "id_conflict");

    for (key, params) in [(&a, 1), (&b, 2), (&a, 1), (&rotated, 2)] {
        let job = json!({"executor": "caller", "params": {"n": params}});
        let batch = post(
            &node,
            key,
            "/v1/jobs",
            "batch",
            &json!({"jobs": [job, job]}),
        )
        .await;
        assert_eq!(batch.status, 200, "{}", batch.json());
    }
    assert_eq!(node.replica.read(|state| state.stats().submitted), 6);

    let quota = json!({"rates": [{"count": 100, "per_seconds": 3_600, "style": "sliding"}]});
    node.expect(200, ROOT, "PUT /v1/quotas/q", quota).await;
    let mut remaining = Vec::new();
    for action in ["take", "charge"] {
        for key in [&a, &b, &a, &rotated] {
            let path = format!("/v1/quotas/q/{action}");
            let receipt = post(&node, key, &path, action, &json!({})).await;
            assert_eq!(receipt.status, 200, "{}", receipt.json());
            remaining.push(receipt.json()["usage"]["rates"][0]["remaining"].clone());
        }
    }
    assert_eq!(json!(remaining), json!([99, 98, 98, 98, 97, 96, 96, 96]));
}

#[tokio::test]
async fn retry_takes_effect_once_across_a_first_key() {
    let node = Node::configured(1, Start::Bootstrap, options(AuthMode::Optional)).await;
    let key = submitter(&node, "a", "a").await;
    let anonymous = submit(&node, "", "one").await;
    assert_eq!(anonymous.0, 201);
    assert_eq!(submit(&node, &key, "one").await.1, anonymous.1);
    assert_eq!(node.replica.read(|state| state.stats().submitted), 1);
}

#[tokio::test]
async fn credit_ids_belong_to_their_owner_unless_they_predate_format_6() {
    let node = Node::configured(1, Start::Bootstrap, required()).await;
    let budget = json!({"rates": [{"count": 10, "period": "month"}]});
    node.expect(200, ROOT, "PUT /v1/quotas/q", budget.clone())
        .await;
    let mut keys = Vec::new();
    for (id, owner) in [("a", "a"), ("b", "b"), ("b2", "b")] {
        let key = json!({"role": "billing", "owner": owner, "capacity_keys": ["q"]});
        keys.push(node.create_key(id, key).await);
    }
    let is_repeat = async |key: usize, id| {
        let response = post(&node, &keys[key], "/v1/quotas/q/credits", id, &budget).await;
        assert_eq!(response.status, 200, "{}", response.json());
        response.json()["repeated"] == true
    };
    let old = node.replica.read(|state| QuotaCredit {
        quota: "q".into(),
        rates: state.quota("q").unwrap().definition.rates.clone(),
        // What the key "order 7" gave before owners had their own IDs.
        id: Some("key-0fc89f8ae19394b48debd6353bb9ad33".into()),
        ..QuotaCredit::default()
    });
    let stored = node.replica.propose(Command::CreditQuota(Box::new(old)));
    stored.await.unwrap();
    assert!(is_repeat(0, "order 7").await);
    for (key, expected) in [(0, false), (1, false), (0, true), (2, true)] {
        assert_eq!(is_repeat(key, "new").await, expected, "key {key}");
    }
}

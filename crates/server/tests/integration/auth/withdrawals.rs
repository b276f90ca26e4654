//! Who may withdraw a permit.

use serde_json::json;

use super::{ROOT, secured};

#[tokio::test]
async fn only_the_owner_withdraws_and_only_in_its_quotas() {
    let node = secured().await;
    for quota in ["PUT /v1/quotas/q", "PUT /v1/quotas/other"] {
        node.expect(200, ROOT, quota, json!({"max": 5})).await;
    }
    let submitter = json!({"role": "submitter", "capacity_keys": ["q"], "read": "all"});
    let owner = node.create_key("a", submitter.clone()).await;
    let stranger = node.create_key("b", submitter).await;
    let permit = json!({"id": "p", "quota": "q", "executor": "caller", "confirm": true});
    node.expect(201, &owner, "POST /v1/jobs", permit).await;
    let (withdraw, body) = ("POST /v1/jobs/p/withdraw", json!({"quota": "q"}));
    node.expect(403, &stranger, withdraw, body.clone()).await;
    let job = node.expect(200, &owner, withdraw, body.clone()).await;
    assert_eq!(job["result"], "cancelled");

    let unknown = "POST /v1/jobs/late/withdraw";
    node.expect(404, &owner, unknown, json!({"quota": "other"}))
        .await;
    node.expect(404, ROOT, "GET /v1/jobs/late", json!({})).await;
    node.expect(200, &owner, unknown, body).await;
}

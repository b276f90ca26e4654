//! Rights to takes, backoffs and job options (S58, S71, S73, S79, S86).

use super::*;

#[tokio::test]
async fn takes_and_backoffs_need_the_limits_right_and_a_binding() {
    let node = secured().await;
    let plain = node.create_key("p", json!({"role": "submitter"})).await;
    let mut body = json!({"role": "submitter", "limits": true});
    let unbound = node.create_key("u", body.clone()).await;
    (body["capacity_keys"], body["events"]) = (json!(["mine"]), json!(["mine"]));
    let bound = node.create_key("b", body).await;
    for (key, name, status) in [
        (&plain, "mine", 403),
        (&unbound, "other", 200),
        (&bound, "other", 403),
        (&bound, "mine", 200),
    ] {
        let take = json!({"count": 9, "per_seconds": 60});
        node.expect(status, key, &format!("POST /v1/rates/{name}/take"), take)
            .await;
        for prefix in ["rate", "cap", "event"] {
            let request = format!("POST /v1/windows/{prefix}:{name}/backoff");
            node.expect(status, key, &request, json!({"for_s": 60}))
                .await;
        }
    }
}

#[tokio::test]
async fn of_the_submission_options_only_inherit_rates_needs_a_right() {
    let node = secured().await;
    let plain = node.create_key("p", json!({"role": "submitter"})).await;
    let trusted = node
        .create_key("t", json!({"role": "submitter", "limits": true}))
        .await;
    let limits = json!([{"type": "rate", "key": "k", "count": 9, "per_seconds": 60}]);
    node.expect(200, ROOT, "PUT /v1/events/e", json!({"limits": limits}))
        .await;
    let job = json!({"id": "j", "event": "e", "executor": "caller", "tenant": "a", "cost": {"rate:k": 2}});
    node.expect(201, &plain, "POST /v1/jobs", job).await;
    node.expect(403, &trusted, "POST /v1/jobs/j/cancel", json!({}))
        .await;

    let job = json!({"event": "e", "executor": "caller", "inherit_rates": false});
    let denied = node
        .expect(403, &plain, "POST /v1/jobs", json!({"jobs": [job]}))
        .await;
    assert_eq!(denied["field"], "jobs[0].inherit_rates");
    node.expect(403, &plain, "POST /v1/jobs?dry_run=true", job.clone())
        .await;
    node.expect(201, &trusted, "POST /v1/jobs", job).await;
}

#[tokio::test]
async fn using_a_quota_needs_a_binding_but_no_right() {
    let node = secured().await;
    let plain = node.create_key("p", json!({"role": "submitter"})).await;
    let bound = json!({"role": "submitter", "capacity_keys": ["mine"]});
    let bound = node.create_key("b", bound).await;
    for (key, name, is_allowed) in [
        (&plain, "other", true),
        (&bound, "other", false),
        (&bound, "mine", true),
    ] {
        node.expect(200, ROOT, &format!("PUT /v1/quotas/{name}"), json!({}))
            .await;
        for (status, request, body) in [
            (200, format!("POST /v1/quotas/{name}/take"), json!({})),
            (200, format!("POST /v1/quotas/{name}/charge"), json!({})),
            (
                201,
                "POST /v1/jobs".to_owned(),
                json!({"quota": name, "executor": "caller"}),
            ),
        ] {
            node.expect(if is_allowed { status } else { 403 }, key, &request, body)
                .await;
        }
    }
}

//! Named quotas across a failover.

use fermata_e2e::{Cluster, DEADLINE, job_status, wait_for};
use http::Method;
use serde_json::json;

const QUOTA: &str = "/v1/quotas/vendor";
const HOLD: &str = "/v1/overrides/cap:vendor";

/// The leader dies right after it releases the waiting takes, so their responses may be lost.
#[tokio::test(flavor = "multi_thread")]
async fn failover_grants_no_take_or_permit_twice() {
    let mut cluster = Cluster::start().await;
    let (leader, survivor) = (cluster.leader().await, cluster.follower().await);
    let (api, http) = (cluster.api(survivor), cluster.http().clone());
    let take_url = cluster.url(survivor, &format!("{QUOTA}/take?timeout_s=20"));
    let rate = json!({"count": 100, "per_seconds": 3_600, "style": "sliding"});
    api.must_put(QUOTA, &json!({"max": 2, "rates": [rate]}))
        .await;
    let take = async |key: &str| {
        wait_for(&format!("take {key} is granted"), DEADLINE, async || {
            let request = http.request(Method::POST, &take_url);
            let response = request.header("idempotency-key", key).try_send().await?;
            assert!(!response.status.is_client_error(), "{}", response.json);
            response.status.is_success().then_some(())
        })
        .await;
    };
    let permit = async |id: &str| {
        let job_request = json!({
            "id": id, "quota": "vendor", "executor": "caller", "confirm": true, "lease_s": 3_600,
        });
        wait_for(&format!("{id} is launched"), DEADLINE, async || {
            let response = api.post("/v1/jobs", &job_request).await;
            assert!(!response.status.is_client_error(), "{}", response.json);
            let is_submitted = response.status.is_success();
            is_submitted.then(|| job_status(&response.json))
        })
        .await
    };
    let permits = async || [permit("a").await, permit("b").await, permit("c").await];
    let expected = ["active#1", "active#1", "queued"];
    assert_eq!(permits().await, expected);
    // A take does not wait for the job that waits for a slot.
    take("early").await;

    api.must_put(HOLD, &json!({"amount": 0})).await;
    let fail_over = async {
        wait_for("a job and three takes wait", DEADLINE, async || {
            (api.get(QUOTA).await.json["usage"]["queued"] == 4).then_some(())
        })
        .await;
        api.must_delete(HOLD).await;
        cluster.kill(leader).await;
    };
    tokio::join!(take("x"), take("y"), take("z"), fail_over);

    cluster.leader().await;
    for key in ["early", "x", "y", "z"] {
        take(key).await;
    }
    assert_eq!(permits().await, expected);
    api.must_post_job("a", "completed", &json!({"attempt": 1, "code": 0}))
        .await;
    assert_eq!(permits().await, ["complete:0", "active#1", "active#1"]);
    let usage = api.get(QUOTA).await.json["usage"].take();
    assert_eq!(
        (&usage["running"], &usage["queued"]),
        (&json!(2), &json!(0))
    );
    assert_eq!(usage["rates"][0]["used"], 7, "three permits and four takes");
}

//! Who may see and cancel the jobs that the cluster submits (S201).

use super::*;
use crate::schedules::{daily, pass_next_run};

/// Lets `stock` fire, and returns the path of its new job.
async fn fire(node: &Node) -> String {
    pass_next_run(node, 0).await;
    let running = async || {
        let job = |state: &fermata_pool::ClusterState| Some(state.schedule_state("stock")?.job?.1);
        node.replica.read(job)?;
        let page = node
            .expect(200, ROOT, "GET /v1/jobs?state=queued", json!({}))
            .await;
        Some(format!("/v1/jobs/{}", page["items"][0]["id"].as_str()?))
    };
    crate::harness::until("a scheduled job", running).await
}

#[tokio::test]
async fn scheduled_job_belongs_to_the_events_owner_or_to_nobody() {
    let node = secured().await;
    let unbound = node
        .create_key("unbound", json!({"role": "submitter"}))
        .await;
    let isolated =
        |owner| json!({"role": "submitter", "read": "own", "events": ["stock"], "owner": owner});
    let sales = node.create_key("sales-1", isolated("sales")).await;
    let other = node.create_key("other-1", isolated("other")).await;

    let event = json!({"schedule": daily(&node)});
    node.expect(200, ROOT, "PUT /v1/events/stock", event).await;
    let cancel = format!("POST {}/cancel", fire(&node).await);
    node.expect(403, &unbound, &cancel, json!({})).await;
    node.expect(404, &sales, &cancel, json!({})).await;
    node.expect(200, ROOT, &cancel, json!({})).await;

    let names = json!({"owner": "sales", "tenant": "acme", "notify": "alert"});
    node.expect(200, ROOT, "PUT /v1/events/stock", names).await;
    let cancel = format!("POST {}/cancel", fire(&node).await);
    node.expect(403, &unbound, &cancel, json!({})).await;
    node.expect(404, &other, &cancel, json!({})).await;
    let job = node.expect(200, &sales, &cancel, json!({})).await;
    assert_eq!(
        json!([job["owner"], job["tenant"]]),
        json!(["sales", "acme"])
    );

    let read = "GET /v1/events/stock?status=true&condition=true";
    let shown = node.expect(200, &other, read, json!({})).await;
    assert_eq!(shown["schedule_status"]["submitted"], 2);
    for hidden in ["sales", "acme", "alert"] {
        assert!(!shown.to_string().contains(hidden), "{shown}");
    }
}

//! A take leaves the queue unless something waits for it (S116).

use std::time::Duration;

use tokio::time::timeout;

use super::*;

const TAKE: &str = "/v1/quotas/llm/take?timeout_s=600";

/// Queues a take without waiting for it, and returns its id.
async fn queue(node: &Node, key: &str) -> String {
    let batch = json!({"requests": [{"path": TAKE, "body": tokens(10), "idempotency_key": key}]});
    let item = ok(node.post_until_known("/v1/batch", batch).await)["responses"][0].take();
    assert_eq!(item["status"], 202, "{item}");
    item["body"]["id"].as_str().expect("an id").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_takes_that_are_awaited_stay_in_the_queue() {
    let nodes = harness::three_nodes().await;
    let (leader, follower) = (&nodes[0], &nodes[1]);
    ok(leader.until_known(Method::PUT, QUOTA, llm()).await);
    ok(leader
        .post_until_known("/v1/quotas/llm/charge", tokens(1000))
        .await);

    let (watched, read) = (queue(leader, "watched").await, queue(leader, "read").await);
    let watch = async {
        loop {
            let body = json!({"new": true, "end": [watched], "wait_ms": 30_000});
            let jobs = ok(follower.post_until_known("/v1/watches/w", body).await)["jobs"].take();
            if let Some(job) = jobs.get(0) {
                return job["state"].clone();
            }
        }
    };
    let long_read = async {
        let path = format!("/v1/jobs/{read}?wait=end&timeout_s=600");
        follower
            .until_known(Method::GET, &path, Value::Null)
            .await
            .json()["state"]
            .take()
    };
    let long_polls = futures_util::future::join_all([leader, follower].map(|node| async move {
        let headers = [("idempotency-key", &*node.url)];
        node.json(Method::POST, TAKE, &headers, tokens(10))
            .await
            .status
    }));
    let abandon = async {
        leader
            .until("/v1/quotas/llm", |it| it["usage"]["queued"] == 4)
            .await;
        // Its lease ends after those that the others would have without renewals.
        let abandoned = queue(leader, "abandoned").await;
        // Reading the take itself would renew it.
        leader.until(QUOTA, |it| it["usage"]["queued"] == 4).await;
        assert_eq!(
            get(leader, &format!("jobs/{abandoned}")).await["reason"],
            "lease_expired"
        );
        let mut raised = llm();
        raised["rates"][1]["count"] = json!(9000);
        ok(leader.until_known(Method::PUT, QUOTA, raised).await);
    };
    let all = async { tokio::join!(watch, long_read, long_polls, abandon) };
    let (watched, read, statuses, ()) =
        timeout(Duration::from_secs(60), all).await.expect("an end");
    assert_eq!(
        (watched, read, statuses),
        (json!("complete"), json!("complete"), vec![200, 200])
    );
    assert_eq!(used(leader).await[1].as_u64().map(|it| it % 1000), Some(40));
}

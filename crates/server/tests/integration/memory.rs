//! The memory budget over HTTP (S56, S57).

use crate::harness::{self};
use fermata_api::routes::{JOBS, MEMORY, SETTINGS};
use serde_json::json;

const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn the_budget_is_validated_audited_and_kept_when_settings_are_replaced() {
    let node = harness::single_node().await;
    let settings = node.get(SETTINGS).await.json();
    for wrong in [json!(MIB - 1), json!(MIB * MIB + 1), json!(-1), json!("1G")] {
        let problem = node
            .put(MEMORY, json!({"budget_bytes": wrong}))
            .await
            .json();
        assert_eq!(problem["field"], "budget_bytes");
        assert!(
            problem["detail"]
                .to_string()
                .contains("1048576 to 1099511627776"),
            "{problem}"
        );
    }
    let view = node.put(MEMORY, json!({"budget_bytes": MIB})).await.json();
    assert_eq!(
        view,
        json!({"budget_bytes": MIB, "used_bytes": 0, "unfinished_bytes": 0})
    );
    let record = &node.get("/v1/audit").await.json()["items"][0];
    assert_eq!(
        record["change"],
        "changed: budget_bytes from 2147483648 to 1048576"
    );

    assert_eq!(node.get(SETTINGS).await.json(), settings);
    assert_eq!(node.put(SETTINGS, settings).await.status, 200);
    assert_eq!(node.get(MEMORY).await.json(), view);
    let metrics = node.get("/metrics").await;
    assert!(
        String::from_utf8_lossy(&metrics.bytes).contains("\nfermata_memory_budget_bytes 1048576\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_rejects_submissions_until_a_job_ends() {
    let node = harness::single_node().await;
    node.put(MEMORY, json!({"budget_bytes": MIB})).await;
    let job = json!({"delay_s": 600, "params": "x".repeat(16_000)});
    let batch = node
        .post(JOBS, json!({"jobs": vec![&job; 61]}))
        .await
        .json();
    assert_eq!(batch["results"][59]["status"], 201);
    assert_eq!(batch["results"][60]["problem"]["code"], "cluster_full");
    for path in [JOBS, "/v1/jobs?dry_run=true"] {
        assert_eq!(
            node.post(path, job.clone()).await.outcome(),
            (503, "cluster_full".into())
        );
    }
    let id = batch["results"][0]["job"]["id"].as_str().expect("an id");
    let cancelled = node.post(&format!("{JOBS}/{id}/cancel"), json!({})).await;
    assert_eq!(cancelled.json()["state"], "aborted");
    assert_eq!(node.post(JOBS, job).await.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_warns_before_it_rejects_new_tenants() {
    let node = harness::single_node().await;
    node.put(MEMORY, json!({"budget_bytes": MIB})).await;
    let limits = json!({"per_tenant": {"rates": [{"count": 5, "per_seconds": 3600}]}});
    node.put("/v1/quotas/q", limits).await;
    let fill = async |tenants: std::ops::Range<u32>| {
        let take = |tenant| json!({"path": "/v1/quotas/q/take", "body": {"tenant": format!("t{tenant:03}")}});
        let requests = Vec::from_iter(tenants.map(take));
        node.post("/v1/batch", json!({"requests": requests}))
            .await
            .json()
    };

    assert_eq!(fill(0..640).await["responses"][639]["rate"]["remaining"], 4);
    let usage = &node.get("/v1/quotas/q").await.json()["usage"];
    assert_eq!(
        usage["tenant_memory"],
        json!({"tenants": 640, "used_bytes": 176_640, "limit_bytes": MIB / 5})
    );
    assert_eq!(
        usage["status_detail"],
        "tenants use 84% of their share of memory; raise the memory budget"
    );
    let metrics = node.get("/metrics").await;
    assert!(String::from_utf8_lossy(&metrics.bytes).contains("\nfermata_tenant_memory_ratio 0.84"));

    let problem = &fill(640..840).await["responses"][199]["body"];
    assert_eq!(
        [&problem["code"], &problem["field"]],
        ["too_many", "tenant"]
    );
    assert_eq!(fill(0..1).await["responses"][0]["rate"]["remaining"], 3);
    let page = node
        .get("/v1/windows?limit=2&after=quota:q/requests/3600s/t007")
        .await
        .json();
    assert_eq!(page["items"][0]["id"], "quota:q/requests/3600s/t008");
    assert_eq!(page["after"], "quota:q/requests/3600s/t009");
}

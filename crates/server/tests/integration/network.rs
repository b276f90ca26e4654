//! Large forwarded responses, and round trips in the cluster status.

use crate::harness;
use fermata_api::headers;
use http::Method;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_relays_a_batch_response_over_16_mib() {
    let nodes = harness::three_nodes().await;
    let params = json!({"text": "x".repeat(16_370)});
    let event = json!({"params": params, "limits": [{"type": "job", "amount": 1, "cap_key": "k".repeat(60)}]});
    let put = nodes[0]
        .until_known(Method::PUT, "/v1/events/e", event)
        .await;
    assert_eq!(put.status, 200);
    let jobs: Vec<_> = (0..1_000)
        .map(|id| json!({"id": format!("j{id:060}"), "event": "e"}))
        .collect();
    let batch = json!({"jobs": jobs});
    let response = harness::until("a follower relays the response", || async {
        let follower = nodes
            .iter()
            .find(|node| node.replica.status().role == fermata_replica::Role::Follower)?;
        let patient = [(headers::TIMEOUT_MS, "25000")];
        let response = follower
            .json(Method::POST, "/v1/jobs", &patient, batch.clone())
            .await;
        (response.status < 500 && response.header(headers::LEADER).is_some()).then_some(response)
    })
    .await;
    assert!(response.bytes.len() > 16 << 20, "{}", response.status);
    assert_eq!(
        response.json()["results"].as_array().map(Vec::len),
        Some(1_000)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_cluster_status_has_timers_and_round_trips() {
    let nodes = harness::three_nodes().await;
    let status = nodes[0]
        .until("/v1/cluster", |it| it["network"]["peers"][1].is_object())
        .await;
    let network = &status["network"];
    assert_eq!(network["heartbeat_ms"], 150);
    assert_eq!(network["election_timeout_ms"], 800);
    assert_eq!(network["round_trip_us_max"], 112_500);
    assert_eq!(network["peers"][1]["node"], 3);
    assert!(network["peers"][1]["round_trip_us"].as_u64() > Some(0));
}

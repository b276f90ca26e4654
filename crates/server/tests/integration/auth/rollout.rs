//! Clusters whose nodes have different settings.

use fermata_pool::ClusterState;
use http::Method;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn optional_and_open_nodes_work_together_in_either_role() {
    let (open, optional) = (Options::default(), options(AuthMode::Optional));
    for (first, second) in [(open.clone(), optional.clone()), (optional, open)] {
        for node in &pair(first, second).await {
            for key in ["", ROOT] {
                node.expect(201, key, "POST /v1/jobs", json!({"executor": "caller"}))
                    .await;
            }
            let body = json!({"id": "k", "role": "admin"});
            assert!(matches!(
                node.send_as("", "POST /v1/keys", body).await.status,
                401 | 403
            ));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_bootstrap_key_requires_keys_in_either_role() {
    for forgetful in 0..2 {
        let options = |node| {
            if node == forgetful {
                Options::default()
            } else {
                required()
            }
        };
        let nodes = pair(options(0), options(1)).await;
        let key = nodes[1 - forgetful]
            .create_key("k", json!({"role": "viewer"}))
            .await;
        let node = &nodes[forgetful];
        until("the requirement", || async {
            node.replica.read(ClusterState::requires_keys).then_some(())
        })
        .await;
        for read in ["GET /v1/stats", "GET /v1/stats?consistency=stale"] {
            node.expect(401, "", read, json!({})).await;
            node.expect(200, &key, read, json!({})).await;
        }
        node.expect(403, &key, "DELETE /v1/stats", json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_headers_from_a_client_are_ignored() {
    let nodes = pair(required(), options(AuthMode::Optional)).await;
    let headers = [
        ("fermata-key", "bootstrap 0"),
        ("fermata-actor", "bootstrap@x"),
    ];
    for node in &nodes {
        let body = json!({"id": "k", "role": "admin"});
        assert_eq!(
            node.json(Method::POST, "/v1/keys", &headers, body)
                .await
                .status,
            401
        );
    }
    // Only an election would let the optional node handle this itself.
    let response = nodes[1]
        .json(Method::DELETE, "/v1/stats", &headers, json!({}))
        .await;
    assert!(response.status >= 401 || response.header("fermata-leader").is_none());

    let key = nodes[1].create_key("ops", json!({"role": "admin"})).await;
    nodes[1]
        .expect(200, &key, "PUT /v1/events/e", json!({}))
        .await;
    let audit = nodes[1].expect(200, &key, "GET /v1/audit", json!({})).await;
    let record = audit["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["target"] == "e");
    assert_eq!(record.unwrap()["actor"], "ops@127.0.0.1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_left_optional_is_reported_and_gives_away_no_secrets() {
    for open in 0..2 {
        let mode = |node| match node == open {
            true => options(AuthMode::Optional),
            false => required(),
        };
        let nodes = pair(mode(0), mode(1)).await;
        let action = json!({"url": "http://hooks.example/?s3cr3t", "headers": {"x": "s3cr3t"}});
        nodes[0]
            .expect(200, ROOT, "PUT /v1/events/e", json!({"on_start": action}))
            .await;
        for node in &nodes {
            let warning = until("the warning", || async {
                let status = node.expect(200, ROOT, "GET /v1/cluster", json!({})).await;
                status["security_warnings"].as_array()?.first().cloned()
            })
            .await;
            assert_eq!(
                json!([warning["node"], warning["overdue"]]),
                json!([open + 1, false])
            );
        }
        let node = &nodes[open];
        for path in [
            "backup",
            "audit?values=true",
            "audit?consistency=stale",
            "keys",
        ] {
            node.expect(401, "", &format!("GET /v1/{path}"), json!({}))
                .await;
        }
        let event = until("the event", || async {
            let response = node.get("/v1/events/e?consistency=stale").await;
            (response.status == 200).then(|| response.json().to_string())
        })
        .await;
        assert!(!event.contains("s3cr3t"), "{event}");
        assert_eq!(
            node.send_as(ROOT, "GET /v1/backup", json!({})).await.status,
            200
        );
    }
}

#[tokio::test]
async fn optional_node_opens_again_once_keys_are_not_required() {
    let node = Node::configured(1, Start::Bootstrap, options(AuthMode::Optional)).await;
    for (required, status) in [(true, 401), (false, 200)] {
        node.expect(
            200,
            ROOT,
            "PUT /v1/settings/auth",
            json!({"required": required}),
        )
        .await;
        assert_eq!(node.get("/v1/backup").await.status, status);
        let cluster = node.get("/v1/cluster").await.json();
        assert_eq!(cluster["security_warnings"].is_array(), required);
        let session = node.get("/v1/session").await.json();
        assert_eq!(session["role"] == "admin", !required);
    }
}

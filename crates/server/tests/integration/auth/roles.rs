//! Walks the documented access table, which `scripts/check-reference` keeps equal to the router.

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::*;
use crate::harness::TIMEOUT;

/// Each request, and who may send it. Writes and downloads get an unknown parameter, so that a
/// permitted one fails with 400 and has no effect.
fn requests() -> Vec<(String, &'static str)> {
    let page = include_str!("../../../../../docs/reference/routes.md");
    let mut requests = Vec::new();
    for row in page.lines().filter(|line| line.starts_with("| `")) {
        let mut cells = row
            .split('|')
            .skip(1)
            .map(|cell| cell.trim_matches([' ', '`']));
        let request = cells.next().expect("a request").replace("{id}", "x");
        let needed = cells.next().expect("a role");
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let forms = if method == "GET" && !matches!(path, "/v1/stream" | "/v1/backup") {
            vec![("GET", ""), ("HEAD", ""), ("GET", "?consistency=stale")]
        } else {
            vec![(method, "?unknown=1")]
        };
        for (method, query) in forms {
            requests.push((format!("{method} {path}{query}"), needed));
        }
    }
    requests
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_admits_exactly_its_roles_on_leader_and_follower() {
    let nodes = pair(required(), required()).await;
    let mut senders = vec![
        ("none", String::new()),
        ("wrong", secret("wrong")),
        ("wrong", format!("{ROOT}x")),
        ("admin", ROOT.to_owned()),
    ];
    for role in ["viewer", "submitter", "worker", "admin"] {
        senders.push((role, nodes[0].create_key(role, json!({"role": role})).await));
    }
    let requests = requests();
    assert!(requests.len() > 100);
    for (request, needed) in &requests {
        let mut checks = Vec::new();
        let checks_key = request.contains("GET /v1/session") || request == "HEAD /v1/session";
        for (role, key) in &senders {
            let expected = match (*role, *needed) {
                ("wrong", _) if checks_key => Some(401),
                (_, "anyone") => None,
                ("none" | "wrong", _) => Some(401),
                ("admin", _) | (_, "viewer") => None,
                _ => (!needed.contains(role)).then_some(403),
            };
            checks.extend(nodes.iter().map(|node| async move {
                let response = node.send_as(key, request, json!({})).await;
                let denied = Some(response.status).filter(|it| matches!(it, 401 | 403 | 405 | 500));
                assert_eq!(denied, expected, "{role}: {request}: {response:?}");
            }));
        }
        join_all(checks).await;
    }
}

#[tokio::test]
async fn a_denial_precedes_the_body() {
    let node = secured().await;
    let mut stream = TcpStream::connect(node.url.trim_start_matches("http://"))
        .await
        .unwrap();
    let head = b"POST /v1/jobs HTTP/1.1\r\nhost: a\r\ncontent-length: 1000\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let mut status = [0; 12];
    timeout(TIMEOUT, stream.read_exact(&mut status))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 401");

    let response = node
        .post("/v1/jobs", json!({"params": "x".repeat(1 << 20)}))
        .await;
    assert_eq!(
        response.header("www-authenticate"),
        Some("Bearer realm=\"fermata\"")
    );
    assert_eq!(response.json()["status"], 401);
    assert_eq!(response.json()["reason"], "unauthenticated");
    serde_json::from_slice::<fermata_api::problem::ProblemDetails>(&response.bytes).unwrap();
}

#[tokio::test]
async fn only_admins_read_start_action_headers() {
    let node = secured().await;
    let viewer = node.create_key("v", json!({"role": "viewer"})).await;
    let url = format!("{}/hook?token=hunter2", node.url);
    let event = json!({"on_start": {"url": url, "headers": {"x-token": "hunter2"}}});
    node.expect(200, ROOT, "PUT /v1/events/e", event).await;
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "j", "event": "e", "delay_s": 999}),
    )
    .await;
    for path in [
        "events",
        "events/e",
        "events/e?consistency=stale",
        "jobs/j",
        "jobs/j/why",
    ] {
        for (key, is_shown) in [(&*viewer, false), (ROOT, path.starts_with("events"))] {
            let body = node
                .expect(200, key, &format!("GET /v1/{path}"), json!({}))
                .await;
            assert_eq!(body.to_string().contains("hunter2"), is_shown, "{path}");
        }
    }
    let redacted = node
        .expect(200, &viewer, "GET /v1/events/e", json!({}))
        .await;
    node.expect(400, ROOT, "PUT /v1/events/e", redacted).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn billing_key_reaches_only_plans_credits_and_tenants_of_its_quotas() {
    let nodes = pair(required(), required()).await;
    for body in [
        json!({"id": "k", "role": "billing"}),
        json!({"id": "k", "role": "billing", "capacity_keys": ["x"], "read": "own"}),
        json!({"id": "k", "role": "viewer", "capacity_keys": ["x"], "limits": true}),
    ] {
        nodes[0].expect(400, ROOT, "POST /v1/keys", body).await;
    }
    let key = nodes[0]
        .create_key("shop", json!({"role": "billing", "capacity_keys": ["x"]}))
        .await;
    let mut allowed = Vec::new();
    for (request, _) in requests().iter().filter(|(_, needed)| *needed != "anyone") {
        let route = request
            .split('?')
            .next()
            .expect("a route")
            .replace("HEAD", "GET");
        if nodes[1].send_as(&key, request, json!({})).await.status != 403 {
            allowed.push(route);
        }
        if request.contains("/x") {
            assert_eq!(
                nodes[1]
                    .send_as(&key, &request.replace("/x", "/y"), json!({}))
                    .await
                    .status,
                403,
                "{request}"
            );
        }
    }
    allowed.sort();
    allowed.dedup();
    assert_eq!(
        allowed,
        [
            "DELETE /v1/quotas/x/tenants/{tenant}",
            "GET /v1/cluster",
            "GET /v1/cluster/format",
            "GET /v1/cluster/leader",
            "GET /v1/quotas/x",
            "GET /v1/quotas/x/spending",
            "GET /v1/quotas/x/tenants",
            "GET /v1/quotas/x/tenants/{tenant}",
            "POST /v1/quotas/x/credits",
            "POST /v1/quotas/x/credits/clear",
            "PUT /v1/quotas/x/tenants/{tenant}"
        ]
    );

    let rates = json!([{"count": 5, "period": "month"}]);
    nodes[0]
        .expect(
            200,
            ROOT,
            "PUT /v1/quotas/x",
            json!({"plans": {"gold": {"rates": rates}}}),
        )
        .await;
    nodes[1]
        .expect(
            200,
            &key,
            "PUT /v1/quotas/x/tenants/a",
            json!({"plan": "gold"}),
        )
        .await;
    let credit = json!({"tenant": "a", "rates": rates});
    let credited = nodes[1]
        .expect(200, &key, "POST /v1/quotas/x/credits", credit)
        .await;
    assert_eq!(credited["rates"][0]["limit"], 10);
    let keys = nodes[0].expect(200, ROOT, "GET /v1/keys", json!({})).await;
    assert_eq!(keys["items"][0]["role"], "billing");
    assert_eq!(keys["items"][0]["limits"], false);
    let audit = nodes[0].expect(200, ROOT, "GET /v1/audit", json!({})).await;
    assert!(
        audit.to_string().contains("key created: billing"),
        "{audit}"
    );
}

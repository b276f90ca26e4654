//! The length of a session, and logout (S112).

use axum::body::Body;
use fermata_pool::command::Command;
use fermata_pool::session::ENDED_SESSIONS_MAX;
use http::Method;
use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::*;
use crate::harness::{TIMEOUT, client};

async fn login(node: &Node, key: &str) -> String {
    let response = node
        .send_as("", "POST /v1/session", json!({"key": key}))
        .await;
    let line = response.header("set-cookie").expect("a cookie");
    line.split(';').next().expect("a value").to_owned()
}

async fn try_with(node: &Node, cookie: &str, method: Method, path: &str) -> Response {
    let headers = [("cookie", cookie), ("fermata-timeout-ms", "1000")];
    node.send(method, path, &headers, "").await
}

/// Waits out elections.
async fn status(node: &Node, cookie: &str, method: Method, path: &str) -> u16 {
    until(path, || async {
        let response = try_with(node, cookie, method.clone(), path).await;
        (response.status != 503).then_some(response.status)
    })
    .await
}

async fn read(node: &Node, cookie: &str) -> u16 {
    status(node, cookie, Method::GET, "/v1/stats").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logout_ends_one_session_and_its_streams_on_every_node() {
    let nodes = pair(required(), required()).await;
    let viewer = nodes[0].create_key("v", json!({"role": "viewer"})).await;
    for (key, at) in [(&*viewer, 0), (&*viewer, 1), (ROOT, 0), (ROOT, 1)] {
        let (here, there) = (&nodes[at], &nodes[1 - at]);
        let (cookie, other) = (login(here, key).await, login(here, key).await);
        assert_eq!(read(there, &cookie).await, 200);
        let request = http::Request::get(format!("{}/v1/stream", there.url));
        let request = request.header("cookie", &cookie).body(Body::empty());
        let stream = client().request(request.unwrap()).await.unwrap();
        assert_eq!(stream.status(), 200);
        for _ in 0..2 {
            assert_eq!(
                status(here, &cookie, Method::DELETE, "/v1/session").await,
                204
            );
        }
        for node in &nodes {
            assert_eq!(read(node, &cookie).await, 401);
            assert_eq!(read(node, &other).await, 200);
        }
        let _ = timeout(TIMEOUT, stream.collect())
            .await
            .expect("the stream ends");
    }

    let cookie = login(&nodes[1], ROOT).await;
    nodes[0].replica.shutdown().await.unwrap();
    let response = try_with(&nodes[1], &cookie, Method::DELETE, "/v1/session").await;
    assert_eq!(
        (response.status, response.header("set-cookie")),
        (503, None)
    );
}

#[tokio::test]
async fn login_works_after_too_many_logouts() {
    let node = secured().await;
    let old = login(&node, ROOT).await;
    let later = node.replica.now().plus_s(600);
    let logouts = (0..=ENDED_SESSIONS_MAX as u64).map(|seconds| Command::EndSession {
        key: "bootstrap".into(),
        ends_at: later.plus_s(seconds),
    });
    node.replica.propose_all(logouts.collect()).await.unwrap();
    assert_eq!(read(&node, &old).await, 401);
    let renewed = old.replace(".bootstrap", "_1.bootstrap");
    assert_eq!(read(&node, &renewed).await, 401);
    let new = login(&node, ROOT).await;
    assert_eq!(read(&node, &new).await, 200);
    assert_eq!(
        status(&node, &new, Method::DELETE, "/v1/session").await,
        204
    );
    assert_eq!(read(&node, &new).await, 401);
}

#[tokio::test]
async fn only_viewers_get_long_sessions_and_none_outlasts_its_key() {
    const MONTH_S: u64 = 30 * 86_400;
    let node = secured().await;
    let viewer = node.create_key("v", json!({"role": "viewer"})).await;
    let submitter = node.create_key("s", json!({"role": "submitter"})).await;
    let tomorrow = node.replica.now().plus_s(86_400).to_string();
    let brief = node
        .create_key("b", json!({"role": "viewer", "expires_at": tomorrow}))
        .await;
    for (key, duration_s, expected) in [
        (&*viewer, MONTH_S, Some(MONTH_S..=MONTH_S)),
        (&*brief, MONTH_S, Some(86_000..=86_400)),
        (&*submitter, 60, Some(60..=60)),
        (&*submitter, 43_201, None),
        (ROOT, MONTH_S, None),
        (&*viewer, 59, None),
        (&*viewer, u64::MAX, None),
    ] {
        let body = json!({"key": key, "duration_s": duration_s});
        let response = node.send_as("", "POST /v1/session", body).await;
        let Some(expected) = expected else {
            assert_eq!(
                (response.status, response.header("set-cookie")),
                (400, None)
            );
            assert_eq!(response.json()["field"], "duration_s");
            continue;
        };
        let line = response.header("set-cookie").unwrap();
        let age_s: u64 = line.split_once("Max-Age=").unwrap().1.parse().unwrap();
        assert!(expected.contains(&age_s), "{line}");
        assert_eq!(read(&node, line.split(';').next().unwrap()).await, 200);
        let after = node.replica.now().plus_s(expected.end() + 1).to_string();
        let before = node.replica.now().plus_s(expected.start() - 30).to_string();
        let expires_at = response.json()["expires_at"].as_str().unwrap().to_owned();
        assert!((before..after).contains(&expires_at), "{expires_at}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_login_leaves_its_connection_usable() {
    let node = secured().await;
    let mut stream = TcpStream::connect(node.url.trim_start_matches("http://"))
        .await
        .unwrap();
    let body = "z".repeat(1 << 20);
    let requests = format!(
        "POST /v1/session HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n{body}\
         GET /v1/session HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(requests.as_bytes()).await.unwrap();
    let mut responses = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut responses))
        .await
        .unwrap()
        .unwrap();
    let statuses = responses.split("HTTP/1.1 ").skip(1).map(|rest| &rest[..3]);
    assert_eq!(Vec::from_iter(statuses), ["400", "200"]);
}

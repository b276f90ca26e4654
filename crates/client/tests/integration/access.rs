//! API keys, failed handshakes and downloads, against fake nodes.

use std::time::Duration;

use fermata_api::auth::{KeyRequest, Role, Secret};
use fermata_client::{Client, ClientError, ClientOptions};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::fake_node::{FakeNode, within_deadline};
use crate::requests::long_timeouts;

const KEY: &str = "s3cr3t";

fn client(url: &str) -> Client {
    let builder = Client::builder([url]).options(long_timeouts());
    builder.api_key(KEY).build().expect("a client")
}

fn denial() -> Value {
    json!({"code": "invalid_request", "detail": "no"})
}

#[test]
fn the_key_is_absent_from_debug_output_and_errors() {
    let builder = || Client::builder(["https://a:1"]);
    for shown in [
        format!("{:?}", builder().api_key(KEY)),
        format!("{:?}", client("https://a:1")),
        format!("{:?}", builder().api_key("s3cr3t\nx").build().unwrap_err()),
        format!("{:?}", Client::connect(["https://s3cr3t@a:1"]).unwrap_err()),
    ] {
        assert!(!shown.contains(KEY), "{shown}");
    }
}

#[tokio::test]
async fn auth_errors_are_classified_and_not_retried() {
    let mut node = FakeNode::start().await;
    let client = client(&node.url);
    for status in [400, 401, 403] {
        let (result, ()) = tokio::join!(client.settings(), async {
            let request = node.next_request().await;
            assert_eq!(request.headers["authorization"], "Bearer s3cr3t");
            request.respond(status, &denial());
        });
        let error = result.unwrap_err();
        assert_eq!(error.is_unauthenticated(), status == 401);
        assert_eq!(error.is_forbidden(), status == 403);
        assert!(node.is_idle());
    }
}

#[tokio::test]
async fn rejected_key_is_retried_only_if_its_file_has_another() {
    let mut node = FakeNode::start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "old\n").unwrap();
    let builder = Client::builder([&node.url]).options(long_timeouts());
    let client = builder.api_key_file(file.path()).build().unwrap();
    for (contents, expected) in [
        ("old", &["old"][..]),
        ("", &["old"]),
        ("\u{feff}new\r\n", &["old", "new"]),
        ("new", &["new"]),
    ] {
        std::fs::write(&file, contents).unwrap();
        let (result, ()) = tokio::join!(client.settings(), async {
            for key in expected {
                let request = node.next_request().await;
                assert_eq!(request.headers["authorization"], format!("Bearer {key}"));
                request.respond(401, &denial());
            }
        });
        assert!(result.unwrap_err().is_unauthenticated());
        assert!(node.is_idle());
    }
}

#[tokio::test]
async fn a_revocation_does_not_resolve_an_unknown_outcome() {
    let mut node = FakeNode::start().await;
    let client = client(&node.url);
    let (result, ()) = tokio::join!(client.submit_ad_hoc().send(), async {
        node.next_request().await.disconnect();
        node.next_request().await.respond(401, &denial());
    });
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_retried_key_creation_keeps_its_secret() {
    let mut node = FakeNode::start().await;
    let client = client(&node.url);
    let (_, ()) = tokio::join!(
        client.create_key(KeyRequest::new("k", Role::Viewer)),
        async {
            let first = node.next_request().await.body.clone();
            assert!(Secret::is_well_formed(first["secret"].as_str().unwrap()));
            let second = node.next_request().await;
            assert_eq!(second.body, first);
            second.respond(400, &denial());
        }
    );
}

#[tokio::test]
async fn https_to_a_plain_node_fails_before_the_deadline() {
    let node = FakeNode::start().await;
    let client = client(&node.url.replace("http:", "https:"));
    let result = within_deadline("the error", client.submit_ad_hoc().send()).await;
    assert!(
        result.as_ref().is_err_and(ClientError::is_tls),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_stalled_handshake_is_not_an_unknown_outcome() {
    let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", frozen.local_addr().unwrap());
    let options = ClientOptions {
        deadline: Duration::from_millis(200),
        ..ClientOptions::default()
    };
    let client = Client::connect_with([url], options).unwrap();
    let result = client.submit_ad_hoc().send().await;
    assert!(
        matches!(result, Err(ClientError::Unavailable { .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn plain_urls_outlive_a_switch_to_unusable_https() {
    let (mut seed, mut other) = (FakeNode::start().await, FakeNode::start().await);
    let client = client(&seed.url);
    for members in [other.url.clone(), other.url.replace("http:", "https:")] {
        let (result, ()) = tokio::join!(client.revoke_key("k"), async {
            seed.next_request()
                .await
                .respond_with_members(200, &members, &json!({}));
        });
        result.unwrap();
    }
    drop(seed);
    let (result, ()) = tokio::join!(client.revoke_key("k"), async {
        other.next_request().await.respond(200, &json!({}));
    });
    result.unwrap();
}

#[tokio::test]
async fn a_download_streams_and_reports_truncation() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(&format!("http://{}", listener.local_addr().unwrap()));
    let (download, connection) = tokio::join!(client.backup(), async {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while !lines.next_line().await.unwrap().unwrap().is_empty() {}
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\npart";
        lines.get_mut().write_all(response).await.unwrap();
        lines
    });
    let mut download = download.unwrap();
    assert_eq!(download.content_length(), Some(9));
    assert_eq!(download.chunk().await.unwrap().unwrap(), "part");
    drop(connection);
    assert!(download.chunk().await.is_err());
}

#[tokio::test]
async fn a_path_prefix_precedes_the_route() {
    let mut node = FakeNode::start().await;
    let client = client(&format!("{}/tools/fermata/", node.url));
    let (result, ()) = tokio::join!(client.revoke_key("k"), async {
        let request = node.next_request().await;
        assert_eq!(request.target, "/tools/fermata/v1/keys/k");
        request.respond(200, &json!({}));
    });
    result.unwrap();
}

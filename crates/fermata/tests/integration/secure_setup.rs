//! Runs "Set up a cluster" of `docs/reference/security.md`, then logs in as its browser would.
//!
//! The blocks run as written in one shell, on loopback addresses of their own.

use std::fs;

use axum::body::Bytes;
use fermata_tls::{HttpConnector, Trust};
use http::header::{CONTENT_TYPE, COOKIE, ORIGIN, SET_COOKIE};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::shell::{Shell, blocks};

const PAGE: &str = include_str!("../../../../docs/reference/security.md");

/// Each test process has its own loopback addresses. The ports move away from the defaults, on which
/// a real node may listen for all addresses.
fn relocate(text: &str) -> String {
    let [_, _, b, c] = std::process::id().to_be_bytes();
    text.replace(":740", ":2540")
        .replace("127.0.0.", &format!("127.{b}.{c}.1"))
}

#[tokio::test]
async fn documented_commands_secure_a_cluster() {
    let setup = blocks(PAGE)
        .into_iter()
        .filter(|(heading, _)| *heading == "Set up a cluster");
    let script: Vec<_> = setup.map(|(_, script)| script).collect();
    let script = relocate(&script.join("\n"));
    // The shell stays, so that dropping it kills the nodes and the worker.
    let script = format!(
        "unset FERMATA_OUTPUT\n{{\n{script}\n}} > setup.log\n\
         fermata cluster health --strict --output json\nwait"
    );
    let directory = TempDir::new().unwrap();
    let mut shell = Shell::spawn(&script, directory.path(), None);
    let health = shell.read_json().await;
    assert_eq!(health["status"], "healthy");
    assert_eq!(health["voters"], 3);
    assert_eq!(health["warnings"], json!([]));

    let link = PAGE
        .split_once("Open <")
        .unwrap()
        .1
        .split_once("/>")
        .unwrap()
        .0;
    let origin = relocate(link);
    let trust = Trust::from_file(&directory.path().join("certs/ca.pem")).unwrap();
    let browser: Client<_, Full<Bytes>> =
        Client::builder(TokioExecutor::new()).build(trust.connector(HttpConnector::new()));
    let get = |path: &str, cookie: &str| {
        let request = Request::get(format!("{origin}{path}")).header(COOKIE, cookie);
        browser.request(request.body(Full::default()).unwrap())
    };
    assert_eq!(get("/", "").await.unwrap().status(), StatusCode::OK);
    let anonymous = get("/v1/jobs/first", "").await.unwrap();
    assert_eq!(anonymous.status(), StatusCode::UNAUTHORIZED);

    let key = fs::read_to_string(directory.path().join("alice.key")).unwrap();
    let login = Request::post(format!("{origin}/v1/session"))
        .header(ORIGIN, &origin)
        .header(CONTENT_TYPE, "application/json")
        .header("fermata-csrf", "1")
        .body(Full::from(json!({ "key": key }).to_string()));
    let session = browser.request(login.unwrap()).await.unwrap();
    assert_eq!(session.status(), StatusCode::OK);
    let cookie = session.headers()[SET_COOKIE].to_str().unwrap();
    let (cookie, attributes) = cookie.split_once(';').unwrap();
    assert!(attributes.contains("Secure"), "{attributes}");
    let job = get("/v1/jobs/first", cookie).await.unwrap().into_body();
    let job: Value = serde_json::from_slice(&job.collect().await.unwrap().to_bytes()).unwrap();
    assert_eq!(job["state"], "complete");
    assert_eq!(job["description"].as_str().unwrap().trim(), "hello");
}

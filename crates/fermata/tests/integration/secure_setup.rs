//! Runs `docs/deploy.md` with the package's configuration, then logs in as its browser would.
//!
//! Each machine is a loopback address and a directory, and each service a background process.

use std::fs;
use std::path::Path;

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

const PAGE: &str = include_str!("../../../../docs/deploy.md");
const NODE_CONFIG: &str = include_str!("../../../../deploy/systemd/conductor.toml");
const NODE_UNIT: &str = include_str!("../../../../deploy/systemd/fermata-conductor.service");
const WORKER_CONFIG: &str = include_str!("../../../../deploy/systemd/worker.env");
const WORKER_UNIT: &str = include_str!("../../../../deploy/systemd/fermata-worker.service");
const NODES: [&str; 3] = ["a", "b", "c"];
const WORKER: &str = "w1";
/// This section needs apt.
const SKIPPED: [&str; 1] = ["Prepare three machines"];

/// Each test process has its own loopback addresses. The ports move away from the defaults, on which
/// a real node may listen for all addresses. System paths move into the machine's directory.
fn relocate(text: &str) -> String {
    let [_, _, b, c] = std::process::id().to_be_bytes();
    let mut text = text
        .replace(":740", ":2540")
        .replace("/etc/fermata", "etc")
        .replace("/var/lib/fermata", "data");
    for (index, host) in NODES.into_iter().chain([WORKER]).enumerate() {
        let address = format!("127.{b}.{c}.1{index}");
        text = text.replace(&format!("{host}.example.com"), &address);
    }
    text
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(start);
    rest.split_once(end).expect(end).0
}

/// A machine's directory is named like its `scp` destination, so that `cp` can stand in.
fn home(host: &str) -> String {
    relocate(&format!("{host}.example.com:"))
}

/// Writes the package's configuration files, with the lines that the page adds.
fn configure(directory: &Path) {
    let write = |host: &str, name: &str, text: &str| {
        let etc = directory.join(home(host)).join("etc");
        fs::create_dir_all(&etc).expect("a directory");
        fs::write(etc.join(name), relocate(text)).expect("a file");
    };
    for node in NODES {
        let host = format!("{node}.example.com");
        // The third mention is in `join`, which is the same on every node.
        let added = between(PAGE, "```toml\n", "```").replacen("a.example.com", &host, 2);
        let packaged = NODE_CONFIG.replace("[::]", &host);
        write(node, "conductor.toml", &format!("{packaged}{added}"));
    }
    let added = between(PAGE, "```ini\n", "```");
    write(WORKER, "worker.env", &format!("{WORKER_CONFIG}{added}"));
}

/// Rewrites a block to run in a machine's directory, as the current user.
fn on_machine(host: &str, block: &str) -> String {
    let start = |unit: &str| format!("{} &", between(unit, "ExecStart=/usr/bin/", "\n"));
    let node = start(NODE_UNIT);
    let worker = format!("set -a\n. /etc/fermata/worker.env\n{}", start(WORKER_UNIT));
    let block = block
        .replace("sudo systemctl enable --now fermata-conductor", &node)
        .replace("sudo systemctl enable --now fermata-worker", &worker)
        .replace("sudo install", "install")
        .replace("sudo -u fermata ", "")
        .replace("-g fermata-worker ", "")
        .replace("-g fermata ", "")
        .replace(" a.pem", &format!(" {host}.pem"))
        .replace(" a-key.pem", &format!(" {host}-key.pem"));
    assert!(!block.contains("sudo"), "no stand-in for {block}");
    let unset = "unset FERMATA_URL FERMATA_CA_CERT FERMATA_API_KEY_FILE";
    format!("(\ncd {}\n{unset}\n{block}\n)", home(host))
}

fn documented_script() -> String {
    let mut steps = Vec::new();
    for (heading, block) in blocks(PAGE) {
        if SKIPPED.contains(&heading) {
            continue;
        }
        if heading == "Start the nodes" {
            steps.extend(NODES.map(|node| on_machine(node, block)));
        } else if block.contains("sudo") {
            steps.push(on_machine(WORKER, block));
        } else {
            steps.push(block.replace("scp ", "cp "));
        }
    }
    relocate(&steps.join("\n"))
}

#[tokio::test]
async fn documented_commands_secure_a_cluster() {
    let script = documented_script();
    // The shell stays, so that dropping it kills the nodes and the worker.
    let script = format!(
        "unset FERMATA_OUTPUT\n{{\n{script}\n}} > setup.log\n\
         fermata cluster health --strict --output json\nsleep 600"
    );
    let directory = TempDir::new().unwrap();
    configure(directory.path());
    let mut shell = Shell::spawn(&script, directory.path(), None);
    let health = shell.read_json().await;
    assert_eq!(health["status"], "healthy");
    assert_eq!(health["voters"], 3);
    assert_eq!(health["warnings"], json!([]));

    let origin = relocate(between(PAGE, "Open <", "/>"));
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

    let key = fs::read_to_string(directory.path().join("operator.key")).unwrap();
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

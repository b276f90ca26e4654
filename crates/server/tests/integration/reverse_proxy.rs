//! Runs the nginx configuration of `docs/reference/dashboard.md` in a real nginx.

use std::os::unix::net::UnixStream;
use std::process::{Child, Command};

use fermata_api::bounds::{BODY_BYTES_MAX, WAIT_S_MAX};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{self, Node};

fn documented_block() -> &'static str {
    let page = include_str!("../../../../docs/reference/dashboard.md");
    let (_, rest) = page.split_once("```nginx\n").expect("an nginx block");
    rest.split_once("```").expect("the end of the block").0
}

/// Listens on a Unix socket, because nginx cannot pick a free port.
struct Nginx {
    process: Child,
    directory: TempDir,
}

impl Nginx {
    async fn start(node: &Node) -> Self {
        let directory = TempDir::new().expect("a directory");
        let socket = directory.path().join("socket");
        let block = documented_block().replace("http://127.0.0.1:7400", &node.url);
        // The read timeout stands in for the default of 60 s, which the block must override.
        let config = format!(
            "daemon off; master_process off; pid pid; error_log stderr; events {{}}
            http {{
                access_log off; client_body_temp_path temp; proxy_temp_path temp;
                fastcgi_temp_path temp; scgi_temp_path temp; uwsgi_temp_path temp;
                gzip on; gzip_types application/json; gzip_min_length 1;
                proxy_read_timeout 100ms;
                server {{ listen unix:{}; {block} }}
            }}",
            socket.display()
        );
        std::fs::write(directory.path().join("nginx.conf"), config).expect("a file");
        let path = std::env::var("PATH").unwrap_or_default();
        let process = Command::new("nginx")
            .env("PATH", format!("{path}:/usr/sbin"))
            .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
            .arg(directory.path())
            .spawn()
            .expect("nginx is installed");
        let nginx = Self { process, directory };
        harness::until("nginx", || async { UnixStream::connect(&socket).ok() }).await;
        nginx
    }

    /// Returns the status and the `ETag`, separated by a space, and the body.
    fn curl(&self, target: &str, options: &[&str]) -> (String, String) {
        let output = Command::new("curl")
            .current_dir(self.directory.path())
            .args(["-q", "--silent", "--compressed", "--noproxy", "*"])
            .args(["--unix-socket", "socket", "--max-time", "30"])
            .args(["--header", "content-type: application/json"])
            .args(["--write-out", "%{stderr}%{http_code} %header{etag}"])
            .args(options)
            .arg(format!("http://localhost/fermata{target}"))
            .output()
            .expect("curl is installed");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        (text(&output.stderr), text(&output.stdout))
    }

    fn json(&self, target: &str, options: &[&str], expected: &str) -> Value {
        let (head, body) = self.curl(target, options);
        assert!(head.starts_with(expected), "{target}: {head} {body}");
        serde_json::from_str(&body).expect("JSON")
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx and curl"]
async fn nginx_keeps_escapes_in_paths_and_queries() {
    let node = harness::single_node().await;
    let nginx = Nginx::start(&node).await;
    assert!(nginx.curl("/", &[]).1.contains("<html"));
    let target = "/v1/overrides/cap:a%2F%2Fb%3Fc%25";
    let written = nginx.json(target, &["-XPUT", "-d", r#"{"amount": 1}"#], "200");
    assert_eq!(written["id"], "cap:a//b?c%");
    let problem = nginx.json("/v1/jobs?limit=a%26b", &[], "400");
    assert_eq!(problem["field"], "limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx and curl"]
async fn nginx_passes_the_largest_body() {
    let node = harness::single_node().await;
    let nginx = Nginx::start(&node).await;
    let mut batch = json!({"jobs": [{"delay_s": 60}]}).to_string().into_bytes();
    batch.resize(BODY_BYTES_MAX, b' ');
    std::fs::write(nginx.directory.path().join("batch"), batch).expect("a file");
    let response = nginx.json("/v1/jobs", &["--data-binary", "@batch"], "200");
    assert_eq!(response["results"][0]["status"], 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx and curl"]
async fn nginx_outlasts_the_longest_poll() {
    let node = harness::single_node().await;
    let nginx = Nginx::start(&node).await;
    let request = ["-d", r#"{"delay_s": 600}"#];
    nginx.json("/v1/jobs?wait=end&timeout_s=1", &request, "202");
    let timeout_s = documented_block().lines().find_map(|line| {
        let value = line.trim().strip_prefix("proxy_read_timeout ")?;
        value.split_once("s;")?.0.parse::<u64>().ok()
    });
    assert!(timeout_s > Some(WAIT_S_MAX), "{timeout_s:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx and curl"]
async fn etag_weakened_by_gzip_guards_an_update() {
    let node = harness::single_node().await;
    let nginx = Nginx::start(&node).await;
    assert_eq!(node.put("/v1/events/e", json!({})).await.status, 200);
    let (head, _) = nginx.curl("/v1/events/e", &[]);
    let revision = head.strip_prefix("200 W/").expect("a weak ETag");
    let guard = format!("if-match: W/{revision}");
    let update = ["-XPUT", "-H", &guard, "-d", r#"{"title": "new"}"#];
    nginx.json("/v1/events/e", &update, "200");
    nginx.json("/v1/events/e", &update, "412");
}

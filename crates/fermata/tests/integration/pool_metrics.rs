//! `serve --metrics-pools`.

use std::io::{Write, read_to_string};
use std::net::TcpStream;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cluster, Node};

pub(crate) fn scrape(node: &Node) -> String {
    let mut stream = TcpStream::connect(&node.address).expect("a connection");
    write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").expect("a request");
    read_to_string(stream).expect("a response")
}

fn pool_series(node: &Node) -> Vec<String> {
    let text = scrape(node);
    let series = text
        .lines()
        .filter_map(|line| line.strip_prefix("fermata_pool_"));
    // Counters depend on when the worker confirms its jobs.
    let gauges = series.filter(|line| !line.contains("_total{"));
    gauges.map(str::to_owned).collect()
}

#[test]
fn shared_pools_are_reported_up_to_the_limit() {
    let directory = TempDir::new().expect("a directory");
    let node = Node::start(
        directory.path(),
        1,
        &["--bootstrap", "--metrics-pools", "2"],
    );
    let cluster = Cluster { directory, node };
    let _worker = cluster.worker("w", &["--max-jobs", "9"], "sleep 600");
    let submit = |limit: Value| {
        let limits = json!([limit, {"type": "queue", "amount": 9}]).to_string();
        cluster.json(&["job", "submit", "--limits", &limits]);
    };
    let bucket = |key| {
        json!({
            "type": "rate", "key": key, "count": 5, "per_seconds": 86400,
            "style": "token_bucket", "burst": 5,
        })
    };
    for _ in 0..3 {
        submit(json!({"type": "job", "amount": 1, "cap_key": "a\"b"}));
    }
    submit(bucket("y"));
    let mut expected = [
        r#"concurrency_limit{pool="cap:a\"b"} 1"#,
        "metrics_truncated 0",
        r#"queued_jobs{pool="cap:a\"b"} 2"#,
        r#"rate_limit{pool="rate:y"} 5"#,
        r#"rate_used{pool="rate:y"} 1"#,
        r#"running_jobs{pool="cap:a\"b"} 1"#,
    ];
    assert_eq!(pool_series(&cluster.node), expected);
    submit(bucket("z"));
    expected[1] = "metrics_truncated 1";
    assert_eq!(pool_series(&cluster.node), expected);
}

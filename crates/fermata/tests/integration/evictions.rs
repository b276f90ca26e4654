//! The log line and the metrics for finished jobs that are evicted before their time (S122).

use tempfile::TempDir;

use crate::harness::{Cluster, Node, ok, wait_for};
use crate::pool_metrics::scrape;

const WARNING: &str = "evicted finished jobs before their time";

#[test]
fn early_evictions_are_counted_and_logged_once() {
    let directory = TempDir::new().expect("a directory");
    let flags = ["--bootstrap", "--metrics-pools", "5"];
    let node = Node::start(directory.path(), 1, &flags);
    let cluster = Cluster { directory, node };
    cluster.apply_yaml("events: [{id: quiet}, {id: flood}]");
    ok(&cluster, "settings set finished_max=3", "");
    let _worker = cluster.worker("w", &[], "true");
    ok(&cluster, "job submit quiet --id small --wait end", "");
    for _ in 0..5 {
        ok(&cluster, "job submit flood --tenant acme --wait end", "");
    }
    ok(&cluster, "job show small", "quiet");

    let series = [
        "fermata_jobs_evicted_total{setting=\"finished_max\"} 3\n",
        "fermata_jobs_evicted_total{setting=\"budget_bytes\"} 0\n",
        "fermata_event_jobs_evicted_total{event=\"flood\"} 3\n",
        "fermata_event_jobs_evicted_total{event=\"quiet\"} 0\n",
    ];
    wait_for("the metrics", || {
        let text = scrape(&cluster.node);
        series.iter().all(|it| text.contains(it)).then_some(())
    });
    cluster.node.process.wait_for_log(WARNING);
    let log = cluster.node.process.log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains(WARNING)));
    assert_eq!(lines.len(), 1, "{log}");
    for name in ["finished_max", "flood", "acme"] {
        assert!(lines[0].contains(name), "{log}");
    }
}

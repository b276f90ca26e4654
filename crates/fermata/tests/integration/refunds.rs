//! A refund shows in the job's log, the statistics, the metrics and the cluster's status.

use rustix::process::Signal;
use serde_json::json;

use crate::harness::{Cluster, Node, words};
use crate::pool_metrics::scrape;

const EVENTS: &str = "
events:
  - {id: mail, limits: [{type: job, rate: 3, window: 3600, style: sliding}]}
  - {id: free, limits: [{type: job, amount: 5}]}";

/// Nobody confirms the job, so it stays starting.
fn start(cluster: &Cluster, event: &str, id: &str) {
    let line = format!("job submit {event} --id {id} --executor caller");
    assert_eq!(cluster.json(&words(&line))["state"], "starting");
}

#[test]
fn takeover_reports_its_refunds() {
    let mut cluster = Cluster::start();
    cluster.apply_yaml(EVENTS);
    cluster
        .run_line("exec --event mail -- true")
        .assert_exit(0, "");
    start(&cluster, "mail", "counted");
    start(&cluster, "free", "uncounted");
    cluster.node.process.signal_now(Signal::KILL);
    cluster.node.process.wait();
    cluster.node = Node::start(cluster.directory.path(), 1, &[]);

    assert_eq!(
        cluster.job_log("counted")[1..],
        [
            "attempt 1 refunded: 1 start to event:mail, which now counts 1",
            "attempt 1 requeued: a new leader took over",
            "attempt 2 started on the caller",
        ]
    );
    assert!(!cluster.job_log("uncounted").concat().contains("refunded"));
    let change = &cluster.json(&["cluster", "status"])["leader_changes"][0];
    let found = json!([change["leader"], change["requeued"], change["refunded"]]);
    assert_eq!(found, json!([1, 2, 1]));
    cluster
        .run_line("cluster status")
        .assert_exit(0, "STARTS REFUNDED");
    assert_eq!(cluster.json(&["stats"])["refunded"]["takeover"], 1);
    let metric = "fermata_starts_refunded_total{cause=\"takeover\"} 1";
    assert!(scrape(&cluster.node).contains(metric));

    cluster.json(&["stats", "reset"]);
    assert_eq!(cluster.json(&["stats"])["refunded"]["takeover"], 0);
}

#[test]
fn refund_names_each_window_of_a_quota_and_its_tenant() {
    let cluster = Cluster::start();
    cluster.json(&words(
        "quota set llm --rate 9/1h --rate tokens=900/month --tenant-rate tokens=500/month",
    ));
    cluster.json(&words(
        "job submit --id j --quota llm --tenant acme --cost tokens=40 --executor caller",
    ));
    cluster.json(&["job", "cancel", "j"]);
    let line = &cluster.job_log("j")[1];
    assert!(line.starts_with("attempt 1 refunded: "), "{line}");
    assert!(line.contains(" to cap:llm, which now counts 0"), "{line}");
    assert_eq!(line.matches("40 tokens to quota:llm/").count(), 2, "{line}");
    assert_eq!(cluster.json(&["stats"])["refunded"]["ended"], 1);
}

#[test]
fn window_that_was_reset_gets_no_refund() {
    let cluster = Cluster::start();
    cluster.apply_yaml(EVENTS);
    start(&cluster, "mail", "early");
    cluster.json(&["pool", "reset", "mail"]);
    start(&cluster, "mail", "late");
    cluster.json(&["job", "cancel", "early"]);
    assert!(!cluster.job_log("early").concat().contains("refunded"));
    assert_eq!(cluster.json(&["stats"])["refunded"]["ended"], 0);
}

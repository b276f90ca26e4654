//! Workers and waiting callers leave a frozen leader.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::{Cluster, Process, capture, fermata, wait_for};

/// Leaves room for a loaded machine. Without the leader watch, long polls time out after 13 s.
const RECOVERY_MAX: Duration = Duration::from_secs(5);
const QUEUED: &str = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;

#[test]
fn workers_and_waiting_callers_leave_a_frozen_leader() {
    let cluster = Cluster::start();
    let others = cluster.add_voters();
    let status = || cluster.json(&["cluster", "status"]);
    let nodes = [&cluster.node, &others[0], &others[1]];
    // The leader may freeze before a client has learned the other nodes from it.
    let urls = nodes.map(|node| node.url.as_str()).join(",");
    let start = |name, args: &[&str]| {
        Process::start(
            fermata().env("FERMATA_URL", &urls).args(args),
            cluster.path(name),
        )
    };
    let _worker = cluster.worker("w", &["--url", &urls], "true");
    cluster.json(&["server", "disable", "w"]);
    cluster.json(&["override", "set", "cap:k", "--amount", "0"]);
    let mut exec = start("exec", &["exec", "--key", "k", "--max", "1", "--", "true"]);
    let mut submit = start(
        "submit",
        &[
            "job", "submit", "--target", "w", "--limits", QUEUED, "--wait", "end",
        ],
    );
    wait_for("two waiting jobs", || {
        (cluster.json(&["job", "list"])["items"].as_array()?.len() == 2).then_some(())
    });

    let leader = wait_for("a leader", || {
        usize::try_from(status()["leader"].as_u64()?).ok()
    });
    nodes[leader - 1].process.signal_now(Signal::STOP);
    let survivor = &nodes[leader % 3].url;
    let run = |args: &[&str]| {
        capture(fermata().env("FERMATA_URL", survivor).args(args)).assert_exit(0, "")
    };
    // This returns once there is a new leader.
    run(&["server", "enable", "w"]);
    let elected = Instant::now();
    run(&["override", "clear", "cap:k"]);
    exec.assert_exit(0);
    submit.assert_exit(0);
    assert!(elected.elapsed() < RECOVERY_MAX, "{:?}", elected.elapsed());
}

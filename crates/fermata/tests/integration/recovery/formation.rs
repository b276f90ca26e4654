//! Nodes form one cluster, and return to it after losing their disks.

use std::path::Path;

use rustix::process::Signal;

use super::Nodes;
use crate::harness::{run, wait_for};

#[test]
fn nodes_wait_for_each_other_and_keep_their_ids() {
    let mut nodes = Nodes::new();
    let missing = format!("cannot connect to {}", nodes.peer(1));
    nodes.start(2).wait_for_log(&missing);
    let founder = nodes.start(0);
    founder.wait_for_log(&missing);
    founder.signal(Signal::TERM);
    founder.assert_exit(0);
    nodes.kill(0);
    assert!(!Path::new(&nodes.data(0)).exists());
    assert_eq!(
        [nodes.get(2, "/livez"), nodes.get(2, "/readyz")],
        ["200", "503"]
    );
    nodes
        .run(2, &["cluster", "health", "--deadline-s", "1"])
        .assert_exit(5, "");

    let formed = nodes.start_all();
    (0..3).for_each(|node| nodes.kill(node));
    let restarted = nodes.start_all();
    assert_eq!(restarted["cluster_id"], formed["cluster_id"]);
    for node in 0..3 {
        let id = &nodes.member(&formed, node)["id"];
        assert_eq!(id.to_string().len(), 8);
        assert_eq!(&nodes.member(&restarted, node)["id"], id);
    }
}

#[test]
fn each_wiped_node_replaces_its_old_member() {
    let mut nodes = Nodes::new();
    let formed = nodes.start_all();
    nodes.fencing_token(0, "kept");
    for node in 0..3 {
        nodes.wipe(node);
        nodes.start(node).wait_for_log("serving");
        wait_for("readiness", || {
            (nodes.get(node, "/readyz") == "200").then_some(())
        });
    }
    let status = nodes.start_all();
    assert_eq!(status["cluster_id"], formed["cluster_id"]);
    for node in 0..3 {
        assert_ne!(
            nodes.member(&status, node)["id"],
            nodes.member(&formed, node)["id"]
        );
    }
    nodes
        .run(0, &["job", "show", "kept"])
        .assert_exit(0, "kept");
}

#[test]
fn a_follower_reports_health_and_the_lag_of_a_dead_node() {
    let mut nodes = Nodes::new();
    let formed = nodes.start_all();
    let [leader, follower, dead] = nodes.roles(&formed);
    nodes.kill(dead);
    nodes.fencing_token(leader, "missed");
    wait_for("the lag", || {
        let status = nodes.status(follower);
        let lag = |node| nodes.member(&status, node)["lag"].as_u64();
        (lag(leader)? == 0 && lag(follower)? == 0 && lag(dead)? > 0).then_some(())
    });
    let expect = |nodes: &Nodes, flags: &[&str], code, text| {
        wait_for(text, || {
            let outcome = nodes.run(follower, &[&["cluster", "health"], flags].concat());
            (outcome.code == Some(code) && outcome.stdout.contains(text)).then_some(())
        });
    };
    expect(&nodes, &[], 0, "degraded");
    expect(&nodes, &["--strict"], 1, "is unreachable");
    nodes.kill(leader);
    expect(&nodes, &[], 5, "unavailable");

    let file = nodes.path("backup");
    std::fs::write(&file, "the previous backup").expect("a file");
    let outcome = nodes.run(follower, &["backup", &file, "--deadline-s", "1"]);
    assert!(matches!(outcome.code, Some(5 | 6)), "{outcome:?}");
    assert_eq!(
        std::fs::read(&file).expect("a file"),
        b"the previous backup"
    );
}

#[test]
fn two_wiped_nodes_wait_until_the_survivor_is_recovered() {
    let mut nodes = Nodes::new();
    let old = nodes.start_all();
    // The hardest case: the founder is wiped, and the survivor still believes that it leads.
    let id = &nodes.member(&old, 2)["id"];
    wait_for("the transfer", || {
        let outcome = nodes.run(2, &["cluster", "transfer", "--to", &id.to_string()]);
        (outcome.code == Some(0)).then_some(())
    });
    let before = nodes.fencing_token(2, "last");
    (0..2).for_each(|node| nodes.wipe(node));
    (0..2).for_each(|node| nodes.start(node).wait_for_log("which has no leader"));

    let data = nodes.data(2);
    let recover = ["recover", &data, "--accept-data-loss"];
    run(&recover).assert_exit(2, "its node is running");
    nodes.kill(2);
    run(&recover[..2]).assert_exit(2, "--accept-data-loss is required");
    run(&recover).assert_exit(0, "What may be lost or counted again");

    let new = nodes.start_all();
    assert_ne!(new["cluster_id"], old["cluster_id"]);
    assert_eq!(&nodes.member(&new, 2)["id"], id);
    nodes
        .run(0, &["job", "show", "last"])
        .assert_exit(0, "last");
    assert!(nodes.fencing_token(0, "next") > before);
}

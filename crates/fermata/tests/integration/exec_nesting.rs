//! `fermata exec` inside `fermata exec` or a worker's job (S142, S143, S196).

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Cluster, Process, capture, wait_for};

/// Prints the permit of the command that it is appended to.
const SHOW: &str = r#"sh -c '"$F" job show "$FERMATA_PERMIT" -o json'"#;

fn cluster_with(quotas: &[&str]) -> Cluster {
    let cluster = Cluster::start();
    for quota in quotas {
        let line = format!("quota set {quota}");
        cluster.run_line(&line).assert_exit(0, "");
    }
    cluster
}

/// Nests one `exec` for each list of flags around `inner`. The binary is `$F`.
fn nested(cluster: &Cluster, levels: &[&str], inner: &str) -> Command {
    let execs = Vec::from_iter(levels.iter().map(|it| format!(r#""$F" exec {it} --"#)));
    let script = format!("exec {} {inner}", execs.join(" "));
    let mut command = crate::harness::isolated("sh");
    command.env("F", env!("CARGO_BIN_EXE_fermata"));
    command.env("FERMATA_URL", &cluster.node.url);
    command.current_dir(cluster.directory.path());
    command.args(["-c", &script]);
    command
}

fn innermost_permit(cluster: &Cluster, levels: &[&str]) -> Value {
    let outcome = capture(&mut nested(cluster, levels, SHOW));
    outcome.assert_exit(0, "").json()
}

fn wait_for_usage(cluster: &Cluster, quota: &str, running: u64, queued: u64) {
    wait_for("the quota's usage", || {
        let usage = &cluster.json(&["quota", "show", quota])["usage"];
        (usage["running"] == running && usage["queued"] == queued).then_some(())
    });
}

#[test]
fn nested_commands_borrow_at_any_depth() {
    let cluster = cluster_with(&["a --max 1", "b --max 1"]);
    let [a, b, key] = ["--quota a --skip", "--quota b --skip", "--key k --max 1"];
    cluster.run_line("event set e --max 1").assert_exit(0, "");
    let event = "--event e --skip";
    for levels in [
        &[a, a][..],
        &[a, a, a],
        &[a, b, a, b],
        &[a, key, a, key],
        &[event, event],
    ] {
        let job = innermost_permit(&cluster, levels);
        assert!(job["borrows"].is_string(), "{levels:?}: {job}");
    }
}

#[test]
fn tenant_comes_from_the_nearest_permit() {
    let cluster = cluster_with(&["a --max 3", "b --max 1"]);
    let outer = "--quota a --tenant acme";
    for (levels, tenant) in [
        (&[outer, "--quota b", "--quota a"][..], json!("acme")),
        (&[outer, "--quota a --no-borrow"], json!("acme")),
        (&[outer, "--quota a --tenant x", "--quota a"], json!("x")),
        (&[outer, "--quota b"], json!("acme")),
        (&[outer, "--quota b --no-tenant"], Value::Null),
    ] {
        let job = innermost_permit(&cluster, levels);
        assert_eq!(job["tenant"], tenant, "{levels:?}");
    }
}

#[test]
fn no_borrow_hides_the_outer_slots() {
    let cluster = cluster_with(&["a --max 1", "b --max 1"]);
    for levels in [
        &["--quota a", "--quota a --no-borrow --skip"][..],
        &["--quota a", "--quota b --no-borrow", "--quota a --skip"],
    ] {
        capture(&mut nested(&cluster, levels, "true")).assert_exit(75, "");
    }
}

#[test]
fn rejected_lender_is_skipped() {
    let (cluster, other) = (cluster_with(&["a --max 1"]), cluster_with(&["a --max 1"]));
    let there = format!("--quota a --skip --url {}", other.node.url);
    let job = innermost_permit(&cluster, &[&there, "--quota a --skip"]);
    assert_eq!(job["borrows"], Value::Null);
    let job = innermost_permit(&cluster, &["--quota a", &there, "--quota a --skip"]);
    assert!(job["borrows"].is_string(), "{job}");
    let mut command = nested(&cluster, &[&there, "--quota a"], "true");
    capture(&mut command).assert_exit(0, "cannot borrow the enclosing job's slots");
}

#[test]
fn jobs_that_fill_a_quota_lend_their_slots_to_their_commands() {
    let cluster = cluster_with(&["vendor --max 2"]);
    for event in ["a", "b"] {
        let line = format!("event set {event} --quota vendor");
        cluster.run_line(&line).assert_exit(0, "");
    }
    let script = format!(
        r#"cd '{}'; touch "$FERMATA_EVENT"; until [ -e a ] && [ -e b ]; do sleep 0.02; done
        '{}' exec --quota vendor -- sh -c 'echo "call of $FERMATA_TENANT"'"#,
        cluster.directory.path().display(),
        env!("CARGO_BIN_EXE_fermata"),
    );
    let _worker = cluster.worker("w", &["--max-jobs", "2"], &script);
    for event in ["a", "b"] {
        let line = format!("job submit {event} --id {event} --tenant acme");
        cluster.run_line(&line).assert_exit(0, "");
    }
    for id in ["a", "b"] {
        let job = cluster.wait_for_state(id, "complete");
        assert_eq!(job["code"], 0, "{job}");
        assert_eq!(job["description"], "call of acme", "{job}");
    }
}

#[test]
fn parallel_commands_use_every_slot_and_no_more() {
    let cluster = cluster_with(&["a --max 3"]);
    let hold = "touch started.$1; until [ -e go ]; do sleep 0.02; done";
    cluster.file("hold", hold);
    let fan_out = r#"sh -c 'seq 5 | xargs -P 5 -n 1 "$F" exec --quota a -- sh hold'"#;
    let mut command = nested(&cluster, &["--quota a"], fan_out);
    let mut outer = Process::start(&mut command, cluster.path("log"));
    let started = || {
        let has_started = |n: &u32| cluster.path(&format!("started.{n}")).exists();
        (1..=5).filter(has_started).count()
    };
    wait_for_usage(&cluster, "a", 3, 2);
    wait_for("three commands", || (started() == 3).then_some(()));
    cluster.file("go", "");
    outer.assert_exit(0);
    assert_eq!(started(), 5);
}

#[test]
fn deadlock_fails_one_command() {
    let cluster = cluster_with(&["a --max 1", "b --max 1"]);
    let script = r#"until [ -e "go.$1" ]; do sleep 0.02; done; "$F" exec --quota "$1" -- true"#;
    cluster.file("inner", script);
    let mut processes = [("a", "b"), ("b", "a")].map(|(outer, inner)| {
        let flags = format!("--quota {outer}");
        let mut command = nested(&cluster, &[&flags], &format!("sh inner {inner}"));
        let process = Process::start(&mut command, cluster.path(outer));
        wait_for_usage(&cluster, outer, 1, 0);
        process
    });
    cluster.file("go.b", "");
    wait_for_usage(&cluster, "b", 1, 1);
    cluster.file("go.a", "");
    processes[1].assert_exit(75);
    processes[1].wait_for_log(r#"deadlock: it needs a slot of quota "a""#);
    processes[0].assert_exit(0);
}

//! `exec --event` runs a workflow, and `job submit --node` submits its steps.

use rustix::process::Signal;

use crate::harness::{Cluster, Process, capture, wait_for, words};

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "
events:
  - id: import
    type: workflow
    limits: [{type: job, amount: 1}, {type: queue, amount: 5}]
    nodes: [{id: fetch, limits: [{type: job, amount: 3}, {type: queue, amount: 9}]}]",
    );
    cluster
}

#[test]
fn steps_run_in_the_enclosing_workflow() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "true");
    // The inner `exec` is no workflow, and the second run must not start beside the first.
    let script = r#"set -e
        "$0" job submit --id direct --node fetch --wait end
        "$0" exec --key k --max 1 -- "$0" job submit --id nested --node fetch --wait end
        "$0" exec --event import --no-borrow --skip -- true || test $? = 75 && exit 3"#;
    let mut exec = cluster.client();
    exec.args(words("exec --event import -- sh -c"));
    exec.args([script, env!("CARGO_BIN_EXE_fermata")]);
    capture(&mut exec).assert_exit(3, "");

    let runs = cluster.json(&words("job list --event import --state complete"));
    assert_eq!(runs["items"][0]["code"], 3);
    for step in ["direct", "nested"] {
        let job = cluster.json(&["job", "show", step]);
        assert_eq!(job["workflow"]["job"], runs["items"][0]["id"]);
        assert_eq!(job["code"], 0);
    }
    let skipped = cluster.json(&words("job list --event import --state aborted"));
    assert_eq!(skipped["items"][0]["reason"], "concurrency_limited");
}

#[test]
fn step_outside_an_exec_needs_its_parent() {
    let cluster = cluster();
    cluster
        .run_line("job submit --node fetch")
        .assert_exit(2, "--parent is required");
    cluster
        .run_line("job submit import --id run")
        .assert_exit(0, "fermata exec --event");
    let step = cluster.json(&words("job submit --node fetch --parent run"));
    assert_eq!(step["pool"], "node:fetch@run");
}

#[test]
fn stopped_workflow_cancels_the_steps_that_it_waits_for() {
    let cluster = cluster();
    let mut exec = cluster.client();
    exec.args(words("exec --event import -- sh -c"));
    let script = r#""$0" job submit --id step --node fetch --wait end"#;
    exec.args([script, env!("CARGO_BIN_EXE_fermata")]);
    let mut exec = Process::start(&mut exec, cluster.path("exec"));
    // No worker is online.
    wait_for("the step", || {
        (cluster.run_line("job show step").code == Some(0)).then_some(())
    });
    exec.signal(Signal::TERM);
    exec.wait();
    assert_eq!(
        cluster.wait_for_state("step", "aborted")["reason"],
        "cancelled"
    );
}

#[test]
fn step_inherits_its_workflows_tenant() {
    let cluster = cluster();
    cluster.run_line("job submit import --id run --tenant acme");
    for (flags, tenant) in [("", "acme"), (" --tenant own", "own")] {
        let step = cluster.json(&words(&format!(
            "job submit --node fetch --parent run{flags}"
        )));
        assert_eq!(step["tenant"], tenant);
    }
}

#[test]
fn retry_says_why_a_step_of_an_ended_script_cannot_be_rerun() {
    let cluster = cluster();
    cluster
        .run_line("job rerun --failed")
        .assert_exit(0, "0 jobs");
    let _worker = cluster.worker("w", &[], "false");
    let mut exec = cluster.client();
    exec.args(words("exec --event import -- sh -c"));
    let script = r#""$0" job submit --id step --node fetch --wait end"#;
    capture(exec.args([script, env!("CARGO_BIN_EXE_fermata")])).assert_exit(1, "");
    for line in ["job rerun step", "job rerun --failed"] {
        cluster
            .run_line(line)
            .assert_exit(4, "run the script again");
    }
    assert!(cluster.json(&words("job show step"))["rerun_error"].is_string());
}

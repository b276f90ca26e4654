//! The grace period for processes that outlive their command.

use rustix::process::Signal;

use crate::harness::{Cluster, Process, capture, is_alive, isolated, wait_for_exit, wait_for_line};

const EXEC: [&str; 5] = ["exec", "--key", "k", "--max", "1"];
/// Waits in a subshell until the command itself has exited.
const OUTLIVE: &str = "while kill -0 $$ 2>/dev/null; do sleep 0.01; done";

#[test]
pub(crate) fn exec_lets_a_process_substitution_finish() {
    let cluster = Cluster::start();
    let file = cluster.file("f.gz", "");
    let script = format!("seq 200000 > >(gzip >{file}); exit 3");
    let outcome = cluster.run(&[&EXEC[..], &["--", "bash", "-c", &script]].concat());
    assert_eq!(outcome.assert_exit(3, "").stderr, "");
    let unpacked = capture(isolated("gzip").args(["-dc", &file]));
    assert_eq!(unpacked.stdout.lines().count(), 200_000);
}

#[test]
fn a_job_ends_only_after_its_leftovers() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w", &[], &format!("({OUTLIVE}; echo late) &"));
    cluster.json(&["job", "submit", "--target", "w", "--id", "j"]);
    assert_eq!(
        cluster.wait_for_state("j", "complete")["description"],
        "late"
    );
}

#[test]
pub(crate) fn exec_warns_about_a_killed_leftover_and_keeps_the_exit_code() {
    let cluster = Cluster::start();
    for grace_s in ["0", "600"] {
        let args = [
            "--grace-s",
            grace_s,
            "--",
            "sh",
            "-c",
            "sleep 600 & echo $!",
        ];
        let outcome = cluster.run(&[&EXEC[..], &args].concat());
        let outcome = outcome.assert_exit(0, "warning: killed processes that outlived the command");
        assert!(!is_alive(&outcome.stdout));
    }
}

#[test]
pub(crate) fn the_watchdog_still_covers_leftovers() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    // A suspended reaper never ends the grace period, so only the lease can.
    let script = format!(
        "({OUTLIVE}; kill -STOP $PPID; sleep 600 & echo $! > {}) &",
        pids.display()
    );
    let mut command = cluster.client();
    command
        .args(EXEC)
        .args(["--lease-s", "3", "--", "sh", "-c", &script]);
    let mut exec = Process::start(&mut command, cluster.path("log"));
    let leftover = wait_for_line(&pids);
    exec.signal_now(Signal::STOP);
    wait_for_exit(&leftover);
    exec.signal_now(Signal::CONT);
    exec.assert_exit(76);
}

#[test]
fn a_full_stderr_pipe_does_not_hold_the_slot() {
    let cluster = Cluster::start();
    let mut command = cluster.client();
    command.args(EXEC).args(["--", "sh", "-c", "yes >&2 &"]);
    let mut exec = command
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    // The pipe stays open and unread.
    assert!(exec.wait().unwrap().success());
}

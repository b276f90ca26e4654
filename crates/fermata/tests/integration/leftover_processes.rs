//! The grace period for processes that outlive their command.

use rustix::process::Signal;

use crate::harness::{
    Cluster, Process, capture, is_alive, isolated, kill, ok, wait_for_exit, wait_for_line,
};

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
pub(crate) fn exec_fails_if_it_kills_background_work() {
    let cluster = Cluster::start();
    for grace_s in ["0", "600"] {
        let script = "sleep 600 & echo $! $FERMATA_PERMIT";
        let args = ["--grace-s", grace_s, "--", "sh", "-c", script];
        let outcome = cluster.run(&[&EXEC[..], &args].concat());
        let outcome = outcome.assert_exit(
            70,
            "outlived the command: sleep; end the script with `wait`",
        );
        let (pid, permit) = outcome.stdout.trim().split_once(' ').expect("two words");
        assert!(!is_alive(pid));
        assert_eq!(cluster.wait_for_state(permit, "complete")["code"], 70);
    }
}

#[test]
fn exec_keeps_the_code_after_a_daemon_or_a_failure() {
    let cluster = Cluster::start();
    for (script, code) in [
        ("setsid sleep 600 & echo $!", 0),
        ("sleep 600 & echo $!; exit 3", 3),
    ] {
        let outcome = cluster.run(&[&EXEC[..], &["--", "sh", "-c", script]].concat());
        let outcome =
            outcome.assert_exit(code, "warning: killed processes that outlived the command");
        assert!(!is_alive(&outcome.stdout));
    }
}

/// Runs the script as a job with one retry, and returns the job's code, attempt and error.
fn result_of(script: &str) -> (i64, i64, String) {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w", &[], script);
    ok(&cluster, "event set e --retries 1 --retry-delay 0", "");
    ok(&cluster, "job submit e --id j", "");
    let job = cluster.wait_for_state("j", "complete");
    let number = |field: &str| job[field].as_i64().expect(field);
    let error = job["description"].as_str().and_then(|it| it.lines().last());
    (
        number("code"),
        number("attempt"),
        error.expect("output").to_owned(),
    )
}

fn abandoned(names: &str) -> (i64, i64, String) {
    let error = format!(
        "fermata: killed background work that outlived the command: {names}; end the script with \
         `wait`, or `kill` what it no longer needs"
    );
    (70, 1, error)
}

#[test]
pub(crate) fn background_work_fails_the_job_without_a_retry() {
    assert_eq!(
        result_of("nohup sleep 600 & printf started"),
        abandoned("sleep")
    );
}

#[test]
fn background_work_in_another_group_fails_the_job_beside_a_daemon() {
    let script = "setsid tail -f /dev/null & timeout 600 sleep 600 &";
    assert_eq!(result_of(script), abandoned("timeout, sleep"));
}

#[test]
pub(crate) fn failed_command_keeps_its_code_error_and_retries() {
    let result = result_of("sleep 600 & echo no disk; exit 3");
    assert_eq!(result, (3, 2, "no disk".to_owned()));
}

#[test]
fn command_cannot_imitate_abandoned_work() {
    let (code, _, error) = abandoned("sleep");
    let script = format!("echo '{error}'; exit {code}");
    assert_eq!(result_of(&script), (code, 2, error));
    assert_eq!(result_of("kill -ALRM $$").1, 2);
}

#[test]
fn signal_while_background_work_remains_interrupts_the_job() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "({OUTLIVE}; echo $PPID > {}; exec sleep 600) &",
        pids.display()
    );
    let mut worker = cluster.worker("w", &[], &script);
    ok(&cluster, "job submit --id j", "");
    let reaper = wait_for_line(&pids);
    worker.signal(Signal::TERM);
    kill("-TERM", reaper.trim());
    worker.assert_exit(0);
    cluster.wait_for_state("j", "queued");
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
    assert_eq!(exec.wait().unwrap().code(), Some(70));
}

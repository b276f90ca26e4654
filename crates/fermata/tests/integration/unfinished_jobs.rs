//! A job runs at least once, unless it must not run twice, and finished work is not repeated.

use std::fs;

use fermata_api::settings::Settings;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Process, fermata, kill, ok, wait_for, wait_for_exit, wait_for_line, words,
};

const NO_RETRIES: &str = r#"--limits [{"type":"retry","amount":0,"duration":0}]"#;
const TIME_LIMIT: &str =
    r#"--limits [{"type":"time","duration":2},{"type":"retry","amount":2,"duration":0}]"#;
/// Records a run in the job's file. The first one waits for the file `go`.
const WORK: &str = r#"test -e $FERMATA_JOB && { echo again >> $FERMATA_JOB; exit; }
    echo $PPID > $FERMATA_JOB; until test -e go; do sleep 0.02; done"#;

/// A worker whose script runs in the cluster's directory, and finds the binary in `$0`.
fn worker(cluster: &Cluster, id: &str, options: &str, script: &str) -> Process {
    let mut command = fermata();
    command.current_dir(cluster.directory.path());
    command.env("TMPDIR", cluster.directory.path());
    let options = format!("--max-jobs 8 {options}");
    let argv = ["sh", "-c", script, env!("CARGO_BIN_EXE_fermata")];
    cluster.worker_from(command, id, &words(options.trim_end()), &argv)
}

/// Submits a job, and returns the first line of its file.
fn start(cluster: &Cluster, id: &str, options: &str) -> String {
    let line = format!("job submit e --id {id} {options}");
    ok(cluster, line.trim_end(), id);
    wait_for_line(&cluster.path(id))
}

fn cluster_with_lease(server_timeout_s: u64, job_timeout_s: u64) -> Cluster {
    let cluster = Cluster::start();
    cluster.put_settings(&Settings {
        server_timeout_s,
        job_timeout_s,
        ..Settings::default()
    });
    ok(&cluster, "event set e", "");
    cluster
}

fn cluster() -> Cluster {
    cluster_with_lease(30, 120)
}

/// Waits for the job's end. Returns whether it succeeded, and how often it ran.
fn outcome(cluster: &Cluster, id: &str) -> (bool, usize) {
    let job = ended(cluster, id);
    let runs = fs::read_to_string(cluster.path(id)).unwrap_or_default();
    (job["result"] == "succeeded", runs.lines().count())
}

fn ended(cluster: &Cluster, id: &str) -> Value {
    wait_for("the job's end", || {
        let job = cluster.json(&["job", "show", id]);
        job.get("ended_at").is_some().then_some(job)
    })
}

#[test]
fn killed_worker_fails_only_the_jobs_that_must_not_run_twice() {
    let cluster = cluster();
    let script = format!(
        r#"case $FERMATA_JOB in
        declined) (true | env -i FERMATA_REPORT="$FERMATA_REPORT" "$0" report --no-retry) ;;
        mistyped) "$0" report --no-retry --cost ;;
        written) echo '{{"retry": false}}' > "$FERMATA_REPORT"; sleep 2 ;;
        esac; {WORK}"#
    );
    let workers = [("a", ""), ("b", "--requeue-interrupted=false")];
    let start_workers = || workers.map(|(id, options)| worker(&cluster, id, options, &script));
    let killed = start_workers();
    start(&cluster, "plain", "--target a");
    start(&cluster, "no-retries", &format!("--target a {NO_RETRIES}"));
    start(&cluster, "no-requeue", "--target b");
    for id in ["written", "mistyped", "declined"] {
        start(&cluster, id, "--target a");
    }
    drop(killed);
    let _restarted = start_workers();
    assert_eq!(outcome(&cluster, "plain"), (true, 2));
    for id in [
        "no-retries",
        "no-requeue",
        "written",
        "mistyped",
        "declined",
    ] {
        assert_eq!(outcome(&cluster, id), (false, 1), "{id}");
        assert_eq!(ended(&cluster, id)["reason"], "server_lost");
    }
}

#[test]
fn job_of_a_killed_worker_is_lost_although_its_time_limit_passes() {
    let cluster = cluster_with_lease(2, 3);
    let killed = worker(&cluster, "a", "", WORK);
    let limit = r#"{"type":"time","duration":3}"#;
    let no_retries = r#"{"type":"retry","amount":0,"duration":0}"#;
    start(&cluster, "plain", &format!("--limits [{limit}]"));
    start(
        &cluster,
        "once",
        &format!("--limits [{limit},{no_retries}]"),
    );
    drop(killed);
    let _other = worker(&cluster, "b", "", WORK);
    assert_eq!(outcome(&cluster, "plain"), (true, 2));
    assert_eq!(ended(&cluster, "once")["reason"], "server_lost");
}

#[test]
fn kill_of_only_the_command_is_a_failure() {
    let cluster = cluster();
    let _worker = worker(&cluster, "a", "", "echo $$ >> $FERMATA_JOB; exec sleep 600");
    kill("-KILL", &start(&cluster, "j", ""));
    assert_eq!(outcome(&cluster, "j"), (false, 1));
}

#[test]
fn decline_waits_for_the_cluster_and_stops_the_script_if_it_fails() {
    let script = r#"test $FERMATA_ATTEMPT = 1 || exit; echo $$ > $FERMATA_JOB
        until test -e down; do sleep 0.02; done
        echo "$FERMATA_REPORT" > path; "$0" report --no-retry; echo > went-on"#;
    for (lease_s, recovers) in [(60, true), (2, false)] {
        let cluster = cluster_with_lease(lease_s, 1);
        let _worker = worker(&cluster, "a", "", script);
        let command = start(&cluster, "j", "");
        cluster.node.process.signal_now(Signal::STOP);
        cluster.file("down", "");
        if recovers {
            let report = wait_for_line(&cluster.path("path"));
            wait_for("the report", || fs::metadata(report.trim()).ok());
        } else {
            wait_for_exit(&command);
        }
        assert!(!cluster.path("went-on").exists());
        cluster.node.process.signal_now(Signal::CONT);
        ended(&cluster, "j");
        assert_eq!(cluster.path("went-on").exists(), recovers);
    }
}

#[test]
fn decline_kills_a_script_whose_attempt_is_gone() {
    let cluster = cluster();
    let script = r#"test $FERMATA_JOB = old && { echo "$FERMATA_REPORT" > old; exit; }
        FERMATA_REPORT=$(cat old) "$0" report --no-retry; echo > went-on"#;
    let _worker = worker(&cluster, "a", "", script);
    start(&cluster, "old", "");
    ended(&cluster, "old");
    ok(&cluster, "job submit e --id j", "");
    let job = ended(&cluster, "j");
    assert!(
        job["description"]
            .to_string()
            .contains("the attempt has ended"),
        "{job}"
    );
    assert!(!cluster.path("went-on").exists());
}

/// The worker is suspended, so it hears of each stop only after the command has exited.
#[test]
fn command_that_exited_before_its_stop_has_succeeded() {
    let cluster = cluster();
    let script = format!(
        r#"test $FERMATA_EVENT = child && exit
        case $FERMATA_JOB in *parent) echo '{{"event": "child"}}' | "$0" report --spawn - ;; esac
        {WORK}"#
    );
    ok(&cluster, "event set child", "");
    let worker = worker(&cluster, "a", "", &script);
    let reapers = [
        start(&cluster, "cancelled", ""),
        start(&cluster, "cancelled-parent", ""),
        start(&cluster, "late-parent", TIME_LIMIT),
        start(&cluster, "late", TIME_LIMIT),
    ];
    worker.signal_now(Signal::STOP);
    cluster.file("go", "");
    for reaper in &reapers {
        wait_for_exit(reaper);
    }
    ok(&cluster, "job cancel cancelled cancelled-parent", "");
    wait_for("the time limit", || {
        let log = cluster.job_log("late");
        log.iter()
            .any(|it| it.contains("stop requested"))
            .then_some(())
    });
    worker.signal_now(Signal::CONT);
    for id in ["cancelled", "late", "late-parent"] {
        assert_eq!(outcome(&cluster, id), (true, 1), "{id}");
    }
    assert_eq!(ended(&cluster, "cancelled-parent")["reason"], "cancelled");
    let children = cluster.json(&words("job list --event child"));
    assert_eq!(children["items"].as_array().map(Vec::len), Some(1));
}

#[test]
fn command_that_exits_with_0_after_its_signal_has_not_succeeded() {
    let cluster = cluster();
    let _worker = worker(&cluster, "a", "", &format!("trap 'exit 0' TERM; {WORK}"));
    start(
        &cluster,
        "late",
        r#"--limits [{"type":"time","duration":1}]"#,
    );
    start(&cluster, "cancelled", "");
    ok(&cluster, "job cancel cancelled", "");
    let reasons = ["late", "cancelled"].map(|id| ended(&cluster, id)["reason"].clone());
    assert_eq!(json!(reasons), json!(["time_limit", "cancelled"]));
}

/// The worker reports the kill before the cluster's lease has ended.
#[test]
fn job_that_the_end_of_the_lease_stopped_is_requeued() {
    let cluster = cluster_with_lease(2, 3);
    let worker = worker(&cluster, "a", "", WORK);
    let reaper = start(&cluster, "j", "");
    worker.signal_now(Signal::STOP);
    wait_for_exit(&reaper);
    worker.signal_now(Signal::CONT);
    assert_eq!(outcome(&cluster, "j"), (true, 2));
}

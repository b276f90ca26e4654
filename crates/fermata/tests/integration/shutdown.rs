//! Graceful and forced shutdown of nodes and workers, and its effect on running commands.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fermata_api::settings::Settings;
use rustix::process::Signal;

use crate::harness::{Cluster, Process, is_alive, kill, wait_for, wait_for_exit, wait_for_line};

/// A command that writes its pid and runs until the file `go` exists.
fn until_go(pids: &Path, go: &Path) -> String {
    format!(
        "echo $$ > {}; while [ ! -e {} ]; do sleep 0.05; done",
        pids.display(),
        go.display()
    )
}

#[test]
fn second_signal_forces_node_shutdown() {
    let mut cluster = Cluster::start();
    let [second, third] = cluster.add_voters();
    // There is no node to transfer leadership to.
    second.process.signal(Signal::STOP);
    third.process.signal(Signal::STOP);
    cluster.node.process.signal(Signal::TERM);
    cluster
        .node
        .process
        .wait_for_log("signal again to exit immediately");
    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(1);
    assert!(cluster.node.process.log().contains("by another signal"));
}

#[test]
fn draining_worker_finishes_its_jobs_and_takes_no_more() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = until_go(&pids, &go);
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    let limits = r#"[{"type": "job", "amount": 9}, {"type": "queue", "amount": 9}]"#;
    let submit = |id| cluster.run(&["job", "submit", "--id", id, "--limits", limits]);
    submit("j").assert_exit(0, "j");
    wait_for_line(&pids);
    worker.signal(Signal::INT);
    worker.wait_for_log("draining");
    wait_for("the draining state", || {
        let worker_id = &cluster.json(&["server", "list"])["items"][0];
        (worker_id["draining"] == true).then_some(())
    });
    submit("k").assert_exit(0, "k");
    let _other = cluster.worker("w2", &[], "true");
    cluster.run(&["job", "watch", "k"]).assert_exit(0, "code 0");
    assert_eq!(cluster.json(&["job", "show", "k"])["server"], "w2");
    std::fs::write(&go, "").expect("a file");
    worker.assert_exit(0);
    worker.wait_for_log("left the cluster");
    cluster.run(&["job", "watch", "j"]).assert_exit(0, "code 0");
    // The worker deregistered, so the cluster did not have to wait for its lease.
    let worker_id = &cluster.json(&["server", "list"])["items"][0];
    assert_eq!(
        (&worker_id["id"], &worker_id["online"]),
        (&"w1".into(), &false.into())
    );
}

#[test]
fn second_signal_kills_and_reports_running_jobs() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap '' TERM; {}", until_go(&pids, &go));
    let mut worker = cluster.worker("w1", &["--requeue-interrupted=false"], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    worker.signal(Signal::TERM);
    worker.wait_for_log("draining");
    assert!(is_alive(&command));
    worker.signal(Signal::TERM);
    worker.assert_exit(1);
    worker.wait_for_log("jobs stopped and not requeued: 1, results not reported: 0");
    wait_for_exit(&command);
    let shown = cluster.json(&["job", "show", "j"]);
    assert_eq!(
        (&shown["state"], &shown["code"]),
        (&"complete".into(), &137.into())
    );
    let description = shown["description"].as_str().expect("a description");
    assert!(description.contains("forced shutdown"), "{description}");
}

#[test]
fn drain_timeout_stops_running_jobs() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap 'echo bye; exit 9' TERM; {}", until_go(&pids, &go));
    let options = ["--requeue-interrupted=false", "--drain-timeout-s", "1"];
    let mut worker = cluster.worker("w1", &options, &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    worker.signal(Signal::TERM);
    worker.assert_exit(1);
    worker.wait_for_log("the drain timeout expired");
    let shown = cluster.json(&["job", "show", "j"]);
    assert_eq!(
        (&shown["state"], &shown["code"]),
        (&"complete".into(), &9.into())
    );
    let description = shown["description"].as_str().expect("a description");
    let why = "bye\nstopped by the worker: drain timeout expired";
    assert!(description.ends_with(why), "{description}");
}

/// The first attempt runs into the drain timeout, and its signal handler exits with 0.
#[test]
fn interrupted_job_is_retried_or_requeued() {
    let cluster = Cluster::start();
    let one_retry = r#"[{"type": "retry", "amount": 1, "duration": 0}]"#;
    for (job, option, limits, exit_code) in [
        ("retried", Some("--requeue-interrupted=false"), one_retry, 1),
        ("requeued", None, "[]", 0),
    ] {
        let pids = cluster.path(job);
        let script = format!(
            "trap 'exit 0' TERM; {}",
            until_go(&pids, &cluster.path("go"))
        );
        let mut options = vec!["--drain-timeout-s", "1"];
        options.extend(option);
        let mut worker = cluster.worker(job, &options, &script);
        let submit = ["job", "submit", "--id", job, "--limits", limits];
        cluster.run(&submit).assert_exit(0, job);
        wait_for_line(&pids);
        worker.signal(Signal::TERM);
        worker.assert_exit(exit_code);
        cluster.wait_for_state(job, "queued");

        let mut next = cluster.worker(&format!("{job}-next"), &[], "true");
        let shown = cluster.wait_for_state(job, "complete");
        assert_eq!((&shown["attempt"], &shown["code"]), (&2.into(), &0.into()));
        next.signal(Signal::TERM);
        next.assert_exit(0);
    }
}

#[test]
fn worker_exits_while_the_cluster_is_down() {
    let mut cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &until_go(&pids, &go));
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    cluster.node.process.signal(Signal::KILL);
    cluster.node.process.wait();
    for _ in 0..2 {
        worker.signal(Signal::TERM);
        worker.wait_for_log("draining");
    }
    worker.assert_exit(1);
    worker.wait_for_log("jobs stopped and not requeued: 1, results not reported: 1");
    assert!(!is_alive(&command));
}

#[test]
fn drain_stops_a_remote_worker() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = until_go(&pids, &go);
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    wait_for_line(&pids);
    cluster
        .run(&["server", "drain", "w1"])
        .assert_exit(0, "w1 draining, unfinished jobs: 1");
    worker.wait_for_log("the cluster requested a drain");
    cluster
        .run(&["server", "drain", "w1", "--wait", "--timeout", "1"])
        .assert_exit(
            7,
            "worker w1 is not drained after 1 s (unfinished jobs: 1, online)",
        )
        .assert_exit(7, "w1 draining, unfinished jobs: 1");
    cluster.run(&["server", "list"]).assert_exit(0, "draining");
    std::fs::write(&go, "").expect("a file");
    cluster
        .run(&["server", "drain", "w1", "--wait"])
        .assert_exit(0, "w1 drained");
    worker.assert_exit(0);
    cluster.run(&["job", "watch", "j"]).assert_exit(0, "code 0");

    // A restarted worker gets no jobs until it is enabled.
    let again = cluster.worker("w1", &["--max-jobs", "1"], &script);
    again.wait_for_log("is disabled and gets no jobs");
    let limits = r#"[{"type": "job", "amount": 9}, {"type": "queue", "amount": 9}]"#;
    cluster
        .run(&["job", "submit", "--id", "k", "--limits", limits])
        .assert_exit(0, "queued");
    cluster
        .run(&["server", "enable", "w1"])
        .assert_exit(0, "w1 enabled");
    cluster.run(&["job", "watch", "k"]).assert_exit(0, "code 0");
    cluster
        .run(&["server", "drain", "w9"])
        .assert_exit(3, "worker \"w9\" not found");
    cluster
        .run(&["job", "cancel", "j9"])
        .assert_exit(3, "job \"j9\" not found");
}

/// S50: the whole group is stopped.
#[test]
fn time_limit_stops_the_command() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "trap 'echo late; exit 9' TERM; sleep 600 & echo $! > {}; wait",
        pids.display()
    );
    let _worker = cluster.worker("w1", &[], &script);
    let limits = r#"[{"type": "time", "duration": 1}]"#;
    cluster
        .run(&["job", "submit", "--id", "j", "--limits", limits])
        .assert_exit(0, "j");
    let child = wait_for_line(&pids);
    let shown = cluster.wait_for_state("j", "aborted");
    assert_eq!(shown["reason"], "time_limit");
    let description = shown["description"].as_str().expect("a description");
    assert!(description.ends_with("late"), "{description}");
    wait_for_exit(&child);
}

/// S41: jobs stop before their slots can be reassigned, and the worker resumes when the cluster
/// returns.
#[test]
pub(crate) fn worker_kills_its_jobs_when_its_lease_expires() {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap '' TERM; {}", until_go(&pids, &go));
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    cluster.node.process.signal(Signal::STOP);
    worker.wait_for_log("lease expiring; killing running jobs");
    wait_for_exit(&command);
    std::fs::write(&go, "").expect("a file");
    cluster.node.process.signal(Signal::CONT);
    assert_job_lost_and_worker_recovers(&cluster);
}

/// Shortens worker leases to two seconds.
fn shorten_leases(cluster: &Cluster) {
    let settings = Settings {
        server_timeout_s: 1,
        job_timeout_s: 1,
        ..Settings::default()
    };
    cluster.put_settings(&settings);
}

/// Asserts that the job runs again, and that its worker takes others.
fn assert_job_lost_and_worker_recovers(cluster: &Cluster) {
    let shown = cluster.wait_for_state("j", "complete");
    assert!(shown["code"] == 0 && shown["attempt"] != 1, "{shown}");
    assert_worker_recovers(cluster);
}

/// Asserts that the worker reconnects and runs another job.
fn assert_worker_recovers(cluster: &Cluster) {
    wait_for("the worker to reconnect", || {
        let worker = &cluster.json(&["server", "list"])["items"][0];
        (worker["online"] == true).then_some(())
    });
    cluster
        .run(&["job", "submit", "--id", "k", "--wait", "end"])
        .assert_exit(0, "code 0");
}

/// S41: the watchdog kills jobs while the worker is suspended.
#[test]
pub(crate) fn watchdog_kills_the_jobs_of_a_suspended_worker() {
    assert_suspended_worker_loses_its_job(|_| {});
}

#[test]
fn killed_watchdog_is_replaced() {
    assert_suspended_worker_loses_its_job(|worker| {
        let watchdog = worker.oldest_child("watch-commands");
        kill("-KILL", &watchdog);
        // The new process appears before the worker has sent it the deadline.
        worker.wait_for_log("watchdog restarted");
    });
}

/// The watchdog may be about to kill the spare process when its worker resumes.
#[test]
fn spare_process_is_not_used_after_the_lease_has_expired() {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let reapers = cluster.path("reapers");
    let script = format!("echo $PPID > {}", reapers.display());
    let worker = cluster.worker("w1", &[], &script);
    let spare = wait_for("the spare process", || {
        let newest = worker.newest_child("keep-command");
        (newest != worker.oldest_child("keep-command")).then_some(newest)
    });
    let watchdog = worker.oldest_child("watch-commands");
    kill("-STOP", &watchdog);
    worker.signal(Signal::STOP);
    wait_for("the worker to be offline", || {
        let worker = &cluster.json(&["server", "list"])["items"][0];
        (worker["online"] == false).then_some(())
    });
    let_time_pass(Duration::from_secs(2));
    worker.signal(Signal::CONT);
    assert_worker_recovers(&cluster);
    kill("-CONT", &watchdog);
    assert_ne!(wait_for_line(&reapers), spare);
    wait_for_exit(&spare);
}

/// Starts a worker and its job `j`. Also returns the command's pid and the file that ends it.
fn start_blocked_job(cluster: &Cluster) -> (Process, String, PathBuf) {
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &until_go(&pids, &go));
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    (worker, command, go)
}

fn assert_suspended_worker_loses_its_job(before: impl Fn(&Process)) {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let (worker, command, go) = start_blocked_job(&cluster);
    cluster.wait_for_state("j", "active");
    before(&worker);
    worker.signal(Signal::STOP);
    wait_for_exit(&command);
    std::fs::write(&go, "").expect("a file");
    worker.signal(Signal::CONT);
    assert_job_lost_and_worker_recovers(&cluster);
}

/// Suspends a watchdog and fills its pipe.
fn suspend_and_fill_pipe(watchdog: &str) {
    kill("-STOP", watchdog);
    let mut pipe = OpenOptions::new();
    pipe.write(true).custom_flags(libc::O_NONBLOCK);
    let mut pipe = pipe
        .open(format!("/proc/{watchdog}/fd/0"))
        .expect("its stdin");
    while pipe.write(&[0; 12]).is_ok() {}
}

/// A full watchdog pipe must not block the worker.
#[test]
fn suspended_watchdog_does_not_block_the_worker() {
    let cluster = Cluster::start();
    let worker = cluster.worker("w1", &[], "true");
    let watchdog = worker.oldest_child("watch-commands");
    suspend_and_fill_pipe(&watchdog);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    assert_eq!(cluster.wait_for_state("j", "complete")["code"], 0);
    assert_ne!(worker.oldest_child("watch-commands"), watchdog);
}

/// A watchdog that cannot be replaced must not mistake a closed pipe for the worker's death.
#[test]
fn jobs_survive_a_failed_watchdog_restart() {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let (worker, command, go) = start_blocked_job(&cluster);
    let given = worker.set_open_file_limit(Some(0));
    let watchdog = worker.oldest_child("watch-commands");
    suspend_and_fill_pipe(&watchdog);
    worker.wait_for_log("cannot restart the watchdog");
    wait_for_exit(&watchdog);
    assert!(is_alive(&command));
    worker.set_open_file_limit(given);
    worker.wait_for_log("watchdog restarted");
    std::fs::write(&go, "").expect("a file");
    assert_eq!(cluster.wait_for_state("j", "complete")["code"], 0);
}

/// Unread messages may extend the command's deadline.
#[test]
fn resumed_watchdog_reads_new_deadlines_before_killing() {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let (worker, command, go) = start_blocked_job(&cluster);
    let watchdog = worker.oldest_child("watch-commands");
    kill("-STOP", &watchdog);
    let_time_pass(Duration::from_secs(3));
    kill("-CONT", &watchdog);
    let_time_pass(Duration::from_millis(300));
    assert!(is_alive(&command));
    std::fs::write(&go, "").expect("a file");
    assert_eq!(cluster.wait_for_state("j", "complete")["code"], 0);
}

/// Lets time pass for another process to notice.
fn let_time_pass(time: Duration) {
    let since = Instant::now();
    wait_for("time to pass", || (since.elapsed() > time).then_some(()));
}

/// A worker suspended between confirmation and start may resume after its slot was reassigned.
#[test]
fn resumed_worker_does_not_start_an_expired_job() {
    let cluster = Cluster::start();
    shorten_leases(&cluster);
    let started = cluster.path("begun");
    let script = format!("echo $FERMATA_JOB >> {}", started.display());
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    let has_started = |id: &str| {
        let ids = std::fs::read_to_string(&started).unwrap_or_default();
        ids.lines().any(|started| started == id)
    };
    let mut tries = (0..).map(|number| format!("j{number}"));
    wait_for("a suspension before the command starts", || {
        let id = tries.next()?;
        // With no spare process and an unresponsive fork server, the next job waits a second for
        // its process.
        let fork_server = worker.oldest_child("in-copies");
        wait_for("a spare process", || {
            (worker.newest_child("in-copies") != fork_server).then_some(())
        });
        kill("-STOP", &fork_server);
        kill("-KILL", &worker.newest_child("in-copies"));
        let no_retries = r#"[{"type": "retry", "amount": 0, "duration": 0}]"#;
        cluster
            .run(&["job", "submit", "--id", &id, "--limits", no_retries])
            .assert_exit(0, &id);
        cluster.wait_for_state(&id, "active");
        worker.signal(Signal::STOP);
        let is_late = has_started(&id);
        if !is_late {
            cluster.wait_for_state(&id, "aborted");
        }
        worker.signal(Signal::CONT);
        assert_worker_recovers(&cluster);
        assert!(has_started("k") && has_started(&id) == is_late);
        (!is_late).then_some(())
    });
}

//! Graceful and forced shutdown of nodes and workers, and its effect on running commands.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fermata_api::settings::Settings;
use rustix::process::Signal;

use crate::harness::{Cluster, Node, Running, is_gone, kill, line_of, lives, wait_for};

/// A command that writes its pid and runs until the file `go` exists.
fn until_go(pids: &Path, go: &Path) -> String {
    format!(
        "echo $$ > {}; while [ ! -e {} ]; do sleep 0.05; done",
        pids.display(),
        go.display()
    )
}

#[test]
fn a_conductor_that_cannot_end_in_order_ends_at_a_second_signal() {
    let mut cluster = Cluster::start();
    let join = ["--join", &cluster.node.peer];
    let second = Node::start(cluster.folder.path(), 2, &join);
    let third = Node::start(cluster.folder.path(), 3, &join);
    wait_for("three voters", || {
        let status = cluster.json(&["cluster", "status"]);
        let nodes = status["nodes"].as_array().expect("nodes");
        (nodes.iter().filter(|node| node["voter"] == true).count() == 3).then_some(())
    });
    // There is no node to transfer leadership to.
    second.running.signal(Signal::STOP);
    third.running.signal(Signal::STOP);
    cluster.node.running.signal(Signal::TERM);
    cluster
        .node
        .running
        .logs("signal again to exit immediately");
    cluster.node.running.signal(Signal::TERM);
    cluster.node.running.ends(1);
    assert!(cluster.node.running.log().contains("by another signal"));
}

#[test]
fn a_drained_worker_ends_what_it_has_and_what_it_has_not_starts_elsewhere() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = until_go(&pids, &go);
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    let limits = r#"[{"type": "job", "amount": 9}, {"type": "queue", "amount": 9}]"#;
    let submit = |id| cluster.run(&["job", "submit", "--id", id, "--limits", limits]);
    submit("j").ends(0, "j");
    line_of(&pids);
    worker.signal(Signal::INT);
    worker.logs("draining");
    wait_for("the cluster knows", || {
        let server = &cluster.json(&["server", "list"])["items"][0];
        (server["draining"] == true).then_some(())
    });
    submit("k").ends(0, "k");
    let _other = cluster.worker("w2", &[], "true");
    cluster.run(&["job", "watch", "k"]).ends(0, "code 0");
    assert_eq!(cluster.json(&["job", "show", "k"])["server"], "w2");
    std::fs::write(&go, "").expect("a file");
    worker.ends(0);
    worker.logs("left the cluster");
    cluster.run(&["job", "watch", "j"]).ends(0, "code 0");
    // The worker deregistered, so the cluster did not have to wait for its lease.
    let server = &cluster.json(&["server", "list"])["items"][0];
    assert_eq!(
        (&server["id"], &server["online"]),
        (&"w1".into(), &false.into())
    );
}

#[test]
fn a_second_signal_kills_what_runs_and_reports_it() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap '' TERM; {}", until_go(&pids, &go));
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    cluster.job_is("j", "active");
    worker.signal(Signal::TERM);
    worker.logs("draining");
    assert!(lives(&command));
    worker.signal(Signal::TERM);
    worker.ends(1);
    worker.logs("jobs stopped: 1, results not reported: 0");
    is_gone(&command);
    let shown = cluster.json(&["job", "show", "j"]);
    assert_eq!(
        (&shown["state"], &shown["code"]),
        (&"complete".into(), &137.into())
    );
    let said = shown["description"].as_str().expect("a description");
    assert!(said.contains("forced shutdown"), "{said}");
}

#[test]
fn a_drain_is_bounded() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap 'echo bye; exit 9' TERM; {}", until_go(&pids, &go));
    let options = ["--max-jobs", "1", "--drain-timeout-s", "1"];
    let mut worker = cluster.worker("w1", &options, &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    line_of(&pids);
    cluster.job_is("j", "active");
    worker.signal(Signal::TERM);
    worker.ends(1);
    worker.logs("the drain timeout expired");
    let shown = cluster.json(&["job", "show", "j"]);
    assert_eq!(
        (&shown["state"], &shown["code"]),
        (&"complete".into(), &9.into())
    );
    let said = shown["description"].as_str().expect("a description");
    let why = "bye\nstopped by the worker: drain timeout expired";
    assert!(said.ends_with(why), "{said}");
}

#[test]
fn a_worker_leaves_also_where_nobody_hears_it() {
    let mut cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &until_go(&pids, &go));
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    cluster.job_is("j", "active");
    cluster.node.running.signal(Signal::KILL);
    cluster.node.running.ended();
    for _ in 0..2 {
        worker.signal(Signal::TERM);
        worker.logs("draining");
    }
    worker.ends(1);
    worker.logs("jobs stopped: 1, results not reported: 1");
    assert!(!lives(&command));
}

#[test]
fn a_server_is_drained_from_anywhere() {
    let cluster = Cluster::start();
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = until_go(&pids, &go);
    let mut worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    line_of(&pids);
    cluster
        .run(&["server", "drain", "w1"])
        .ends(0, "w1 draining, unfinished jobs: 1");
    worker.logs("the cluster requested a drain");
    cluster
        .run(&["server", "drain", "w1", "--wait", "--timeout", "1"])
        .ends(
            7,
            "server w1 is not drained after 1 s (unfinished jobs: 1, worker online)",
        )
        .ends(7, "w1 draining, unfinished jobs: 1");
    cluster.run(&["server", "list"]).ends(0, "draining");
    std::fs::write(&go, "").expect("a file");
    cluster
        .run(&["server", "drain", "w1", "--wait"])
        .ends(0, "w1 drained");
    worker.ends(0);
    cluster.run(&["job", "watch", "j"]).ends(0, "code 0");

    // Started again, it gets nothing until its server is enabled.
    let again = cluster.worker("w1", &["--max-jobs", "1"], &script);
    again.logs("the server is disabled");
    let limits = r#"[{"type": "job", "amount": 9}, {"type": "queue", "amount": 9}]"#;
    cluster
        .run(&["job", "submit", "--id", "k", "--limits", limits])
        .ends(0, "queued");
    cluster
        .run(&["server", "enable", "w1"])
        .ends(0, "w1 enabled");
    cluster.run(&["job", "watch", "k"]).ends(0, "code 0");
    cluster
        .run(&["server", "drain", "w9"])
        .ends(3, "server \"w9\" not found");
    cluster
        .run(&["job", "cancel", "j9"])
        .ends(3, "job \"j9\" not found");
}

/// S50: the whole group is stopped.
#[test]
fn a_command_that_runs_for_too_long_is_stopped() {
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
        .ends(0, "j");
    let child = line_of(&pids);
    let shown = cluster.job_is("j", "aborted");
    assert_eq!(shown["reason"], "time_limit");
    let said = shown["description"].as_str().expect("a description");
    assert!(said.ends_with("late"), "{said}");
    is_gone(&child);
}

/// S41: jobs stop before their slots can be reassigned, and the worker resumes when the cluster
/// returns.
#[test]
fn a_worker_that_loses_its_lease_kills_what_it_runs() {
    let cluster = Cluster::start();
    with_short_leases(&cluster);
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let script = format!("trap '' TERM; {}", until_go(&pids, &go));
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    cluster.job_is("j", "active");
    cluster.node.running.signal(Signal::STOP);
    worker.logs("lease expiring; killing running jobs");
    is_gone(&command);
    std::fs::write(&go, "").expect("a file");
    cluster.node.running.signal(Signal::CONT);
    is_told_and_goes_on(&cluster);
}

/// Leases of a worker that last two seconds.
fn with_short_leases(cluster: &Cluster) {
    let settings = Settings {
        server_timeout_s: 1,
        job_timeout_s: 1,
        ..Settings::default()
    };
    cluster.put_settings(&settings);
}

/// Asserts the job's result and that its worker still runs.
fn is_told_and_goes_on(cluster: &Cluster) {
    wait_for("the job has ended", || {
        let shown = cluster.json(&["job", "show", "j"]);
        if shown["code"] == 137 {
            let said = shown["description"].as_str().expect("a description");
            assert!(said.contains("its lease expired"), "{said}");
        }
        (shown["reason"] == "server_lost" || shown["code"] == 137).then_some(())
    });
    goes_on(cluster);
}

/// The worker is there again for the next job.
fn goes_on(cluster: &Cluster) {
    wait_for("the worker is back", || {
        let server = &cluster.json(&["server", "list"])["items"][0];
        (server["online"] == true).then_some(())
    });
    cluster
        .run(&["job", "submit", "--id", "k", "--wait", "end"])
        .ends(0, "code 0");
}

/// S41: the watchdog kills jobs while the worker is suspended.
#[test]
fn a_worker_that_is_stopped_beyond_its_lease_loses_what_it_runs() {
    loses_what_it_runs_when_stopped(|_| {});
}

#[test]
fn a_worker_whose_warden_was_killed_has_another() {
    loses_what_it_runs_when_stopped(|worker| {
        let warden = worker.helper("watch-commands");
        kill("-KILL", &warden);
        wait_for("another warden", || {
            (worker.helper("watch-commands") != warden).then_some(())
        });
    });
}

/// A worker whose job `j` runs, the process of its command, and the file that ends it.
fn runs_until_go(cluster: &Cluster) -> (Running, String, PathBuf) {
    let (pids, go) = (cluster.path("pids"), cluster.path("go"));
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &until_go(&pids, &go));
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    (worker, command, go)
}

fn loses_what_it_runs_when_stopped(before: impl Fn(&Running)) {
    let cluster = Cluster::start();
    with_short_leases(&cluster);
    let (worker, command, go) = runs_until_go(&cluster);
    cluster.job_is("j", "active");
    before(&worker);
    worker.signal(Signal::STOP);
    is_gone(&command);
    std::fs::write(&go, "").expect("a file");
    worker.signal(Signal::CONT);
    is_told_and_goes_on(&cluster);
}

/// Suspends a watchdog and fills its pipe.
fn stop_deaf(warden: &str) {
    kill("-STOP", warden);
    let mut orders = OpenOptions::new();
    orders.write(true).custom_flags(libc::O_NONBLOCK);
    let mut orders = orders
        .open(format!("/proc/{warden}/fd/0"))
        .expect("its input");
    while orders.write(&[0; 12]).is_ok() {}
}

/// A full watchdog pipe must not block the worker.
#[test]
fn a_warden_that_is_stopped_stops_nobody_else() {
    let cluster = Cluster::start();
    let worker = cluster.worker("w1", &[], "true");
    let warden = worker.helper("watch-commands");
    stop_deaf(&warden);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    assert_eq!(cluster.job_is("j", "complete")["code"], 0);
    assert_ne!(worker.helper("watch-commands"), warden);
}

/// A watchdog that cannot be replaced must not mistake a closed pipe for the worker's death.
#[test]
fn a_worker_without_a_warden_keeps_what_it_runs() {
    let cluster = Cluster::start();
    with_short_leases(&cluster);
    let (worker, command, go) = runs_until_go(&cluster);
    let given = worker.may_open(Some(0));
    let warden = worker.helper("watch-commands");
    stop_deaf(&warden);
    worker.logs("cannot restart the watchdog");
    is_gone(&warden);
    assert!(lives(&command));
    worker.may_open(given);
    worker.logs("watchdog restarted");
    std::fs::write(&go, "").expect("a file");
    assert_eq!(cluster.job_is("j", "complete")["code"], 0);
}

/// Unread messages may extend the command's deadline.
#[test]
fn a_warden_that_goes_on_listens_before_it_kills() {
    let cluster = Cluster::start();
    with_short_leases(&cluster);
    let (worker, command, go) = runs_until_go(&cluster);
    let warden = worker.helper("watch-commands");
    kill("-STOP", &warden);
    passes(Duration::from_secs(3));
    kill("-CONT", &warden);
    passes(Duration::from_millis(300));
    assert!(lives(&command));
    std::fs::write(&go, "").expect("a file");
    assert_eq!(cluster.job_is("j", "complete")["code"], 0);
}

/// Lets time pass for another process to notice.
fn passes(time: Duration) {
    let since = Instant::now();
    wait_for("time to pass", || (since.elapsed() > time).then_some(()));
}

/// A worker suspended between confirmation and start may resume after its slot was reassigned.
#[test]
fn a_worker_that_was_stopped_begins_nothing_that_is_not_its_own_any_more() {
    let cluster = Cluster::start();
    with_short_leases(&cluster);
    let begun = cluster.path("begun");
    let script = format!("echo $FERMATA_JOB >> {}", begun.display());
    let worker = cluster.worker("w1", &["--max-jobs", "1"], &script);
    let has_begun = |id: &str| {
        let ids = std::fs::read_to_string(&begun).unwrap_or_default();
        ids.lines().any(|begun| begun == id)
    };
    let mut tries = (0..).map(|number| format!("j{number}"));
    wait_for("a worker that was stopped in time", || {
        let id = tries.next()?;
        // With no spare process and an unresponsive fork server, the next job waits a second for
        // its process.
        let template = worker.helper("in-copies");
        wait_for("a process that was made ahead", || {
            (worker.newest_helper("in-copies") != template).then_some(())
        });
        kill("-STOP", &template);
        kill("-KILL", &worker.newest_helper("in-copies"));
        cluster.run(&["job", "submit", "--id", &id]).ends(0, &id);
        cluster.job_is(&id, "active");
        worker.signal(Signal::STOP);
        let is_late = has_begun(&id);
        if !is_late {
            cluster.job_is(&id, "aborted");
        }
        worker.signal(Signal::CONT);
        goes_on(&cluster);
        assert!(has_begun("k") && has_begun(&id) == is_late);
        (!is_late).then_some(())
    });
}

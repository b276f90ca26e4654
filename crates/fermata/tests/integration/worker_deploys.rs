//! What deploys, service managers and broken machines do to a worker's jobs.

use rustix::process::Signal;

use crate::harness::{
    Cluster, Process, fermata, kill, ok, wait_for, wait_for_exit, wait_for_line, words,
};

const NO_RETRIES: &str = r#"--limits [{"type":"retry","amount":0,"duration":0}]"#;

/// Writes the pids of its supervising process and itself, and runs until the file `go` exists.
fn until_go(cluster: &Cluster, job: &str) -> String {
    format!(
        "echo $PPID $$ > {}; while [ ! -e {} ]; do sleep 0.05; done",
        cluster.path(job).display(),
        cluster.path("go").display()
    )
}

#[test]
fn signal_to_all_processes_interrupts_the_job() {
    let cluster = Cluster::start();
    let opt_out = &["--requeue-interrupted=false"][..];
    for (job, trap, flags, code) in [
        ("trapped", "trap 'exit 0' TERM;", opt_out, Some(75)),
        ("killed", "", opt_out, Some(143)),
        ("trapped-requeued", "trap 'exit 0' TERM;", &[], None),
        ("killed-requeued", "", &["--requeue-interrupted"], None),
    ] {
        let mut worker = cluster.worker(job, flags, &format!("{trap} {}", until_go(&cluster, job)));
        ok(&cluster, &format!("job submit --id {job}"), job);
        let pids = wait_for_line(&cluster.path(job));
        worker.signal(Signal::TERM);
        worker.wait_for_log("draining");
        // The command may have been told by its supervisor already.
        kill("-TERM", &format!("{} 2> /dev/null; true", pids.trim()));
        worker.assert_exit(code.is_some().into());
        assert!(!worker.log().contains("--drain-timeout"));
        if let Some(code) = code {
            let shown = cluster.wait_for_state(job, "complete");
            assert_eq!(shown["code"], code);
            ok(&cluster, &format!("job show {job}"), "interrupted");
        } else {
            cluster.wait_for_state(job, "queued");
            ok(&cluster, &format!("job cancel {job}"), "");
        }
    }
}

#[test]
fn signal_may_reach_the_children_before_the_worker() {
    let cluster = Cluster::start();
    for (job, signals_reaper) in [("both", true), ("command", false)] {
        let mut worker = cluster.worker(job, &[], &until_go(&cluster, job));
        ok(&cluster, &format!("job submit --id {job}"), job);
        let pids = wait_for_line(&cluster.path(job));
        let (reaper, command) = pids.trim().split_once(' ').expect("two processes");
        let helpers = [
            worker.oldest_child("watch-commands"),
            worker.oldest_child("keep-command"),
        ];
        let reaper_or_none = if signals_reaper { reaper } else { "" };
        kill(
            "-TERM",
            &format!("{command} {} {reaper_or_none}", helpers.join(" ")),
        );
        wait_for_exit(reaper);
        worker.signal(Signal::TERM);
        worker.assert_exit(0);
        assert_eq!(cluster.wait_for_state(job, "queued")["attempt"], 1);
        ok(&cluster, &format!("job cancel {job}"), "");
    }
}

#[test]
fn worker_fails_if_a_stopped_job_is_not_requeued() {
    let cluster = Cluster::start();
    let no_retry = format!("{} report --no-retry;", env!("CARGO_BIN_EXE_fermata"));
    for (job, requeues, report, limits) in [
        ("opted-out", "false", "", "--priority 0"),
        ("declined", "true", &*no_retry, "--priority 0"),
        ("no-retries", "true", "", NO_RETRIES),
    ] {
        let mut command = fermata();
        command.env("FERMATA_REQUEUE_INTERRUPTED", requeues);
        let script = format!("{report} {}", until_go(&cluster, job));
        let flags = ["--drain-timeout", "1"];
        let mut worker = cluster.worker_from(command, job, &flags, &["sh", "-c", &script]);
        ok(&cluster, &format!("job submit --id {job} {limits}"), job);
        wait_for_line(&cluster.path(job));
        worker.signal(Signal::TERM);
        worker.assert_exit(1);
        worker.wait_for_log("not requeued: 1");
        assert_eq!(cluster.wait_for_state(job, "complete")["code"], 143);
    }
}

#[test]
fn kill_during_a_drain_requeues_unless_the_job_declined() {
    type Drain = fn(&Cluster, &Process);
    let drains: [Drain; 2] = [
        |_, worker| worker.signal(Signal::TERM),
        |cluster, _| drop(ok(cluster, "workers drain w1", "")),
    ];
    for drain in drains {
        let cluster = Cluster::start();
        let script = format!(
            "[ $FERMATA_JOB = plain ] || {} report --no-retry; echo > {}/$FERMATA_JOB; sleep 600",
            env!("CARGO_BIN_EXE_fermata"),
            cluster.directory.path().display()
        );
        let mut worker = cluster.worker("w1", &["--max-jobs", "2"], &script);
        for job in ["plain", "declined"] {
            ok(&cluster, &format!("job submit --id {job}"), job);
            wait_for_line(&cluster.path(job));
        }
        drain(&cluster, &worker);
        wait_for("the drain", || {
            let log = cluster.json(&words("workers show w1"));
            (log["draining"] == true && worker.log().contains("draining")).then_some(())
        });
        worker.signal(Signal::KILL);
        worker.wait();
        ok(&cluster, "workers enable w1", "");
        let _next = cluster.worker("w1", &[], "true");
        assert_eq!(cluster.wait_for_state("plain", "complete")["attempt"], 2);
        assert_eq!(
            cluster.wait_for_state("declined", "aborted")["reason"],
            "server_lost"
        );
    }
}

#[test]
fn new_worker_waits_while_the_old_one_drains() {
    let cluster = Cluster::start();
    let mut old = cluster.worker("w1", &[], &until_go(&cluster, "old"));
    ok(&cluster, "job submit --id old", "old");
    wait_for_line(&cluster.path("old"));
    old.signal(Signal::TERM);
    wait_for("the drain", || {
        (cluster.json(&["server", "show", "w1"])["draining"] == true).then_some(())
    });
    let new = cluster.worker("w1", &[], "echo new");
    new.wait_for_log("previous worker");
    cluster.file("go", "");
    old.assert_exit(0);
    let shown = cluster.wait_for_state("old", "complete");
    assert_eq!((&shown["attempt"], &shown["code"]), (&1.into(), &0.into()));
    ok(&cluster, "event set e", "");
    ok(&cluster, "job submit e --id next", "next");
    assert_eq!(
        cluster.wait_for_state("next", "complete")["description"],
        "new"
    );
}

#[test]
fn error_names_the_signal_that_killed_the_command() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &[], r#"printf 'loading rows'
        case $FERMATA_JOB in oom) kill -KILL $$;; child) exit 137;; segv) kill -SEGV $$;; *) exit 129;; esac"#);
    for (job, error) in [
        ("oom", "signal 9 (SIGKILL"),
        ("child", "signal 9 (SIGKILL"),
        ("segv", "signal 11 (SIGSEGV)"),
        ("usage", "loading rows"),
    ] {
        ok(&cluster, &format!("job submit --id {job}"), job);
        let shown = cluster.wait_for_state(job, "complete");
        let description = shown["description"].as_str().expect("a description");
        assert!(description.starts_with("loading rows"), "{shown}");
        assert!(
            description
                .lines()
                .last()
                .is_some_and(|it| it.contains(error)),
            "{shown}"
        );
    }
}

#[test]
fn list_shows_a_failing_worker_until_it_succeeds() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &[], r#"[ "$FERMATA_JOB" = good ]"#);
    ok(&cluster, "event set e", "");
    ok(&cluster, "job submit e --id bad --count 5", "");
    wait_for("five failures", || {
        let list = ok(&cluster, "workers list", "w1");
        list.stdout.contains("failing (5 in a row)").then_some(())
    });
    ok(&cluster, "job submit e --id good --wait end", "");
    wait_for("a healthy worker", || {
        let shown = cluster.json(&["server", "show", "w1"]);
        shown["failing"].is_null().then_some(())
    });
}

#[test]
fn exec_warns_that_it_ignores_the_retries_of_its_event() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "events: [{id: once}, {id: again, limits: [{type: retry, amount: 2, duration: 1}]}]",
    );
    assert_eq!(ok(&cluster, "exec --event once -- true", "").stderr, "");
    let ran = ok(&cluster, "exec --event again -- true", "");
    assert!(ran.stderr.contains("does not retry"), "{ran:?}");
}

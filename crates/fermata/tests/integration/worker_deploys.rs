//! What deploys, service managers and broken machines do to a worker's jobs.

use rustix::process::Signal;

use crate::harness::{Cluster, kill, ok, wait_for, wait_for_line};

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
    let requeue = ["--requeue-interrupted", "--drain-timeout", "20"];
    for (job, trap, flags, code) in [
        ("trapped", "trap 'exit 0' TERM;", &[][..], Some(75)),
        ("killed", "", &[], Some(143)),
        ("trapped-requeued", "trap 'exit 0' TERM;", &requeue, None),
        ("killed-requeued", "", &requeue, None),
    ] {
        let mut worker = cluster.worker(job, flags, &format!("{trap} {}", until_go(&cluster, job)));
        ok(&cluster, &format!("job submit --id {job}"), job);
        let pids = wait_for_line(&cluster.path(job));
        worker.signal(Signal::TERM);
        worker.wait_for_log("draining");
        // The command may have been told by its supervisor already.
        kill("-TERM", &format!("{} 2> /dev/null; true", pids.trim()));
        worker.assert_exit(1);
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
fn requeue_without_a_drain_timeout_warns() {
    let cluster = Cluster::start();
    let worker = cluster.worker("w1", &["--requeue-interrupted"], "true");
    worker.wait_for_log("set --drain-timeout");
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
fn server_list_shows_a_failing_worker_until_it_succeeds() {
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

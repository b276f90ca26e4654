//! Workers: a command's input, result and termination.

use std::fs::{OpenOptions, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Process, fermata, fermata_after, is_alive, kill, run, wait_for, wait_for_line,
};

/// Submits a job and returns it once it has finished.
fn job(cluster: &Cluster, id: &str, more: &[&str]) -> Value {
    let submit = ["job", "submit", "--id", id, "--wait", "end"];
    let outcome = cluster.run(&[&submit[..], more].concat());
    assert!(matches!(outcome.code, Some(0 | 1)), "{outcome:?}");
    cluster.json(&["job", "show", id])
}

#[test]
pub(crate) fn command_receives_job_params_and_environment() {
    let cluster = Cluster::start();
    let event = cluster.file("e.json", r#"{"id": "e", "priority": 7}"#);
    cluster
        .run(&["event", "apply", "-f", &event])
        .assert_exit(0, "applied");
    let script = r#"cat; echo; echo "$FERMATA_JOB $FERMATA_ATTEMPT $FERMATA_EVENT $FERMATA_POOL \
$FERMATA_PRIORITY $FERMATA_SERVER $FERMATA_START_AT_US" >&2; echo "$FERMATA_PARAMS"; exit 4"#;
    let _worker = cluster.worker("w1", &[], script);
    let shown = job(&cluster, "j", &["e", "--params", r#"{"a":  [1]}"#]);
    assert_eq!(shown["code"], 4);
    let description = shown["description"].as_str().expect("a description");
    let lines: Vec<&str> = description.lines().collect();
    assert_eq!(lines[0], r#"{"a":  [1]}"#, "params are passed unchanged");
    assert!(lines[1].starts_with("j 1 e event:e 7 w1 "), "{lines:?}");
    assert_eq!(lines[2], lines[0]);
    let plain = job(&cluster, "k", &[]);
    let description = plain["description"].as_str().expect("a description");
    assert!(
        description.starts_with("\nk 1  job:k 0 w1"),
        "{description:?}"
    );
}

/// Some commands cannot handle a raised open file limit.
#[test]
pub(crate) fn worker_raises_its_open_file_limit_but_jobs_keep_theirs() {
    const JOBS: usize = 24;
    let cluster = Cluster::start();
    let here = cluster.path("here");
    std::fs::create_dir(&here).expect("a directory");
    let script = format!(
        "cd {}; touch $FERMATA_JOB; until [ $(ls | wc -l) = {JOBS} ]; do sleep 0.05; done; ulimit -Sn",
        here.display()
    );
    let limited = fermata_after("ulimit -Sn 60");
    let _worker = cluster.worker_from(limited, "w1", &["--max-jobs", "24"], &["sh", "-c", &script]);
    for job in 0..JOBS {
        let job = format!("j{job}");
        cluster
            .run(&["job", "submit", "--id", &job])
            .assert_exit(0, &job);
    }
    for job in 0..JOBS {
        let job = cluster.wait_for_state(&format!("j{job}"), "complete");
        assert_eq!(
            (&job["code"], &job["description"]),
            (&json!(0), &json!("60"))
        );
    }
    let limited = fermata_after("ulimit -n 100");
    let worker = cluster.worker_from(limited, "w2", &["--max-jobs", "25"], &["true"]);
    worker.wait_for_log("reducing job capacity");
    let workers = cluster.json(&["server", "list"]);
    assert_eq!(workers["items"][1]["max_jobs"], 18, "{workers}");
}

#[test]
fn invalid_ids_and_numbers_are_rejected_by_name() {
    for (words, named) in [
        (
            &["worker", "--server", "", "--", "true"][..],
            "'--server <ID>'",
        ),
        (
            &["worker", "--drain-timeout-s", "1.5"],
            "from 0 to 31622400",
        ),
        (
            &["worker", "--server", "w", "--group", "a,,b"],
            "'--group <GROUP>'",
        ),
        (
            &["job", "submit", "--target", ""],
            "'--target <WORKER|GROUP>'",
        ),
        (&["server", "enable", ""], "1 to 64 letters"),
        (&["job", "cancel", "a/b"], "1 to 64 letters"),
        (&["pool", "show", ""], "cap:KEY"),
    ] {
        run(words).assert_exit(2, named);
    }
}

#[test]
fn the_tail_of_the_output_is_kept() {
    let cluster = Cluster::start();
    let script = "seq 1 20000; printf '\\377é'";
    let _worker = cluster.worker("w1", &[], script);
    let shown = job(&cluster, "j", &[]);
    let description = shown["description"].as_str().expect("a description");
    assert!(description.len() <= 4_096, "{}", description.len());
    assert!(description.len() > 4_000, "{}", description.len());
    assert!(description.starts_with("[earlier output was cut]\n"));
    assert_eq!(description.matches("cut]").count(), 1);
    assert!(
        description.ends_with("19999\n20000\n\u{fffd}é"),
        "{description}"
    );
}

#[test]
pub(crate) fn exit_codes_follow_shell_conventions() {
    let cluster = Cluster::start();
    // Break the command after the worker has started, since it is checked at startup.
    let [gone, plain] = ["gone", "plain"].map(|name| {
        let file = cluster.file(name, "#!/bin/sh\n");
        std::fs::set_permissions(&file, Permissions::from_mode(0o755)).expect("permissions");
        file
    });
    for (worker_id, argv, code) in [
        ("missing", &[gone.as_str()][..], 127),
        ("plain", &[plain.as_str()], 126),
        ("killed", &["sh", "-c", "kill -9 $$"], 137),
        ("unread", &["true"], 0),
    ] {
        let _worker = cluster.worker_with_argv(worker_id, &[], argv);
        match worker_id {
            "missing" => std::fs::remove_file(&gone).expect("the file exists"),
            "plain" => {
                std::fs::set_permissions(&plain, Permissions::from_mode(0o644))
                    .expect("permissions");
            }
            _ => {}
        }
        // A command that does not read its stdin must not block the worker.
        let params = format!("\"{}\"", "x".repeat(16_000));
        // Otherwise a job that cannot start is requeued.
        let limits = r#"[{"type": "retry", "amount": 0, "duration": 0}]"#;
        let options = [
            "--target", worker_id, "--params", &params, "--limits", limits,
        ];
        let shown = job(&cluster, worker_id, &options);
        assert_eq!(shown["code"], code, "{shown}");
    }
    let shown = cluster.json(&["job", "show", "missing"]);
    let description = shown["description"].as_str().expect("a description");
    assert!(description.contains(&gone), "{description}");
    for (argv, code) in [(&gone, 127), (&plain, 126)] {
        let mut command = cluster.client();
        command.args(["worker", "--server", "w1", "--", argv]);
        let mut worker = Process::start(&mut command, cluster.path("refused.log"));
        worker.assert_exit(code);
        worker.wait_for_log(argv);
    }
}

#[test]
fn unreachable_cluster_is_logged_immediately() {
    let directory = tempfile::TempDir::new().expect("a directory");
    let mut command = fermata();
    command.args(["worker", "--server", "w1", "--url", "http://127.0.0.1:1"]);
    command.args(["--", "true"]);
    let worker = Process::start(&mut command, directory.path().join("log"));
    worker.wait_for_log("cannot reach the cluster; retrying");
}

#[test]
fn cancelled_command_may_clean_up() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "trap 'echo bye; exit 9' TERM; sleep 600 & echo $! > {}; wait",
        pids.display()
    );
    let _worker = cluster.worker("w1", &[], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let child = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .assert_exit(0, "stop requested");
    let shown = cluster.wait_for_state("j", "aborted");
    assert_eq!(shown["reason"], "cancelled");
    assert_eq!(shown["description"], "bye");
    wait_for("the leftover to exit", || (!is_alive(&child)).then_some(()));
}

#[test]
fn daemon_is_killed_with_a_warning() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("setsid sleep 600 & echo $! > {}; echo done", pids.display());
    let worker = cluster.worker("w1", &[], &script);
    let shown = job(&cluster, "j", &[]);
    let description = "done\nfermata: warning: killed processes that outlived the command: sleep";
    assert_eq!(
        (&shown["code"], &shown["description"]),
        (&0.into(), &description.into())
    );
    worker.wait_for_log("killed processes that outlived the command");
    let left = wait_for_line(&pids);
    wait_for("the leftover to exit", || (!is_alive(&left)).then_some(()));
}

#[test]
pub(crate) fn command_ignoring_sigterm_is_killed_after_the_grace_period() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "trap '' TERM; echo $$ > {}; while :; do sleep 1; done",
        pids.display()
    );
    let _worker = cluster.worker("w1", &["--grace-s", "1"], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .assert_exit(0, "stop requested");
    cluster.wait_for_state("j", "aborted");
    assert!(!is_alive(&command));
}

#[test]
pub(crate) fn killing_the_worker_kills_the_process_tree() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("sleep 600 & echo $$ $! > {}; wait", pids.display());
    let mut worker = cluster.worker("w1", &[], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let both = wait_for_line(&pids);
    let (command, child) = both.split_once(' ').expect("two processes");
    worker.signal(Signal::KILL);
    worker.wait();
    for pid in [command, child] {
        wait_for("the process tree to exit", || {
            (!is_alive(pid)).then_some(())
        });
    }
}

#[test]
fn killing_the_reaper_kills_the_process_tree() {
    let cluster = Cluster::start();
    let (pids, left) = (cluster.path("pids"), cluster.path("left"));
    let script = format!(
        "setsid sleep 600 & echo $! > {}; echo $$ $PPID > {}; wait",
        left.display(),
        pids.display()
    );
    // The worker may inherit children from before exec.
    let sibling = cluster.path("beside");
    let shell = fermata_after(&format!("sleep 600 & echo $! > {}", sibling.display()));
    let _worker = cluster.worker_from(shell, "w1", &[], &["sh", "-c", &script]);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let both = wait_for_line(&pids);
    let (command, reaper) = both.split_once(' ').expect("two processes");
    kill("-KILL", reaper);
    // The same code as for a killed command.
    let shown = cluster.wait_for_state("j", "complete");
    assert_eq!(shown["code"], 137);
    assert!(!is_alive(command) && !is_alive(&wait_for_line(&left)));
    assert!(is_alive(&wait_for_line(&sibling)));
    kill("-KILL", &wait_for_line(&sibling));
}

#[test]
pub(crate) fn cancel_works_with_a_suspended_reaper() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("echo $PPID > {}; exec sleep 600", pids.display());
    let _worker = cluster.worker("w1", &["--grace-s", "1"], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    kill("-STOP", &wait_for_line(&pids));
    cluster
        .run(&["job", "cancel", "j"])
        .assert_exit(0, "stop requested");
    assert_eq!(
        cluster.wait_for_state("j", "aborted")["reason"],
        "cancelled"
    );
}

/// A killed or suspended fork server is bypassed and then replaced.
#[test]
fn failed_fork_server_is_replaced() {
    let cluster = Cluster::start();
    let worker = cluster.worker("w1", &[], "echo $PPID");
    let reaper_of = |id: &str| {
        let job = job(&cluster, id, &[]);
        assert_eq!(
            (&job["state"], &job["code"]),
            (&"complete".into(), &0.into())
        );
        job["description"].as_str().expect("a number").to_owned()
    };
    for signal in ["-KILL", "-STOP"] {
        let fork_server = worker.oldest_child("in-copies");
        kill(signal, &fork_server);
        // The first job uses the spare process. Later ones are spawned without the fork server.
        let reapers = ["1", "2", "3", "4"].map(|id| reaper_of(&format!("j{signal}{id}")));
        assert!(
            !reapers.contains(&fork_server),
            "{fork_server} of {reapers:?}"
        );
        wait_for("the process to exit", || {
            (!is_alive(&fork_server)).then_some(())
        });
        assert_ne!(worker.oldest_child("in-copies"), fork_server);
    }
    worker.wait_for_log("fork server failed");
}

/// Covers a separate process group, as `timeout` creates, and an orphaned session.
#[test]
fn detached_descendants_die_only_with_their_own_job() {
    let cluster = Cluster::start();
    let script = "f=$(tr -d '\"'); (setsid sh -c \"echo \\$\\$ > $f.session; exec sleep 600\" &); \
                  timeout 600 sh -c \"trap '' TERM; echo \\$\\$ > $f.group; sleep 600 & wait\"";
    let mut worker = cluster.worker("w1", &["--max-jobs", "3", "--grace-s", "1"], script);
    let start = |id: &str| {
        let params = format!("{:?}", cluster.path(id).display().to_string());
        cluster
            .run(&["job", "submit", "--id", id, "--params", &params])
            .assert_exit(0, id);
        ["session", "group"].map(|what| wait_for_line(&cluster.path(&format!("{id}.{what}"))))
    };
    let (cancelled, other) = (start("j"), start("k"));
    cluster.wait_for_state("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .assert_exit(0, "stop requested");
    cluster.wait_for_state("j", "aborted");
    assert!(cancelled.iter().all(|pid| !is_alive(pid)), "{cancelled:?}");
    assert!(other.iter().all(|pid| is_alive(pid)), "{other:?}");
    worker.signal(Signal::KILL);
    worker.wait();
    for pid in &other {
        wait_for("the process tree to exit", || {
            (!is_alive(pid)).then_some(())
        });
    }
}

#[test]
fn newer_worker_supersedes_the_old_one() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("echo $$ > {}; exec sleep 600", pids.display());
    let mut worker = cluster.worker("w1", &[], &script);
    cluster
        .run(&["job", "submit", "--id", "j"])
        .assert_exit(0, "j");
    let command = wait_for_line(&pids);
    cluster.wait_for_state("j", "active");
    let _newer = cluster.worker("w1", &[], "true");
    worker.assert_exit(4);
    assert!(worker.log().contains("superseded"), "{}", worker.log());
    assert!(!is_alive(&command));
    let shown = cluster.wait_for_state("j", "complete");
    assert_eq!(json!([shown["code"], shown["attempt"]]), json!([0, 2]));
}

/// While the executable is open for writing, every queued job would fail.
#[test]
fn worker_exits_if_its_command_cannot_start() {
    let cluster = Cluster::start();
    let program = cluster.path("program");
    std::fs::copy("/bin/true", &program).expect("a copy");
    let writes = OpenOptions::new().append(true).open(&program);
    let command = program.display().to_string();
    let options = ["--max-jobs", "1"];
    let mut worker = cluster.worker_from(fermata(), "w1", &options, &[&command]);
    for id in ["a", "b"] {
        let queue = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;
        let submit = ["job", "submit", "--id", id, "--limits", queue];
        cluster.run(&submit).assert_exit(0, id);
    }
    worker.assert_exit(1);
    assert!(worker.log().contains("Text file busy"), "{}", worker.log());
    assert_eq!(cluster.wait_for_state("a", "queued")["attempt"], 1);
    assert_eq!(cluster.json(&["job", "show", "b"])["state"], "queued");
    drop(writes);
}

/// A full disk or a stalled log reader must neither terminate nor block the worker.
#[test]
fn worker_runs_with_unwritable_stderr() {
    let cluster = Cluster::start();
    let pipe = cluster.path("log").display().to_string();
    let full = format!("mkfifo {pipe}; exec 2<> {pipe}; head -c 65536 /dev/zero >&2");
    for (worker_id, broken_stderr) in [("w1", "exec 2> /dev/full"), ("w2", &*full)] {
        let broken_stderr = fermata_after(broken_stderr);
        let mut worker = cluster.worker_from(broken_stderr, worker_id, &[], &["true"]);
        job(&cluster, worker_id, &["--target", worker_id]);
        assert_eq!(cluster.wait_for_state(worker_id, "complete")["code"], 0);
        // Nor may its final messages block its exit.
        let _newer = cluster.worker(worker_id, &[], "true");
        worker.assert_exit(4);
    }
}

#[test]
fn journal_records_executions() {
    let cluster = Cluster::start();
    // A full disk truncated the last record.
    let journal = cluster.file("journal", "{\"record\":\"beg");
    let _worker = cluster.worker("w1", &["--journal", &journal], "exit $(cat)");
    job(&cluster, "a", &["--params", "0"]);
    job(&cluster, "b", &["--params", "5"]);
    let text = std::fs::read_to_string(&journal).expect("a journal");
    let records = text
        .lines()
        .map(serde_json::from_str::<fermata_audit::Record>);
    let records: Vec<_> = records.map(|record| record.expect("a record")).collect();
    let [
        fermata_audit::Record::Begin(begin),
        fermata_audit::Record::End(end),
        fermata_audit::Record::Begin(_),
        fermata_audit::Record::End(failed),
    ] = &records[..]
    else {
        panic!("{records:?}");
    };
    let shown = cluster.json(&["job", "show", "a"]);
    assert_eq!((begin.job.as_str(), begin.attempt), ("a", 1));
    assert_eq!(
        (begin.pool.as_str(), begin.worker.as_str()),
        ("job:a", "w1")
    );
    assert_eq!(shown["start_index"]["index"], begin.start_index.index);
    assert!(begin.start_us <= begin.at_us && begin.at_us <= end.at_us);
    assert_eq!((end.code, failed.code, failed.job.as_str()), (0, 5, "b"));
    assert_eq!(begin.incarnation, end.incarnation);
}

/// A broken worker fails jobs instantly, so it would otherwise fail the whole queue.
#[test]
fn worker_exits_if_its_command_is_deleted() {
    let cluster = Cluster::start();
    let command = cluster.file("run.sh", "#!/bin/sh\nexit 127\n");
    std::fs::set_permissions(&command, Permissions::from_mode(0o755)).expect("permissions");
    let mut worker = cluster.worker_with_argv("w1", &["--max-jobs", "1"], &[&command]);
    // The same exit code from the command itself fails only the job.
    assert_eq!(job(&cluster, "j", &[])["code"], 127);
    assert_eq!(job(&cluster, "k", &[])["code"], 127);
    std::fs::remove_file(&command).expect("the file exists");
    let limits =
        r#"[{"type": "job", "amount": 9, "cap_key": "k"}, {"type": "queue", "amount": 9}]"#;
    let submit = ["job", "submit", "--count", "5", "--limits", limits];
    cluster.run(&submit).assert_exit(0, "");
    worker.assert_exit(127);
    let ended = cluster.json(&["job", "list", "--state", "complete"]);
    assert_eq!(ended["items"].as_array().expect("jobs").len(), 2, "{ended}");
}

#[test]
fn unwritable_journal_prevents_execution() {
    let cluster = Cluster::start();
    let ran = cluster.path("ran");
    let script = format!("touch {}", ran.display());
    let mut worker = cluster.worker("w1", &["--journal", "/dev/full"], &script);
    cluster.run_line("job submit --id j").assert_exit(0, "j");
    worker.assert_exit(1);
    assert_eq!(cluster.wait_for_state("j", "queued")["attempt"], 1);
    assert!(!ran.exists());
    assert!(worker.log().contains("error: cannot write /dev/full"));
    cluster
        .run(&[
            "worker",
            "--server",
            "w2",
            "--journal",
            "/nowhere/j",
            "--",
            "true",
        ])
        .assert_exit(1, "/nowhere/j");
}

/// The broken worker is always the least loaded, and its id sorts first.
#[test]
fn retry_leaves_the_worker_that_fails_every_job() {
    let cluster = Cluster::start();
    let _broken = cluster.worker("a", &[], "exit 1");
    let _healthy = cluster.worker("b", &[], "true");
    let limits = r#"[{"type": "retry", "amount": 1, "duration": 0}]"#;
    cluster
        .run(&["job", "submit", "--id", "j", "--limits", limits])
        .assert_exit(0, "j");
    let job = cluster.wait_for_state("j", "complete");
    assert_eq!(
        (&job["attempt"], &job["server"], &job["code"]),
        (&2.into(), &"b".into(), &0.into())
    );
}

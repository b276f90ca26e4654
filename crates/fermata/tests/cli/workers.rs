//! Workers: a command's input, result and termination.

use std::fs::{OpenOptions, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Running, fermata, fermata_after, kill, line_of, lives, run, wait_for,
};

/// Launches a job, waits for its end and shows it.
fn job(cluster: &Cluster, id: &str, more: &[&str]) -> Value {
    let submit = ["job", "submit", "--id", id, "--wait", "end"];
    let said = cluster.run(&[&submit[..], more].concat());
    assert!(matches!(said.code, Some(0 | 1)), "{said:?}");
    cluster.json(&["job", "show", id])
}

#[test]
fn a_command_knows_its_job() {
    let cluster = Cluster::start();
    let event = cluster.file("e.json", r#"{"id": "e", "priority": 7}"#);
    cluster
        .run(&["event", "apply", "-f", &event])
        .ends(0, "applied");
    let script = r#"cat; echo; echo "$FERMATA_JOB $FERMATA_ATTEMPT $FERMATA_EVENT $FERMATA_POOL \
$FERMATA_PRIORITY $FERMATA_SERVER $FERMATA_START_AT_US" >&2; echo "$FERMATA_PARAMS"; exit 4"#;
    let _worker = cluster.worker("w1", &[], script);
    let shown = job(&cluster, "j", &["e", "--params", r#"{"a":  [1]}"#]);
    assert_eq!(shown["code"], 4);
    let description = shown["description"].as_str().expect("a description");
    let lines: Vec<&str> = description.lines().collect();
    assert_eq!(lines[0], r#"{"a":  [1]}"#, "the bytes that came");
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
fn a_worker_takes_the_files_that_its_jobs_need_and_keeps_them_to_itself() {
    const JOBS: usize = 24;
    let cluster = Cluster::start();
    let here = cluster.path("here");
    std::fs::create_dir(&here).expect("a folder");
    let script = format!(
        "cd {}; touch $FERMATA_JOB; until [ $(ls | wc -l) = {JOBS} ]; do sleep 0.05; done; ulimit -Sn",
        here.display()
    );
    let few = fermata_after("ulimit -Sn 60");
    let _worker = cluster.worker_as(few, "w1", &["--max-jobs", "24"], &["sh", "-c", &script]);
    for job in 0..JOBS {
        let job = format!("j{job}");
        cluster.run(&["job", "submit", "--id", &job]).ends(0, &job);
    }
    for job in 0..JOBS {
        let job = cluster.job_is(&format!("j{job}"), "complete");
        assert_eq!(
            (&job["code"], &job["description"]),
            (&json!(0), &json!("60"))
        );
    }
    let few = fermata_after("ulimit -n 100");
    let worker = cluster.worker_as(few, "w2", &["--max-jobs", "25"], &["true"]);
    worker.logs("reducing job capacity");
    let servers = cluster.json(&["server", "list"]);
    assert_eq!(servers["items"][1]["max_jobs"], 18, "{servers}");
}

#[test]
fn ids_and_numbers_that_cannot_be_are_refused_by_name() {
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
            "'--target <SERVER|GROUP>'",
        ),
        (&["server", "enable", ""], "1 to 64 letters"),
        (&["job", "cancel", "a/b"], "1 to 64 letters"),
        (&["pool", "show", ""], "cap:KEY"),
    ] {
        run(words).ends(2, named);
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
    assert!(
        description.ends_with("19999\n20000\n\u{fffd}é"),
        "{description}"
    );
}

#[test]
fn codes_are_those_of_a_shell() {
    let cluster = Cluster::start();
    // Break the command after the worker has started, since it is checked at startup.
    let [gone, plain] = ["gone", "plain"].map(|name| {
        let file = cluster.file(name, "#!/bin/sh\n");
        std::fs::set_permissions(&file, Permissions::from_mode(0o755)).expect("rights");
        file
    });
    for (server, argv, code) in [
        ("missing", &[gone.as_str()][..], 127),
        ("plain", &[plain.as_str()], 126),
        ("killed", &["sh", "-c", "kill -9 $$"], 137),
        ("deaf", &["true"], 0),
    ] {
        let _worker = cluster.worker_of(server, &[], argv);
        match server {
            "missing" => std::fs::remove_file(&gone).expect("it was there"),
            "plain" => {
                std::fs::set_permissions(&plain, Permissions::from_mode(0o644)).expect("rights");
            }
            _ => {}
        }
        // More than a pipe holds: a command that does not read is not waited for.
        let params = format!("\"{}\"", "x".repeat(16_000));
        let shown = job(&cluster, server, &["--target", server, "--params", &params]);
        assert_eq!(shown["code"], code, "{shown}");
    }
    let shown = cluster.json(&["job", "show", "missing"]);
    let description = shown["description"].as_str().expect("a description");
    assert!(description.contains(&gone), "{description}");
    for (argv, code) in [(&gone, 127), (&plain, 126)] {
        let mut command = cluster.client();
        command.args(["worker", "--server", "w1", "--", argv]);
        let mut worker = Running::start(&mut command, cluster.path("refused.log"));
        worker.ends(code);
        worker.logs(argv);
    }
}

#[test]
fn a_worker_without_a_cluster_says_so_at_once() {
    let folder = tempfile::TempDir::new().expect("a folder");
    let mut command = fermata();
    command.args(["worker", "--server", "w1", "--url", "http://127.0.0.1:1"]);
    command.args(["--", "true"]);
    let worker = Running::start(&mut command, folder.path().join("log"));
    worker.logs("cannot reach the cluster; retrying");
}

#[test]
fn a_cancelled_command_may_end_in_order() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "trap 'echo bye; exit 9' TERM; sleep 600 & echo $! > {}; wait",
        pids.display()
    );
    let _worker = cluster.worker("w1", &[], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let child = line_of(&pids);
    cluster.job_is("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .ends(0, "stop requested");
    let shown = cluster.job_is("j", "aborted");
    assert_eq!(shown["reason"], "cancelled");
    assert_eq!(shown["description"], "bye");
    wait_for("the end of what the command left", || {
        (!lives(&child)).then_some(())
    });
}

#[test]
fn what_a_command_leaves_behind_ends_with_it() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("sleep 600 & echo $! > {}; echo done", pids.display());
    let worker = cluster.worker("w1", &[], &script);
    let shown = job(&cluster, "j", &[]);
    let description = "done\nfermata: warning: killed processes that outlived the command: sleep";
    assert_eq!(
        (&shown["code"], &shown["description"]),
        (&0.into(), &description.into())
    );
    worker.logs("killed processes that outlived the command");
    let left = line_of(&pids);
    wait_for("the end of what was left", || (!lives(&left)).then_some(()));
}

#[test]
fn a_stubborn_command_is_killed_after_its_grace() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!(
        "trap '' TERM; echo $$ > {}; while :; do sleep 1; done",
        pids.display()
    );
    let _worker = cluster.worker("w1", &["--grace-s", "1"], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    cluster.job_is("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .ends(0, "stop requested");
    cluster.job_is("j", "aborted");
    assert!(!lives(&command));
}

#[test]
fn a_killed_worker_takes_its_command_along_and_what_that_has_started() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("sleep 600 & echo $$ $! > {}; wait", pids.display());
    let mut worker = cluster.worker("w1", &[], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let both = line_of(&pids);
    let (command, child) = both.split_once(' ').expect("two processes");
    worker.signal(Signal::KILL);
    worker.ended();
    for pid in [command, child] {
        wait_for("the end of all of it", || (!lives(pid)).then_some(()));
    }
}

#[test]
fn a_killed_keeper_takes_its_command_along_and_what_that_has_started() {
    let cluster = Cluster::start();
    let (pids, left) = (cluster.path("pids"), cluster.path("left"));
    let script = format!(
        "setsid sleep 600 & echo $! > {}; echo $$ $PPID > {}; wait",
        left.display(),
        pids.display()
    );
    // The worker may inherit children from before exec.
    let beside = cluster.path("beside");
    let shell = fermata_after(&format!("sleep 600 & echo $! > {}", beside.display()));
    let _worker = cluster.worker_as(shell, "w1", &[], &["sh", "-c", &script]);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let both = line_of(&pids);
    let (command, keeper) = both.split_once(' ').expect("two processes");
    kill("-KILL", keeper);
    // The same code as for a killed command.
    let shown = cluster.job_is("j", "complete");
    assert_eq!(shown["code"], 137);
    assert!(!lives(command) && !lives(&line_of(&left)));
    assert!(lives(&line_of(&beside)));
    kill("-KILL", &line_of(&beside));
}

#[test]
fn a_cancelled_command_ends_whose_keeper_was_stopped() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("echo $PPID > {}; exec sleep 600", pids.display());
    let _worker = cluster.worker("w1", &["--grace-s", "1"], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    kill("-STOP", &line_of(&pids));
    cluster
        .run(&["job", "cancel", "j"])
        .ends(0, "stop requested");
    assert_eq!(cluster.job_is("j", "aborted")["reason"], "cancelled");
}

/// A killed or suspended fork server is bypassed and then replaced.
#[test]
fn a_worker_goes_on_when_somebody_kills_what_its_processes_are_copied_from() {
    let cluster = Cluster::start();
    let worker = cluster.worker("w1", &[], "echo $PPID");
    let keeper_of = |id: &str| {
        let job = job(&cluster, id, &[]);
        assert_eq!(
            (&job["state"], &job["code"]),
            (&"complete".into(), &0.into())
        );
        job["description"].as_str().expect("a number").to_owned()
    };
    for signal in ["-KILL", "-STOP"] {
        let template = worker.helper("in-copies");
        kill(signal, &template);
        // The first job uses the spare process. Later ones are spawned without the fork server.
        let keepers = ["1", "2", "3", "4"].map(|id| keeper_of(&format!("j{signal}{id}")));
        assert!(!keepers.contains(&template), "{template} of {keepers:?}");
        wait_for("its end", || (!lives(&template)).then_some(()));
        assert_ne!(worker.helper("in-copies"), template);
    }
    worker.logs("fork server failed");
}

/// One that `timeout` gave a group of its own, and a session without a parent.
#[test]
fn what_leaves_its_group_ends_with_its_job_and_no_other() {
    let cluster = Cluster::start();
    let script = "f=$(tr -d '\"'); (setsid sh -c \"echo \\$\\$ > $f.session; exec sleep 600\" &); \
                  timeout 600 sh -c \"trap '' TERM; echo \\$\\$ > $f.group; sleep 600 & wait\"";
    let mut worker = cluster.worker("w1", &["--max-jobs", "3", "--grace-s", "1"], script);
    let start = |id: &str| {
        let params = format!("{:?}", cluster.path(id).display().to_string());
        cluster
            .run(&["job", "submit", "--id", id, "--params", &params])
            .ends(0, id);
        ["session", "group"].map(|what| line_of(&cluster.path(&format!("{id}.{what}"))))
    };
    let (cancelled, other) = (start("j"), start("k"));
    cluster.job_is("j", "active");
    cluster
        .run(&["job", "cancel", "j"])
        .ends(0, "stop requested");
    cluster.job_is("j", "aborted");
    assert!(cancelled.iter().all(|pid| !lives(pid)), "{cancelled:?}");
    assert!(other.iter().all(|pid| lives(pid)), "{other:?}");
    worker.signal(Signal::KILL);
    worker.ended();
    for pid in &other {
        wait_for("the end of all of it", || (!lives(pid)).then_some(()));
    }
}

#[test]
fn a_newer_worker_takes_over() {
    let cluster = Cluster::start();
    let pids = cluster.path("pids");
    let script = format!("echo $$ > {}; exec sleep 600", pids.display());
    let mut worker = cluster.worker("w1", &[], &script);
    cluster.run(&["job", "submit", "--id", "j"]).ends(0, "j");
    let command = line_of(&pids);
    cluster.job_is("j", "active");
    let _newer = cluster.worker("w1", &[], "true");
    worker.ends(4);
    assert!(worker.log().contains("superseded"), "{}", worker.log());
    assert!(!lives(&command));
    let shown = cluster.job_is("j", "aborted");
    assert_eq!(shown["reason"], "server_lost");
}

/// Each job would fail in its turn, as long as the program is being written.
#[test]
fn a_worker_that_cannot_start_its_command_leaves_the_queue_alone() {
    let cluster = Cluster::start();
    let program = cluster.path("program");
    std::fs::copy("/bin/true", &program).expect("a copy");
    let writes = OpenOptions::new().append(true).open(&program);
    let command = program.display().to_string();
    let options = ["--max-jobs", "1"];
    let mut worker = cluster.worker_as(fermata(), "w1", &options, &[&command]);
    for id in ["a", "b"] {
        let queue = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;
        let submit = ["job", "submit", "--id", id, "--limits", queue];
        cluster.run(&submit).ends(0, id);
    }
    worker.ends(1);
    assert!(worker.log().contains("Text file busy"), "{}", worker.log());
    assert_eq!(cluster.job_is("a", "complete")["code"], 125);
    assert_eq!(cluster.json(&["job", "show", "b"])["state"], "queued");
    drop(writes);
}

/// A full disk or a stalled log reader must neither terminate nor block the worker.
#[test]
fn a_worker_works_without_its_log() {
    let cluster = Cluster::start();
    let pipe = cluster.path("log").display().to_string();
    let full = format!("mkfifo {pipe}; exec 2<> {pipe}; head -c 65536 /dev/zero >&2");
    for (server, unheard) in [("w1", "exec 2> /dev/full"), ("w2", &*full)] {
        let unheard = fermata_after(unheard);
        let mut worker = cluster.worker_as(unheard, server, &[], &["true"]);
        job(&cluster, server, &["--target", server]);
        assert_eq!(cluster.job_is(server, "complete")["code"], 0);
        // Nor may its final messages block its exit.
        let _newer = cluster.worker(server, &[], "true");
        worker.ends(4);
    }
}

#[test]
fn executions_are_in_the_journal() {
    let cluster = Cluster::start();
    // The disk was full when the last one was written.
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
fn a_worker_whose_command_is_gone_leaves_the_queue_to_others() {
    let cluster = Cluster::start();
    let command = cluster.file("run.sh", "#!/bin/sh\nexit 127\n");
    std::fs::set_permissions(&command, Permissions::from_mode(0o755)).expect("its mode");
    let mut worker = cluster.worker_of("w1", &["--max-jobs", "1"], &[&command]);
    // The same exit code from the command itself fails only the job.
    assert_eq!(job(&cluster, "j", &[])["code"], 127);
    assert_eq!(job(&cluster, "k", &[])["code"], 127);
    std::fs::remove_file(&command).expect("it was there");
    let limits =
        r#"[{"type": "job", "amount": 9, "cap_key": "k"}, {"type": "queue", "amount": 9}]"#;
    let submit = ["job", "submit", "--count", "5", "--limits", limits];
    cluster.run(&submit).ends(0, "");
    worker.ends(127);
    let ended = cluster.json(&["job", "list", "--state", "complete"]);
    assert_eq!(ended["items"].as_array().expect("jobs").len(), 3, "{ended}");
}

#[test]
fn without_its_journal_nothing_is_executed() {
    let cluster = Cluster::start();
    let ran = cluster.path("ran");
    let script = format!("touch {}", ran.display());
    let mut worker = cluster.worker("w1", &["--journal", "/dev/full"], &script);
    let shown = job(&cluster, "j", &[]);
    assert_eq!(shown["code"], 125, "{shown}");
    assert!(!ran.exists());
    worker.ends(1);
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
        .ends(1, "/nowhere/j");
}

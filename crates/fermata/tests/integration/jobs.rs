//! Output and exit codes of the client commands.

use std::io::Write;
use std::net::TcpListener;
use std::process::Stdio;

use rustix::process::Signal;

use crate::harness::{Cluster, capture, isolated, run, words};

const QUEUED: &str = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;

#[test]
fn repeat_of_a_rejected_submission_asks_only_for_a_new_id() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &[], "true");
    let limits = r#"[{"type":"rate","key":"k","count":1,"per_seconds":86400,"style":"sliding"}]"#;
    let submit = |id: &str| cluster.run(&["job", "submit", "--id", id, "--limits", limits]);
    submit("a").assert_exit(0, "attempt 1");
    submit("b").assert_exit(4, "with a new id, in ");
    submit("b").assert_exit(4, "with a new id\n");
}

#[test]
fn exit_codes_match_the_outcome() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &["--max-jobs", "2"], "echo why; exit $(cat)");

    let submit = |more: &[&str]| cluster.run(&[&["job", "submit"], more].concat());
    submit(&["--params", "0", "--wait", "end"]).assert_exit(0, "complete  code 0");
    submit(&["--id", "three", "--params", "3", "--wait", "end"])
        .assert_exit(1, "job three exited with code 3\n  why\n");
    cluster
        .run(&["job", "show", "three"])
        .assert_exit(0, "the job exited with code 3");
    submit(&["--params", "{"]).assert_exit(2, "--params");
    submit(&["--params", "@/nowhere"]).assert_exit(2, "/nowhere");
    submit(&["--limits", r#"[{"type": "job", "amount": -1}]"#]).assert_exit(2, "limits[0].amount");
    submit(&["nothing"]).assert_exit(3, "event_missing");
    cluster
        .run(&["job", "show", "nothing"])
        .assert_exit(3, "unknown_job");
    cluster
        .run(&["job", "watch", "nothing"])
        .assert_exit(3, "unknown_job");
    cluster
        .run(&["job", "cancel", "nothing"])
        .assert_exit(3, "unknown_job");
    cluster
        .run(&["pool", "show", "event:no"])
        .assert_exit(3, "unknown_pool");
    cluster
        .run(&["server", "enable", "no"])
        .assert_exit(3, "unknown_server");
    submit(&["--id", "a b"]).assert_exit(4, "field   id");
    submit(&["--target", "nobody"]).assert_exit(0, "queued");
    let without_queue = r#"[{"type": "job", "amount": 1}]"#;
    submit(&["--target", "nobody", "--limits", without_queue])
        .assert_exit(4, "no worker matching nobody is online");
    submit(&["--limits", r#"[{"type": "job", "rate": 1}]"#]).assert_exit(4, "limits[0].window");
    submit(&["--id", "once", "--params", "0"]).assert_exit(0, "once");
    submit(&["--id", "once", "--params", "0"]).assert_exit(0, "once");
    submit(&["--id", "once", "--params", "1"]).assert_exit(4, "id_conflict");
    let unserved = ["--id", "later", "--target", "nobody", "--limits", QUEUED];
    let timeout = ["--wait", "start", "--timeout", "1"];
    submit(&[&unserved[..], &timeout].concat()).assert_exit(7, "later is still queued after 1 s");
    cluster
        .run(&["job", "watch", "later", "--timeout", "1"])
        .assert_exit(7, "later is still queued");
    cluster
        .run(&["job", "cancel", "later"])
        .assert_exit(0, "aborted");
    cluster
        .run(&["job", "watch", "later"])
        .assert_exit(1, "was aborted: cancelled");
    cluster
        .run(&["job", "show", "later"])
        .assert_exit(0, "the job was aborted: cancelled");
    cluster
        .run(&["job", "cancel", "later"])
        .assert_exit(0, "aborted");
    let nobody = [
        "job",
        "list",
        "--url",
        "http://127.0.0.1:9",
        "--deadline-s",
        "1",
    ];
    run(&nobody).assert_exit(5, "the request was not applied");
    run(&["job", "list", "--url", "ftp://h"]).assert_exit(2, "http://HOST:PORT");
}

#[test]
fn json_output_covers_stdout_and_stderr() {
    let cluster = Cluster::start();
    let submit = [
        "job",
        "submit",
        "--id",
        "j",
        "--params",
        "{\"a\": 1}",
        "--limits",
        QUEUED,
        "--target",
        "nobody",
        "--priority",
        "-5",
    ];
    let job = cluster.json(&submit);
    assert_eq!(job["state"], "queued");
    assert_eq!(job["priority"], -5);
    let shown = cluster.json(&["job", "show", "j"]);
    assert_eq!(shown["params"]["a"], 1);
    let wait = ["--wait", "start", "--timeout", "1", "--output", "json"];
    let outcome = cluster.run(&[&submit[..], &wait].concat());
    let outcome = outcome.assert_exit(7, "j is still queued after 1 s");
    assert_eq!(outcome.json()["state"], "queued");
    let outcome = cluster.run(&["job", "show", "no", "--output", "json"]);
    assert_eq!(outcome.stdout, "");
    let error: serde_json::Value = serde_json::from_str(&outcome.stderr).expect("JSON");
    assert_eq!(error["error"]["exit_code"], 3);
    assert_eq!(error["error"]["problem"]["code"], "unknown_job");
}

#[test]
fn lists_resume_from_their_cursor() {
    let cluster = Cluster::start();
    let submit = [
        "job", "submit", "--target", "nobody", "--limits", QUEUED, "--count", "5",
    ];
    let outcome = cluster.run(&submit).assert_exit(0, "next in queue");
    assert_eq!(outcome.stdout.lines().count(), 5, "{outcome:?}");

    let all = cluster.json(&["job", "list", "--state", "queued"]);
    let all = all["items"].as_array().expect("items");
    assert_eq!(all.len(), 5);
    let first = cluster.json(&["job", "list", "--limit", "3"]);
    let after = first["after"].as_str().expect("a cursor");
    cluster
        .run(&["job", "list", "--limit", "3"])
        .assert_exit(0, &format!("--after {after}"));
    let rest = cluster.json(&["job", "list", "--limit", "3", "--after", after]);
    let ids = |page: &serde_json::Value| {
        let items = page["items"].as_array().expect("items");
        let ids = items.iter().map(|job| job["id"].to_string());
        ids.collect::<Vec<_>>()
    };
    let whole = serde_json::json!({ "items": all });
    assert_eq!([ids(&first), ids(&rest)].concat(), ids(&whole));
    cluster
        .run(&["job", "list", "--state", "active"])
        .assert_exit(0, "JOB");
}

#[test]
fn next_page_hint_is_shell_quoted() {
    let cluster = Cluster::start();
    let keys = ["cap:a b", "cap:b's; echo $HOME `ls`", "cap:c", "cap:d"];
    for key in keys {
        let set = ["override", "set", key, "--amount", "0"];
        cluster.run(&set).assert_exit(0, "overridden");
    }
    for (shown, next) in keys.iter().enumerate().skip(1) {
        let list = ["override", "list", "--limit", &shown.to_string()];
        let outcome = cluster.run(&list).assert_exit(0, keys[shown - 1]);
        let hint = outcome.stderr.rsplit("Next page: ").next().expect("a hint");
        let mut shell = isolated("sh");
        shell.arg("-c").arg(format!("\"$0\" override list {hint}"));
        shell.arg(cluster.client().get_program());
        let rest = capture(shell.env("FERMATA_URL", &cluster.node.url)).assert_exit(0, next);
        assert!(!rest.stdout.contains(keys[shown - 1]), "{rest:?}");
        assert_eq!(rest.stderr, "");
    }
    let outcome = cluster.run(&["override", "list", "--limit", "3"]);
    outcome.assert_exit(0, "--after cap:c\n");
}

#[test]
fn batch_submit_lists_rejected_jobs() {
    let cluster = Cluster::start();
    let limits =
        r#"[{"type": "job", "amount": 1, "cap_key": "k"}, {"type": "queue", "amount": 2}]"#;
    let submit = [
        "job", "submit", "--target", "nobody", "--limits", limits, "--count", "3",
    ];
    let outcome = cluster.run(&submit).assert_exit(4, "1 of 3 failed");
    assert_eq!(outcome.stdout.matches("queued").count(), 2, "{outcome:?}");
    assert_eq!(
        outcome.stdout.matches("refused  queue_full").count(),
        1,
        "{outcome:?}"
    );
}

#[test]
fn events_are_applied_from_files_and_stdin() {
    let cluster = Cluster::start();
    let json = cluster.file(
        "one.json",
        r#"{"id": "one", "limits": [{"type": "job", "amount": 5}]}"#,
    );
    let toml = cluster.file(
        "two.toml",
        "[[events]]\nid = \"two\"\ntargets = [\"main\"]\n[[events.limits]]\ntype = \"job\"\nrate = 30\nwindow = 10\nalign = \"utc\"\n\n[[events]]\nid = \"three\"\nenabled = false\n",
    );
    let outcome = cluster
        .run(&["event", "apply", "-f", &json, "-f", &toml])
        .assert_exit(0, "one applied");
    assert_eq!(outcome.stdout.lines().count(), 3, "{outcome:?}");
    cluster
        .run(&["event", "list"])
        .assert_exit(0, "30 per 10 s (utc)");
    cluster
        .run(&["event", "show", "three"])
        .assert_exit(0, "enabled         no");
    cluster
        .run(&["job", "submit", "three"])
        .assert_exit(4, "event_disabled");

    let mut piped = cluster.client();
    piped.args(["event", "apply", "-f", "-"]);
    piped.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = piped.spawn().expect("the binary runs");
    let list = br#"[{"id": "four"}, {"id": "five"}]"#;
    child
        .stdin
        .take()
        .expect("piped")
        .write_all(list)
        .expect("a write");
    assert!(
        child
            .wait_with_output()
            .expect("an exit status")
            .status
            .success()
    );
    cluster
        .run(&["event", "delete", "four", "five"])
        .assert_exit(0, "five deleted");
    cluster
        .run(&["event", "show", "five"])
        .assert_exit(3, "event_missing");

    let old = cluster.file("old.json", r#"{"id": "one", "revision": 77}"#);
    cluster
        .run(&["event", "apply", "-f", &old])
        .assert_exit(4, "revision_conflict");
}

#[test]
fn invalid_event_file_changes_nothing() {
    let cluster = Cluster::start();
    let good = cluster.file("good.json", r#"{"id": "good"}"#);
    let cases = [
        ("a.json", r#"{"id": "a", "limit": []}"#, "limit"),
        ("b.json", r#"{"title": "no id"}"#, "id"),
        (
            "c.json",
            r#"[{"id": "c"}, {"id": "d", "priority": 200}]"#,
            "event 2",
        ),
        ("d.json", "{", "invalid_json"),
        ("e.json", "[1]", "an event: an object"),
        ("f.toml", "id = ", "line 1"),
        (
            "g.toml",
            "id = \"g\"\n[[limits]]\ntype = \"job\"\namount = \"5\"\n",
            "limits[0].amount",
        ),
        ("h.toml", "[[events]]\nid = 4\n", "id"),
    ];
    for (name, text, names) in cases {
        let bad = cluster.file(name, text);
        let outcome = cluster.run(&["event", "apply", "-f", &good, "-f", &bad]);
        outcome.assert_exit(2, name).assert_exit(2, names);
    }
    let events = cluster.json(&["event", "list"]);
    assert_eq!(events["items"].as_array().map(Vec::len), Some(0));
}

#[test]
fn error_line_numbers_refer_to_the_input() {
    let list = "[{\"id\": \"a\"},\n\n {\"id\": \"b\", \"priority\": 200}]";
    let toml = "[[events]]\nid = \"a\"\n[[events.limits]]\ntype = \"job\"\namount = -3\n";
    let directory = tempfile::tempdir().expect("a directory");
    for (name, text, field, line) in [
        (
            "one.json",
            "{\"id\": \"a\",\n \"priority\": 200}",
            "priority",
            Some("line 2"),
        ),
        ("list.json", list, "priority", Some("line 3")),
        ("cut.json", "[{\"id\": \"a\"},\n {]", "code", Some("line 2")),
        ("limits.toml", toml, "limits[0].amount", Some("line 5")),
        (
            "cut.toml",
            "id = \"a\"\ntitle = ",
            "cut.toml",
            Some("line 2"),
        ),
    ] {
        let file = directory.path().join(name);
        std::fs::write(&file, text).expect("a file");
        let file = file.display().to_string();
        let outcome = run(&["event", "apply", "-f", &file]).assert_exit(2, field);
        assert!(
            outcome.stderr.contains(line.unwrap_or_default()),
            "{outcome:?}"
        );
        assert_eq!(
            outcome.stderr.contains(" line "),
            line.is_some(),
            "{outcome:?}"
        );
    }
    let submit = |limits| run(&["job", "submit", "--limits", limits]);
    submit("[{]").assert_exit(2, "line 1 column 3");
    let outcome = submit(r#"[{"type": "job", "amount": -1}]"#).assert_exit(2, "limits[0].amount");
    assert!(!outcome.stderr.contains(" line "), "{outcome:?}");
}

#[test]
fn pools_and_workers_are_shown_and_changed() {
    let cluster = Cluster::start();
    let event = r#"{"id": "e", "limits": [{"type": "job", "rate": 2, "window": 604800, "align": "utc"},
                                          {"type": "queue", "amount": 10}]}"#;
    let event = cluster.file("e.json", event);
    cluster
        .run(&["event", "apply", "-f", &event])
        .assert_exit(0, "applied");
    let mut worker = cluster.worker("w1", &["--group", "main", "--max-jobs", "3"], "true");
    for id in ["a", "b"] {
        let submit = ["job", "submit", "e", "--id", id, "--wait", "end"];
        cluster.run(&submit).assert_exit(0, "code 0");
    }
    cluster
        .run(&["job", "submit", "e", "--id", "c"])
        .assert_exit(0, "queued");
    cluster
        .run(&["pool", "list"])
        .assert_exit(0, "2/2")
        .assert_exit(0, "its rate");
    cluster
        .run(&["pool", "show", "event:e"])
        .assert_exit(0, "2 per 604800 s (fixed, utc)");
    cluster
        .run(&["pool", "reset", "event:e"])
        .assert_exit(0, "event:e reset");
    cluster.run(&["job", "watch", "c"]).assert_exit(0, "code 0");
    cluster
        .run(&["pool", "reset", "--all"])
        .assert_exit(0, "all windows reset");

    cluster
        .run(&["server", "list"])
        .assert_exit(0, "main")
        .assert_exit(0, "0/3");
    cluster
        .run(&["server", "disable", "w1"])
        .assert_exit(0, "w1 disabled");
    cluster
        .run(&["job", "submit", "e", "--id", "d"])
        .assert_exit(0, "queued");
    // Restarting a disabled worker does not enable it.
    worker.signal(rustix::process::Signal::TERM);
    worker.assert_exit(0);
    let again = cluster.worker("w1", &[], "true");
    again.wait_for_log("is disabled and gets no jobs");
    cluster.run(&["job", "show", "d"]).assert_exit(0, "queued");
    cluster
        .run(&["server", "enable", "w1"])
        .assert_exit(0, "w1 enabled");
    cluster.run(&["job", "watch", "d"]).assert_exit(0, "code 0");
}

#[test]
fn pool_windows_lists_usage() {
    let cluster = Cluster::start();
    let limits = r#"[
        {"type": "job", "rate": 5, "window": 604800, "align": "utc", "cap_key": "crm"},
        {"type": "rate", "key": "mail", "count": 3, "per_seconds": 604800, "style": "sliding"},
        {"type": "rate", "key": "paced", "count": 2, "per_seconds": 604800, "style": "token_bucket"}
    ]"#;
    cluster
        .run(&["job", "submit", "--executor", "caller", "--limits", limits])
        .assert_exit(0, "starting");
    let set = ["override", "set", "rate:mail", "--count", "1"];
    cluster.run(&set).assert_exit(0, "overridden");
    let outcome = cluster.run(&["pool", "windows"]);
    let rows: Vec<&str> = outcome.stdout.lines().skip(1).collect();
    assert_eq!(rows.len(), 3, "{outcome:?}");
    for (row, words) in rows.into_iter().zip([
        ["cap:crm", "1/5 starts", "fixed"],
        ["rate:mail", "1/1 starts", "count 1, until it is cleared"],
        ["rate:paced", "1/2 tokens", "token_bucket"],
    ]) {
        assert!(words.iter().all(|word| row.contains(word)), "{row}");
    }
    let first = cluster.json(&["pool", "windows", "--limit", "1"]);
    assert_eq!(first["items"][0]["count"], 1);
    assert_eq!(first["after"], "cap:crm");
}

#[test]
fn job_output_is_stripped_of_control_characters() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &[], r"printf '\033[2Jred\nline\342\200\256\n'");
    let submit = ["job", "submit", "--id", "j", "--wait", "end"];
    cluster.run(&submit).assert_exit(0, "code 0");
    let outcome = cluster
        .run(&["job", "show", "j"])
        .assert_exit(0, "\n  red\n  line\u{fffd}");
    assert!(!outcome.stdout.contains('\u{1b}'), "{outcome:?}");
}

/// A batch with an unknown outcome can be retried with the id in the error.
#[test]
fn repeated_batch_creates_no_duplicates() {
    let cluster = Cluster::start();
    let submit = |more: &[&str]| {
        let submit = [
            "job", "submit", "--target", "nobody", "--limits", QUEUED, "--count", "3",
        ];
        cluster.run(&[&submit[..], more].concat())
    };
    cluster.node.process.signal_now(Signal::STOP);
    let unknown = submit(&["--deadline-s", "1"]).assert_exit(6, "which creates no duplicates");
    cluster.node.process.signal_now(Signal::CONT);
    let id = unknown.stderr.split("--id ").nth(1).expect("an id");
    let id = id.split(',').next().expect("an id");
    for _ in 0..2 {
        let outcome = submit(&["--id", id]).assert_exit(0, &format!("{id}-3"));
        assert_eq!(outcome.stdout.lines().count(), 3, "{outcome:?}");
    }
    let all = cluster.json(&["job", "list"]);
    assert_eq!(all["items"].as_array().map(Vec::len), Some(3), "{all}");
    let long = "x".repeat(63);
    submit(&["--id", &long]).assert_exit(2, "including the job number suffix");
}

#[test]
fn only_a_failed_write_has_an_unknown_outcome() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    for (line, code) in [
        ("job list", 5),
        ("job submit --dry-run", 5),
        ("job submit", 6),
    ] {
        let outcome =
            run(&words(&format!("{line} --url {address} --deadline 1s"))).assert_exit(code, "");
        assert_eq!(outcome.stderr.contains("unknown"), code == 6, "{outcome:?}");
    }
}

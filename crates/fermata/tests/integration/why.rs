//! `job why`, dry runs and overrides.

use rustix::process::Signal;

use crate::harness::{Cluster, capture, ok, wait_for};

/// A concurrency limit of 1 on a shared key.
const ONE: &str =
    r#"[{"type": "job", "amount": 1, "cap_key": "salesforce"}, {"type": "queue", "amount": 2}]"#;

/// A caller's job under these limits.
fn submit<'a>(id: &'a str, limits: &'a str) -> [&'a str; 8] {
    [
        "job",
        "submit",
        "--executor",
        "caller",
        "--id",
        id,
        "--limits",
        limits,
    ]
}

#[test]
fn why_explains_each_blocked_gate() {
    let cluster = Cluster::start();
    cluster.run(&submit("a", ONE)).assert_exit(0, "starting");
    cluster.run(&submit("b", ONE)).assert_exit(0, "queued");
    cluster.run(&submit("c", ONE)).assert_exit(0, "queued");
    let why = |id: &str| cluster.run(&["job", "why", id]);
    why("a").assert_exit(
        0,
        "a  starting  attempt 1 on its caller  pool cap:salesforce",
    );
    why("b")
        .assert_exit(0, "b  queued  next in queue  pool cap:salesforce")
        .assert_exit(0, "blocked (waiting)  -         1 of 1 running: a")
        .assert_exit(
            0,
            "earliest start  unknown: it waits for a running job to end",
        );
    why("c").assert_exit(0, "1 ahead, queue head is b");
    why("nothing").assert_exit(3, "unknown_job");
    let json = cluster.json(&["job", "why", "b"]);
    assert_eq!(json["gates"][0]["holders"][0], "a");

    let rate = r#"[{"type": "rate", "key": "mail", "count": 1, "per_seconds": 600, "style": "sliding", "mode": "wait"}]"#;
    cluster.run(&submit("d", rate)).assert_exit(0, "starting");
    cluster.run(&submit("e", rate)).assert_exit(0, "queued");
    ok(
        &cluster,
        "job list --pool rate:mail",
        "rate:mail is a rate bucket",
    );
    let outcome = why("e")
        .assert_exit(0, "\nrate:mail ")
        .assert_exit(0, "1 of 1 starts in 600 s (sliding)");
    let reported = cluster.json(&["job", "why", "e"]);
    let earliest = reported["earliest_at"].as_str().expect("an instant");
    let line = format!("earliest start  {earliest}");
    assert!(
        outcome.stdout.contains(&line),
        "{line:?} is not in {outcome:?}"
    );
    cluster.run(&submit("g", rate)).assert_exit(0, "queued");
    why("g")
        .assert_exit(0, "; behind e")
        .assert_exit(0, &format!("earliest start  not before {earliest}"))
        .assert_exit(0, "estimated start in about ");
    let skip = r#"[{"type": "rate", "key": "mail", "count": 1, "per_seconds": 600, "style": "sliding", "mode": "skip"}]"#;
    let later = [&submit("h", skip)[..], &["--delay-s", "60"]].concat();
    cluster.run(&later).assert_exit(0, "delayed");
    why("h")
        .assert_exit(0, "earliest start  never: it will be aborted at ")
        .assert_exit(0, "held because    it was submitted with a delay");

    let nobody =
        r#"[{"type": "job", "amount": 9, "cap_key": "n"}, {"type": "queue", "amount": 2}]"#;
    let submit = ["job", "submit", "--id", "f", "--limits", nobody];
    cluster.run(&submit).assert_exit(0, "queued");
    why("f")
        .assert_exit(0, "no worker matches the job's targets")
        .assert_exit(0, "not before a worker is available");
}

#[test]
fn why_names_the_failed_attempt_before_a_retry() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w", &[], "false");
    ok(&cluster, "event set sync --retries 1 --retry-delay 1h", "");
    ok(&cluster, "job submit sync --id j", "");
    cluster.wait_for_state("j", "delayed");
    ok(
        &cluster,
        "job why j",
        "attempt 1 failed, and its retry is due at ",
    );
}

#[test]
fn dry_run_predicts_without_submitting() {
    let cluster = Cluster::start();
    let dry = |id: &str| cluster.run(&[&submit(id, ONE)[..], &["--dry-run"]].concat());
    dry("a").assert_exit(0, "a  would start  on its caller");
    cluster
        .run(&["job", "show", "a"])
        .assert_exit(3, "unknown_job");
    for id in ["a", "b", "c"] {
        dry(id).assert_exit(0, "open");
    }
    cluster.run(&submit("a", ONE)).assert_exit(0, "starting");
    dry("b").assert_exit(0, "b  would be queued  next in queue");
    cluster.run(&submit("b", ONE)).assert_exit(0, "queued");
    cluster.run(&submit("c", ONE)).assert_exit(0, "queued");
    dry("d")
        .assert_exit(4, "d  would be aborted  queue_full")
        .assert_exit(4, "the job would be aborted: queue_full");
    dry("a").assert_exit(0, "a  starting");
    let other = ["job", "submit", "--id", "a", "--dry-run"];
    cluster.run(&other).assert_exit(4, "id_conflict");
    let missing = ["job", "submit", "nothing", "--dry-run"];
    cluster.run(&missing).assert_exit(3, "event_missing");
}

#[test]
fn override_pauses_a_key_until_it_is_cleared() {
    let cluster = Cluster::start();
    // The machine may have no tzdata.
    let zones = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../calendar/tests/data/root/usr/share/zoneinfo"
    );
    let mut close = cluster.client();
    close
        .env("TZDIR", zones)
        .env("TZ", "Asia/Kolkata")
        .args(["override", "set", "cap:salesforce", "--amount", "0"])
        .args(["--until", "14:00", "--note", "incident 7"]);
    capture(&mut close)
        .assert_exit(0, "cap:salesforce overridden: amount 0, until 2")
        .assert_exit(0, "T08:30:00.000Z (incident 7)");
    cluster.run(&submit("a", ONE)).assert_exit(0, "queued");
    cluster
        .run(&["job", "why", "a"])
        .assert_exit(0, "0 of 0 running; overridden until 2")
        .assert_exit(0, "T08:30:00.000Z");
    cluster
        .run(&["override", "list"])
        .assert_exit(0, "cap:salesforce")
        .assert_exit(0, "incident 7");
    cluster
        .run(&["pool", "show", "cap:salesforce"])
        .assert_exit(0, "amount 0, until 2");
    cluster
        .run(&["override", "clear", "cap:salesforce"])
        .assert_exit(0, "cap:salesforce is no longer overridden");
    for not_set in ["cap:salesforce", "cap:salseforce"] {
        cluster
            .run(&["override", "clear", not_set])
            .assert_exit(3, &format!("override \"{not_set}\" not found"));
    }
    cluster
        .run(&["job", "show", "a"])
        .assert_exit(0, "starting");
    let left = cluster.json(&["override", "list"]);
    assert_eq!(left["items"].as_array().map(Vec::len), Some(0));

    let set = |more: &[&str]| cluster.run(&[&["override", "set"], more].concat());
    set(&["rate:mail", "--count", "3", "--window-s", "60"])
        .assert_exit(0, "count 3, window 60 s, until it is cleared");
    cluster
        .run(&["override", "clear", "rate:mail"])
        .assert_exit(0, "rate:mail is no longer overridden");
    let until = "2999-01-01T00:00:00+01:00";
    set(&["cap:k", "--amount", "7", "--until", until])
        .assert_exit(0, "until 2998-12-31T23:00:00.000Z");
    set(&["cap:k", "--amount", "7", "--for", "2h"]).assert_exit(0, "amount 7, until 2");
    set(&["rate:mail", "--amount", "1"]).assert_exit(4, "field   amount");
    set(&["salesforse", "--amount", "0"]).assert_exit(3, "did you mean \"salesforce\"?");
    set(&["cap:k", "--amount", "0", "--until", "2001-01-01T00:00:00Z"])
        .assert_exit(4, "field   expires_at");
}

#[test]
fn limits_that_differ_within_a_pool_log_warnings() {
    let cluster = Cluster::start();
    let two = r#"[{"type": "job", "amount": 2, "rate": 9, "window": 604800, "align": "utc", "cap_key": "salesforce"}, {"type": "queue", "amount": 5}]"#;
    cluster.run(&submit("a", ONE)).assert_exit(0, "starting");
    cluster.run(&submit("b", two)).assert_exit(0, "starting");
    cluster
        .run(&["job", "show", "b"])
        .assert_exit(
            0,
            "2 concurrent, 9 per 604800 s (utc), key salesforce (launch)",
        )
        .assert_exit(0, "warning: amount is 2 here and 1 in job a")
        .assert_exit(0, "warning: rate is ")
        .assert_exit(0, "warning: queue amount is 5 here and 2 in job a")
        .assert_exit(0, "attempt 1 started on the caller");
}

#[test]
fn running_job_of_an_offline_worker_is_explained() {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "settings set server_timeout_s=3 job_timeout_s=1h",
        "",
    );
    ok(&cluster, "event set sync", "");
    let worker = cluster.worker("w", &["--event", "sync", "--event", "typo"], "sleep 600");
    ok(&cluster, "job submit sync --id j", "");
    cluster.wait_for_state("j", "active");
    ok(&cluster, "job cancel --event sync", "running jobs continue");
    worker.wait_for_log("does not exist yet");
    worker.signal(Signal::STOP);
    wait_for("the worker to be offline", || {
        let why = cluster.run_line("job why j");
        why.stdout
            .contains("held because    worker w is offline")
            .then_some(())
    });
    worker.signal(Signal::CONT);
}

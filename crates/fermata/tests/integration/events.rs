//! An event as a named job: `event set`, its `max`, its own workers and its results.

use serde_json::{Value, json};

use crate::harness::{Cluster, Process, ok, run, wait_for, words};

/// Starts a worker without `--server`.
fn worker_of(cluster: &Cluster, event: &str, script: &str) -> Process {
    let mut command = cluster.client();
    command.args(["worker", "--event", event, "--max-jobs", "4"]);
    command.args(["--", "sh", "-c", script]);
    Process::start(&mut command, cluster.path(&format!("{event}.log")))
}

#[test]
fn set_changes_only_what_it_names() {
    let cluster = Cluster::start();
    let set = "event set stock --max 1 --retries 2 --time-limit 10m --targets eu,us";
    assert_eq!(
        ok(&cluster, set, "").stdout,
        "event stock created\n  max: 1\n  retries: 2\n  retry delay: 10 s\n  time limit: 600 s\n  \
         targets: eu,us\n"
    );
    assert_eq!(ok(&cluster, set, "").stdout, "event stock unchanged\n");
    assert_eq!(
        ok(
            &cluster,
            "event set stock --max none --retry-delay 1m --retry-backoff 2",
            ""
        )
        .stdout,
        "event stock updated\n  max: 1 -> none\n  retry delay: 10 s -> 60 s\n  retry backoff: none -> 2\n"
    );
    let before = cluster.json(&words("event show stock"));
    for (flags, message) in [
        ("--max 0", "from 1 to 100000, or none"),
        ("--max 3 --params {", "--params"),
        ("--max 3 --retries none --retry-delay 1", "--retries"),
        ("--max 3 --quota typo", "typo"),
    ] {
        let outcome = cluster.run_line(&format!("event set stock {flags}"));
        assert!(
            outcome.code != Some(0) && outcome.stderr.contains(message),
            "{outcome:?}"
        );
    }
    assert_eq!(cluster.json(&words("event show stock")), before);
}

#[test]
fn max_applies_under_a_quota_and_survives_an_export() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set vendor --max 5", "");
    let event = r#"{"id": "stock", "quota": "vendor", "limits": [{"type": "job", "amount": 1}]}"#;
    let applied = cluster.run(&["apply", "-f", &cluster.file("stock.json", event)]);
    assert!(applied.stderr.contains("max"), "{applied:?}");
    let list = ok(&cluster, "event list", "quota vendor").stdout;
    assert!(!list.contains("concurrent"), "{list}");
    ok(&cluster, "event show stock", "quota vendor applies instead");

    ok(&cluster, "event set stock --max 1", "max: none -> 1");
    let _worker = worker_of(&cluster, "stock", "sleep 600");
    ok(&cluster, "job submit stock --id j --count 2", "");
    cluster.wait_for_state("j-1", "active");
    ok(&cluster, "job why j-2", "1 of 1 running");
    ok(&cluster, "event list", "1/1");

    let file = cluster.file("export.json", &ok(&cluster, "export", "").stdout);
    let check = ["apply", "--check", "-f", &file];
    cluster.run(&check).assert_exit(0, "");
    ok(&cluster, "event set stock --max 2", "");
    cluster.run(&check).assert_exit(1, "updated: max");
}

#[test]
fn workers_take_only_their_events_and_results_are_kept() {
    run(&["worker", "--", "true"]).assert_exit(2, "--server");
    let cluster = Cluster::start();
    for event in ["stock", "invoices"] {
        ok(&cluster, &format!("event set {event}"), "created");
    }
    let _stock = worker_of(&cluster, "stock", "echo stock; exit $(cat)");
    ok(&cluster, "job submit invoices --id i", "queued");
    ok(
        &cluster,
        "job submit stock --id good --params 0 --wait end",
        "",
    );
    cluster
        .run_line("job submit stock --id bad --params 3 --wait end")
        .assert_exit(1, "code 3");
    assert_eq!(cluster.json(&words("job show i"))["state"], "queued");
    let _invoices = worker_of(&cluster, "invoices", "echo invoices");
    assert_eq!(
        cluster.wait_for_state("i", "complete")["description"],
        "invoices"
    );

    let worker = cluster.json(&words("job show good"))["server"].take();
    let worker = worker.as_str().expect("a server");
    ok(&cluster, &format!("workers disable {worker}"), "");
    let stored = cluster.json(&["server", "show", worker]);
    assert_eq!(stored["events"], json!(["stock"]));
    ok(&cluster, "workers list", "  invoices\n");

    ok(&cluster, "event list", "failed (code 3) at ");
    ok(&cluster, "event show stock", ", job good\n").assert_exit(0, "good  succeeded");
    let event = cluster.json(&words("event show stock"));
    assert_eq!(event["last_result"]["job"], "bad");
    assert_eq!(event["last_success"]["job"], "good");
}

#[test]
fn restarted_worker_replaces_its_own_filter() {
    let cluster = Cluster::start();
    for (options, filter) in [
        ("--event b --event a", json!(["a", "b"])),
        ("--group eu", Value::Null),
    ] {
        let _worker = cluster.worker("w", &words(options), "true");
        wait_for("the filter", || {
            (cluster.json(&words("workers show w"))["events"] == filter).then_some(())
        });
    }
}

#[test]
fn set_adds_a_queue_only_where_jobs_would_be_aborted() {
    let cluster = Cluster::start();
    assert_eq!(ok(&cluster, "event set e", "").stdout, "event e created\n");
    ok(&cluster, "job submit e", "queued");
    ok(&cluster, "event set e --queue 0", "");
    cluster.run_line("job submit e").assert_exit(4, "");
    cluster.apply_yaml(
        "{quotas: [{name: q}], events: [{id: own, quota: q, limits: [{type: job, amount: 1}]}]}",
    );
    ok(
        &cluster,
        "event set own --quota none",
        "queue: none -> 10000",
    );
}

#[test]
fn release_returns_a_dedicated_event_to_all_workers() {
    let cluster = Cluster::start();
    ok(&cluster, "event set alert", "");
    let _general = cluster.worker("general", &[], "true");
    let mut own = cluster.worker("own", &["--event", "alert"], "true");
    own.signal(rustix::process::Signal::TERM);
    own.assert_exit(0);
    ok(&cluster, "job submit alert --id j", "queued");
    ok(&cluster, "event show alert", "only through targets");
    assert!(!ok(&cluster, "export", "alert").stdout.contains("dedicated"));
    let shown = cluster.json(&words("event show alert"));
    assert_eq!(shown["dedicated"], true);
    let file = cluster.file("shown.json", &shown.to_string());
    cluster
        .run(&["apply", "--check", "-f", &file])
        .assert_exit(0, "unchanged");

    ok(&cluster, "event release alert", "alert released");
    assert_eq!(cluster.wait_for_state("j", "complete")["server"], "general");
    assert_eq!(
        cluster.json(&words("event show alert")).get("dedicated"),
        None
    );
    cluster
        .run_line("event release typo")
        .assert_exit(3, "typo");
}

//! What the status of events, pools and queues says, and the commands that clear a backlog (S214, S215).

use serde_json::json;

use crate::harness::{Cluster, ok, wait_for, words};

/// The labels of an event's status.
fn labels(cluster: &Cluster, event: &str) -> Vec<String> {
    let shown = cluster.json(&["event", "show", event]);
    let reasons = shown["condition"]["reasons"].as_array().cloned();
    let labels = reasons.into_iter().flatten();
    labels
        .filter_map(|it| Some(it["label"].as_str()?.to_owned()))
        .collect()
}

#[test]
fn pause_of_a_categorys_quota_hides_no_missing_worker() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "quotas: [{name: vendor, max: 5}]
categories: [{id: crm, limits: [{type: job, cap_key: vendor}]}]
events: [{id: stock, category: crm}]",
    );
    assert_eq!(labels(&cluster, "stock"), [""; 0]);
    ok(&cluster, "pause vendor", "");
    assert_eq!(labels(&cluster, "stock"), ["paused"]);
    ok(&cluster, "job submit stock --count 37", "");
    ok(&cluster, "event list", "paused, no_worker  0        37");
    ok(
        &cluster,
        "event show stock",
        "paused: quota \"vendor\" is paused",
    );
    let event = cluster.json(&words("event show stock"));
    assert_eq!(event["condition"]["reasons"][0]["scope"], "cap:vendor");
}

#[test]
fn scheduled_workflow_says_what_would_stop_its_steps() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "events:
  - {id: stock}
  - {id: report}
  - id: nightly
    type: workflow
    run: cluster
    schedule: 0 0 29 2 *
    nodes: [{id: first, event: stock}, {id: last, event: report, after: [first]}]",
    );
    assert_eq!(labels(&cluster, "stock"), [""; 0]);
    assert_eq!(labels(&cluster, "nightly"), ["no_worker"]);
    for step in ["first", "last"] {
        let lack = format!("step \"{step}\": its next run needs a worker");
        ok(&cluster, "event show nightly", &lack);
    }
    let _stock = cluster.worker("w1", &words("--event stock"), "true");
    let _report = cluster.worker("w2", &words("--event report"), "echo no rows >&2; exit 3");
    wait_for("both workers", || {
        labels(&cluster, "nightly").is_empty().then_some(())
    });

    cluster
        .run_line("job submit nightly --id night --wait end")
        .assert_exit(1, "");
    ok(
        &cluster,
        "event show nightly",
        "failing: its last job failed",
    );
    ok(&cluster, "pause event:stock", "");
    assert_eq!(labels(&cluster, "nightly"), ["paused", "failing"]);
    ok(&cluster, "job rerun night", "");
    ok(&cluster, "event disable report", "");
    let shown = cluster.run_line("event show nightly").stdout;
    assert_eq!(shown.matches("step \"last\" will fail").count(), 1);
    assert!(labels(&cluster, "report").contains(&"disabled".to_owned()));
}

#[test]
fn status_shows_that_failures_cannot_be_reported() {
    let cluster = Cluster::start();
    cluster.apply_yaml("events: [{id: stock, notify: alert}]");
    let steps = "nodes: [{id: a, event: stock}]";
    let workflow = |run| format!("{{id: alert, type: workflow, {run}{steps}}}");
    let assert_warns = |problem: &str| {
        assert_eq!(labels(&cluster, "stock"), ["cannot_notify"]);
        ok(&cluster, "event list", "cannot_notify");
        let shown = cluster.run_line("event show stock").stdout;
        assert_eq!(shown.matches(problem).count(), 1, "{shown}");
    };
    assert_warns("\"alert\" does not exist");
    cluster.apply_yaml(&format!("events: [{}]", workflow("")));
    assert_warns("\"alert\" is a workflow without");
    cluster.apply_yaml(&format!("events: [{}]", workflow("run: cluster, ")));
    assert_warns("at event \"alert\": step \"a\": its next run needs a worker");
    cluster.apply_yaml("id: alert");
    assert_warns("at event \"alert\": its next run needs a worker");
    assert_eq!(labels(&cluster, "alert"), ["no_worker"]);
    let _worker = cluster.worker("w", &words("--event alert"), "true");
    wait_for("the worker", || {
        labels(&cluster, "stock").is_empty().then_some(())
    });
    ok(&cluster, "pause event:alert", "");
    assert_warns("is paused");
    ok(&cluster, "event disable alert", "");
    assert_warns("\"alert\" is disabled");
}

#[test]
fn run_that_reaches_its_time_limit_names_what_held_it_up() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "events:
  - {id: a}
  - {id: alert}
  - {id: run, type: workflow, run: cluster, notify: alert, limits: [{type: time, duration: 2}],
     nodes: [{id: load, event: a, targets: [eu]}]}",
    );
    ok(&cluster, "job submit run --id night", "");
    let error = "time_limit: step load waited for a worker in \"eu\"";
    assert_eq!(cluster.wait_for_state("night", "aborted")["error"], error);
    ok(&cluster, "event show run", error);
    let alert = wait_for("the notification", || {
        let jobs = cluster.json(&words("job list --event alert"));
        Some(cluster.json(&["job", "show", jobs["items"][0]["id"].as_str()?]))
    });
    assert_eq!(
        alert["params"]["notification"]["message"],
        format!("job night of run failed: {error}")
    );
}

#[test]
fn step_of_an_event_with_a_job_limit_gets_no_warning() {
    let cluster = Cluster::start();
    cluster.apply_yaml("{id: a, limits: [{type: job, amount: 1}, {type: queue, amount: 9}]}");
    let workflow = "{id: run, type: workflow, run: cluster, nodes: [{id: a, event: a}]}";
    let applied = cluster.run(&["apply", "-f", &cluster.file("events.yaml", workflow)]);
    assert_eq!(applied.assert_exit(0, "created").stderr, "");
}

#[test]
fn failures_and_a_backoff_show_together() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set vendor --max 5", "");
    ok(&cluster, "event set stock --quota vendor", "");
    cluster
        .run_line("exec --quota vendor -- false")
        .assert_exit(1, "");
    ok(&cluster, "quota list", "failed_permits");
    cluster
        .run_line("exec --event stock -- false")
        .assert_exit(1, "");
    ok(&cluster, "backoff set vendor --for 1h", "");
    ok(&cluster, "quota list", "failing, backing_off");
}

#[test]
fn result_says_when_its_job_is_gone() {
    let cluster = Cluster::start();
    ok(&cluster, "event set stock", "");
    ok(&cluster, "settings set retention_s=1", "");
    let _worker = cluster.worker("w1", &[], "true");
    // A chosen ID would be held for 20 hours.
    let submit = || {
        let job = cluster.json(&words("job submit stock --wait end"));
        job["id"].as_str().expect("an ID").to_owned()
    };
    let id = submit();
    wait_for("a job that takes the ID", || {
        ok(
            &cluster,
            &format!("job submit stock --id {id} --wait end"),
            "",
        );
        let shown = ok(&cluster, "event show stock", "").stdout;
        shown.contains(&format!("{id}:1  succeeded")).then_some(())
    });
    let id = submit();
    ok(&cluster, "settings set failed_retention_s=0", "");
    wait_for("the eviction", || {
        // Only an entry evicts jobs.
        ok(&cluster, "take clock --rate 1000/1", "");
        let event = cluster.json(&words("event show stock"));
        (event["last_result"]["expired"] == true).then_some(())
    });
    ok(&cluster, "event show stock", &format!("job {id} (expired)"));
}

#[test]
fn full_queue_names_who_fills_it() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "quotas:
  - {name: vendor, max: 5, queue: 4}
  - {name: org, queue: 4}
  - {name: big, parents: [org]}
  - {name: small, parents: [org]}
events:
  - {id: stock, quota: vendor}
  - {id: invoices, quota: vendor}
  - {id: import, quota: big}
  - {id: mail, quota: small}",
    );
    let is_named = |event: &str, quota: &str, filler: &str| {
        cluster
            .run_line(&format!("job submit {event}"))
            .assert_exit(4, filler);
        ok(&cluster, &format!("quota show {quota}"), filler);
        ok(&cluster, &format!("event show {event}"), filler);
        ok(&cluster, "quota list", "queue_full");
    };
    ok(&cluster, "job submit stock --tenant acme --count 4", "");
    is_named(
        "invoices",
        "vendor",
        "tenant \"acme\" has 4 of the 4 queued; set per_tenant.queue",
    );
    ok(&cluster, "pause event:stock", "");
    is_named(
        "invoices",
        "vendor",
        "the paused event \"stock\" has 4 of the 4 queued; to leave room",
    );
    ok(&cluster, "job submit import --count 3", "");
    ok(&cluster, "job submit mail", "");
    is_named(
        "mail",
        "org",
        "quota \"big\" has 3 of the 4 queued; lower its queue",
    );
}

#[test]
fn backlog_is_cancelled_except_the_named_jobs() {
    let cluster = Cluster::start();
    ok(&cluster, "event set stock", "");
    ok(&cluster, "job submit stock --id stock --count 9", "");
    cluster
        .run_line("job cancel --event stock --except stock-7,stok-8")
        .assert_exit(3, "\"stok-8\" not found, so nothing was cancelled");
    ok(
        &cluster,
        "job cancel --event stock --except stock-7 --except stock-8",
        "7 jobs cancelled",
    );
    cluster
        .run_line("job cancel --event stock --except stock-1")
        .assert_exit(4, "has ended");
    cluster
        .run_line("job cancel --tenant acme --except stock-7")
        .assert_exit(4, "another event or tenant");
    assert_eq!(cluster.json(&words("job show stock-7"))["state"], "queued");

    ok(&cluster, "job submit stock --id later --delay 1h", "");
    let deleted = cluster.json(&words("event delete stock"));
    assert_eq!(deleted, json!({"deleted": "stock", "aborted": 3}));
    for id in ["stock-7", "stock-8", "later"] {
        assert_eq!(cluster.json(&["job", "show", id])["state"], "aborted");
    }
}

#[test]
fn set_warns_of_an_unknown_target() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &words("--group eu"), "true");
    ok(&cluster, "event set stock", "");
    ok(&cluster, "job submit stock --wait end", "");
    let warnings = ok(&cluster, "event set stock --targets eu,typo", "").stderr;
    assert!(
        warnings.contains("targets \"typo\", but no worker has that ID"),
        "{warnings}"
    );
    assert!(!warnings.contains("\"eu\""), "{warnings}");
}

#[test]
fn new_targets_warn_of_the_backlog_that_keeps_the_old_ones() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &words("--group eu"), "true");
    ok(&cluster, "event set stock --targets typo", "");
    ok(&cluster, "job submit stock --id stuck", "queued");
    let warning = "do not apply to 1 queued job";
    assert!(
        !ok(&cluster, "event set stock --max 1", "")
            .stderr
            .contains(warning)
    );
    ok(&cluster, "event set stock --targets eu", warning);

    ok(&cluster, "job cancel --event stock", "");
    let rerun = cluster.json(&words("job rerun stuck"));
    cluster.wait_for_state(rerun["id"].as_str().unwrap(), "complete");
    assert!(
        !ok(&cluster, "event set stock --targets w1", "")
            .stderr
            .contains("queued job")
    );
}

#[test]
fn delete_names_the_events_that_depend_on_it() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "events: [{id: alert}, {id: unused}, {id: stock, notify: alert},
                  {id: nightly, type: workflow, run: cluster, nodes: [{id: a, event: stock}]}]",
    );
    assert_eq!(ok(&cluster, "event delete unused", "").stderr, "");
    ok(
        &cluster,
        "event delete alert",
        r#"event "stock" notifies "alert""#,
    );
    ok(
        &cluster,
        "event delete stock",
        r#"workflow "nightly" has a step of event "stock""#,
    );
}

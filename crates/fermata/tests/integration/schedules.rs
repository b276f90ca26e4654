//! Schedules and notifications from the command line, with real workers.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{Cluster, Node, ok, run, wait_for, wait_for_line, words};

fn schedule_of(cluster: &Cluster) -> Value {
    let event = cluster.json(&words("event show stock"));
    json!([event["schedule"], event["time_zone"], event["notify"]])
}

#[test]
fn set_prints_the_next_runs_and_none_removes_them() {
    let cluster = Cluster::start();
    let set = [
        "event",
        "set",
        "stock",
        "--schedule",
        "0  2 * * *",
        "--schedule",
        "@monthly",
    ];
    let created = cluster.run(&[&set[..], &["--time-zone", "Asia/Kolkata"]].concat());
    let created = created.assert_exit(0, "schedule: 0 2 * * *; @monthly\n");
    let (_, times) = created
        .stdout
        .split_once("next runs in Asia/Kolkata:\n")
        .unwrap();
    assert_eq!(times.matches(":00:00+05:30\n").count(), 3, "{times}");
    cluster
        .run(&set)
        .assert_exit(0, "event stock unchanged\nnext runs");
    ok(&cluster, "event list", "+05:30");
    ok(&cluster, "event show stock", "@monthly (Asia/Kolkata)");

    let line = [
        "event",
        "set",
        "stock",
        "--schedule",
        "0 3 * * * /bin/stock",
    ];
    cluster.run(&line).assert_exit(4, "a whole crontab line");
    ok(&cluster, "event disable stock", "");
    ok(&cluster, "event set stock --max 1", "no next run");
    ok(
        &cluster,
        "event set stock --schedule none --time-zone none",
        "@monthly -> none",
    );
    assert_eq!(schedule_of(&cluster), json!([null, null, null]));
}

#[test]
fn apply_is_declarative_and_warns_only_about_its_final_state() {
    let cluster = Cluster::start();
    let scheduled = "events:\n- {id: stock, schedule: '@daily', time_zone: Asia/Tokyo, notify: alert}\n\
                     - {id: alert, tenant: ops}";
    let scheduled = cluster.file("scheduled.yaml", scheduled);
    let plain = cluster.file("plain.yaml", "id: stock");
    for command in [&["apply"][..], &["event", "apply"]] {
        let apply = |file: &str| {
            cluster
                .run(&[command, &["-f", file]].concat())
                .assert_exit(0, "")
        };
        assert_eq!(apply(&scheduled).stderr, "");
        assert_eq!(
            schedule_of(&cluster),
            json!([["@daily"], "Asia/Tokyo", "alert"])
        );
        let exported = cluster.file(
            "export.json",
            &ok(&cluster, "export --format json", "").stdout,
        );
        for file in [&scheduled, &exported] {
            cluster
                .run(&["apply", "--check", "-f", file])
                .assert_exit(0, "");
        }
        apply(&plain);
        assert_eq!(schedule_of(&cluster), json!([null, null, null]));
        ok(&cluster, "event delete alert", "");
    }
    let unquoted = cluster.file("unquoted.yaml", "id: stock\nschedule: */5 * * * *");
    cluster
        .run(&["apply", "-f", &unquoted])
        .assert_exit(2, "in quotes");
    let typo = cluster.file("typo.yaml", "{id: stock, notify: alrt}");
    cluster
        .run(&["apply", "-f", &typo])
        .assert_exit(0, "\"alrt\" does not exist");
    for (field, text) in [
        ("schedule: 0 2 1 * 1", "restricts both"),
        ("time_zone: Berlin", "IANA"),
    ] {
        let file = cluster.file("bad.yaml", &format!("id: stock\n{field}"));
        cluster.run(&["apply", "-f", &file]).assert_exit(4, text);
    }
}

/// Waits for a whole minute of real time.
#[test]
fn scheduled_job_knows_its_due_time_and_its_failure_is_reported() {
    let cluster = Cluster::start();
    let (due, told) = (cluster.path("due"), cluster.path("told"));
    let fail = format!(
        "echo $FERMATA_SCHEDULED_AT > {}; echo no stock; exit 3",
        due.display()
    );
    let tell = format!("echo \"$FERMATA_PARAMS\" > {}", told.display());
    let _stock = cluster.worker("w1", &["--event", "stock"], &fail);
    let _alert = cluster.worker("w2", &["--event", "alert"], &tell);
    ok(&cluster, "event set alert", "");
    let set = [
        "event",
        "set",
        "stock",
        "--notify",
        "alert",
        "--schedule",
        "* * * * *",
    ];
    cluster.run(&set).assert_exit(0, "next runs in UTC");
    let backup = cluster.path("backup").display().to_string();
    cluster.run(&["backup", &backup]).assert_exit(0, "Saved");
    // The due time may have passed in between.
    let was_fired = cluster.json(&words("event show stock"))["schedule_status"]["submitted"] == 1;
    // One wait is shorter than a minute.
    for seconds in [40, 20, 0] {
        wait_for("the due time", || {
            let now = std::time::UNIX_EPOCH.elapsed().ok()?.as_secs();
            (due.exists() || 59 - now % 60 <= seconds).then_some(())
        });
    }
    let due = wait_for_line(&due);
    assert!(due.trim().ends_with(":00.000Z"), "{due}");
    let told: Value = serde_json::from_str(&wait_for_line(&told)).unwrap();
    let case = &told["notification"]["cases"][0];
    assert_eq!(
        json!([case["error"], case["scheduled_at"]]),
        json!(["no stock", due.trim()])
    );
    ok(
        &cluster,
        &format!("job show {}", case["job"].as_str().unwrap()),
        "scheduled for",
    );
    if !was_fired {
        assert_gap_is_missed(&backup);
    }
}

/// Restores and then recovers a backup from before a due time.
fn assert_gap_is_missed(backup: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("node-1").display().to_string();
    run(&["restore", backup, "--data", &data]).assert_exit(0, "");
    run(&["recover", &data, "--accept-data-loss"]).assert_exit(0, "");
    let node = Node::start(directory.path(), 1, &[]);
    let restored = Cluster { directory, node };
    let case = wait_for("the record of the gap", || {
        let event = restored.json(&words("event show stock"));
        event["schedule_status"]["not_run"].get(0).cloned()
    });
    let message = case["message"].as_str().expect("a message");
    assert!(message.contains("a backup was restored"), "{case}");
}

/// Returns the schedule and zone that these triggers become, and the warnings.
fn import(triggers: &Value, flags: &[&str]) -> (Value, String) {
    let mut triggers = triggers.clone();
    (triggers.as_array_mut().expect("a list")).push(json!({"type": "manual"}));
    for trigger in triggers.as_array_mut().expect("a list") {
        (trigger.as_object_mut().expect("an object").entry("enabled")).or_insert(json!(true));
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    let event = json!({"id": "e", "title": "E", "triggers": triggers,
        "limits": [{"type": "job", "enabled": true, "amount": 1}]});
    let configuration = json!({"job_universal_limits": {"default": []}});
    fs::write(&file, format!("{event}{configuration}")).expect("a write");
    let path = file.path().to_str().expect("UTF-8");
    let command = [&["event", "import", "--from", "xyops", "-f", path], flags].concat();
    let outcome = run(&command).assert_exit(0, "");
    let event = &outcome.json()["events"][0];
    (
        json!([event["schedule"], event["time_zone"]]),
        outcome.stderr,
    )
}

#[test]
fn import_converts_what_cron_can_express_and_never_adds_runs() {
    let nightly = json!({"type": "schedule", "hours": [4, 16], "minutes": [30], "weekdays": [], "timezone": "Asia/Tokyo"});
    let converted = json!([["30 4,16 * * *"], "Asia/Tokyo"]);
    let (none, flag) = (json!([null, null]), ["--schedules"]);
    let (schedule, warnings) = import(&json!([nightly]), &[]);
    assert!(
        schedule == none && warnings.contains("--schedules"),
        "{warnings}"
    );

    for (other, expected, warning) in [
        (json!({"type": "manual"}), &converted, ""),
        (
            json!({"type": "blackout", "enabled": false}),
            &converted,
            "",
        ),
        (
            json!({"type": "catchup"}),
            &converted,
            "only the latest run",
        ),
        (
            json!({"type": "single", "epoch": 1}),
            &converted,
            "triggers[1] (single)",
        ),
        (
            json!({"type": "schedule", "years": [2027]}),
            &converted,
            "no years",
        ),
        (
            json!({"type": "schedule", "days": [13], "weekdays": [5]}),
            &converted,
            "cannot express",
        ),
        (
            json!({"type": "schedule", "days": [-2]}),
            &converted,
            "cannot express",
        ),
        (
            json!({"type": "schedule", "params": {"a": 1}}),
            &converted,
            "params of its own",
        ),
        (
            json!({"type": "schedule", "timezone": "Asia/Seoul"}),
            &converted,
            "differs",
        ),
        (
            json!({"type": "blackout", "start": 1, "end": 2}),
            &none,
            "its blackout trigger",
        ),
        (
            json!({"type": "range", "end": 2}),
            &none,
            "its range trigger",
        ),
        (json!({"type": "unheard-of"}), &none, "whole schedule"),
    ] {
        let (schedule, warnings) = import(&json!([nightly, other]), &flag);
        assert_eq!(&schedule, expected, "{other}");
        assert!(
            warnings.contains(warning) && warning.is_empty() == warnings.is_empty(),
            "{warnings}"
        );
    }
    let interval = |start: u64, duration: u64| json!({"type": "interval", "start": start, "duration": duration});
    for (trigger, expected) in [
        (
            json!({"type": "schedule", "days": [-1], "hours": [0], "minutes": [0]}),
            json!(["0 0 L * *"]),
        ),
        (interval(1_200, 900), json!(["5/15 * * * *"])),
        (interval(25_260, 21_600), json!(["1 1/6 * * *"])),
        (interval(0, 420), Value::Null),
        (interval(30, 60), Value::Null),
        (interval(60 << 32, 60), Value::Null),
    ] {
        assert_eq!(
            import(&json!([trigger]), &flag).0,
            json!([expected, null]),
            "{trigger}"
        );
    }
}

//! `job list --failed`, `job rerun`, `--dedup-key` and `failed_retention_s`.

use serde_json::{Value, json};

use crate::harness::{Cluster, wait_for, words};

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    let event =
        r#"{"id": "e", "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 1}]}"#;
    let file = cluster.file("event.json", event);
    cluster.run(&["apply", "-f", &file]).assert_exit(0, "");
    cluster
}

#[test]
fn retry_reports_a_full_queue_and_waits_for_room() {
    let cluster = cluster();
    let worker = cluster.worker("w", &[], "exit 3");
    for _ in 0..4 {
        cluster
            .run_line("job submit e --wait end")
            .assert_exit(1, "code 3");
    }
    let failed = cluster.json(&words("job list --failed --since 1h"));
    assert_eq!(failed["items"].as_array().map(Vec::len), Some(4));
    cluster
        .run_line("job rerun --failed --event e --dry-run")
        .assert_exit(0, "4 jobs would be rerun");
    cluster
        .run_line("override set event:e --amount 0")
        .assert_exit(0, "");
    cluster
        .run_line("job rerun --failed --since 1h")
        .assert_exit(4, "1 job rerun\n3 jobs not rerun for lack of room\n");
    cluster
        .run_line("override clear event:e")
        .assert_exit(0, "");
    let total = cluster.json(&words("job rerun --failed --wait"));
    assert_eq!(
        [
            &total["retried"],
            &total["already_retried"],
            &total["rejected"]
        ],
        [3, 1, 0]
    );
    cluster.run_line("job rerun --failed").assert_exit(
        0,
        "0 jobs rerun\n4 jobs skipped, because a rerun already exists\n",
    );
    let first = failed["items"][0]["id"].as_str().expect("an id");
    cluster
        .run(&["job", "retry", first])
        .assert_exit(0, &format!("(rerun of {first})"));
    cluster
        .run_line("job list")
        .assert_exit(0, "code 3, was rerun")
        .assert_exit(0, "is a rerun");
    cluster.run_line("audit").assert_exit(0, "jobs rerun");
    drop(worker);
}

#[test]
fn failed_filter_points_out_rejected_jobs_and_typos() {
    let cluster = cluster();
    let stderr = |line: &str| cluster.run_line(line).assert_exit(0, "").stderr;
    cluster
        .run_line("override set event:e --amount 0")
        .assert_exit(0, "");
    cluster.run_line("job submit e").assert_exit(0, "queued");
    assert_eq!(stderr("job list --failed --event e"), "");
    assert_ne!(cluster.run_line("job submit e").code, Some(0));
    for command in ["job list --failed", "job rerun --failed"] {
        assert!(stderr(command).contains("--result rejected"), "{command}");
        assert_eq!(stderr(&format!("{command} --tenant other")), "");
        for typo in ["--event snyc", "--pool event:snyc"] {
            let warning = stderr(&format!("{command} {typo}"));
            assert!(warning.starts_with("warning: "), "{command} {typo}");
        }
    }
}

#[test]
fn retry_warns_of_queued_reruns_with_a_queue_timeout() {
    let cluster = cluster();
    cluster
        .run_line("override set event:e --amount 0")
        .assert_exit(0, "");
    for line in ["job submit e --id j --queue-timeout 1h", "job cancel j"] {
        cluster.run_line(line).assert_exit(0, "");
    }
    for flags in [" --dry-run", " --wait"] {
        cluster
            .run_line(&format!("job rerun --result cancelled{flags}"))
            .assert_exit(0, "warning: a queue timeout may abort 1 rerun");
    }
}

#[test]
fn retry_names_a_rerun_that_has_expired() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "exit 0");
    for line in ["job submit e --id j --delay 1h", "job cancel j"] {
        cluster.run_line(line).assert_exit(0, "");
    }
    let rerun = cluster.json(&words("job rerun j"));
    let rerun = rerun["id"].as_str().expect("an id");
    cluster.run(&["job", "watch", rerun]).assert_exit(0, "");
    // The event would keep it among its results.
    cluster.run_line("event delete e").assert_exit(0, "");
    let gone = wait_for("the rerun to expire", || {
        // Only a write evicts a small job.
        cluster
            .run_line("settings set retention_s=1")
            .assert_exit(0, "");
        Some(cluster.run_line("job rerun j")).filter(|it| it.code != Some(0))
    });
    assert!(
        gone.stderr
            .starts_with("error: The job was already rerun\n"),
        "{gone:?}"
    );
}

#[test]
fn retry_needs_ids_or_a_result() {
    for (wrong, hint) in [
        ("--event e", "--failed"),
        ("j --failed", "cannot be used"),
        ("--reason slow", "time_limit"),
        ("--failed --since 12", "12h"),
    ] {
        crate::harness::run(&words(&format!("job rerun {wrong}"))).assert_exit(2, hint);
    }
}

#[test]
fn dedup_key_returns_the_waiting_job() {
    let cluster = cluster();
    cluster
        .run_line("job submit e --id first --dedup-key k --tenant acme")
        .assert_exit(0, "");
    let second = cluster.run_line("job submit e --dedup-key k --tenant acme");
    assert_eq!(
        second.stdout,
        "first  queued  next in queue  (deduplicated)\n"
    );
    cluster
        .run_line("job submit e --dedup-key k --tenant acme --dry-run")
        .assert_exit(0, "nothing would be submitted");
    cluster
        .run_line("job cancel --tenant acme --dry-run")
        .assert_exit(0, "1 job would be cancelled");
    cluster
        .run_line("job cancel --tenant acme")
        .assert_exit(0, "1 job cancelled");
}

#[test]
fn failed_retention_is_set_exported_and_applied() {
    let cluster = Cluster::start();
    assert!(
        !cluster
            .run_line("export")
            .stdout
            .contains("failed_retention_s")
    );
    let text = cluster.run_line("settings show");
    text.assert_exit(0, "failed_retention_s");
    assert_eq!(cluster.json(&["settings"]).get("failed_retention_s"), None);
    let shown = cluster.json(&words("settings set failed_retention_s=1d retention_s=2h"));
    assert_eq!(
        [&shown["failed_retention_s"], &shown["retention_s"]],
        [86_400, 7_200]
    );
    let exported = cluster.json(&["export"]);
    for (name, mut text) in [("export.json", exported), ("shown.json", shown)] {
        text.as_object_mut().and_then(|it| it.remove("revision"));
        cluster
            .run_line("settings set failed_retention_s=5")
            .assert_exit(0, "");
        let file = cluster.file(name, &text.to_string());
        cluster
            .run(&["apply", "-f", &file])
            .assert_exit(0, "retention");
        assert_eq!(cluster.json(&["settings"])["failed_retention_s"], 86_400);
    }
}

#[test]
fn many_ids_are_cancelled_and_rerun_in_their_order_and_fail_alone() {
    let cluster = Cluster::start();
    cluster.run_line("event set e").assert_exit(0, "");
    // More than one request holds.
    cluster
        .run_line("job submit e --count 260")
        .assert_exit(0, "");
    let submitted = cluster.json(&words("job list --limit 260"));
    let jobs = submitted["items"].as_array().expect("a list").iter().rev();
    let ids = Vec::from_iter(jobs.map(|job| job["id"].as_str().expect("an id")));
    assert_eq!(ids.len(), 260);
    for (command, field) in [("cancel", "id"), ("rerun", "retry_of")] {
        let output = cluster.run_line(&format!(
            "job {command} --output json unknown {}",
            ids.join(" ")
        ));
        assert_ne!(output.code, Some(0));
        assert!(output.stderr.contains("unknown"), "{}", output.stderr);
        let jobs = output
            .stdout
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        assert_eq!(
            Value::from_iter(jobs.map(|job| job[field].clone())),
            json!(ids)
        );
    }
    let queued = cluster.json(&words("job list --state queued --limit 260"));
    let reruns = queued["items"].as_array().expect("a list").iter();
    assert_eq!(
        Value::from_iter(reruns.map(|job| job["retry_of"].clone())),
        json!(ids)
    );
}

//! Overrides, resets and bulk cancellation report their effects.

use crate::harness::Cluster;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    let events = r#"[
        {"id": "sync", "limits": [{"type": "queue", "amount": 5000},
            {"type": "job", "cap_key": "salesforce", "rate": 1, "window": 3600, "style": "sliding"},
            {"type": "rate", "key": "mail", "count": 99, "per_seconds": 60}]},
        {"id": "plain", "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]}
    ]"#;
    let file = cluster.file("events.json", events);
    cluster
        .run(&["event", "apply", "-f", &file])
        .assert_exit(0, "");
    cluster
}

#[test]
fn unused_pool_id_warns_with_a_suggestion() {
    let cluster = cluster();
    cluster
        .run_line("exec --key nightly --rate 1/h -- true")
        .assert_exit(0, "");
    for (id, hint) in [
        ("event:sync", "did you mean cap:salesforce?"),
        ("event:snyc", "did you mean cap:salesforce?"),
        ("cap:Salesfroce", "did you mean cap:salesforce?"),
        ("cap:mail", "did you mean rate:mail?"),
        ("cap:nigtly", "did you mean cap:nightly?"),
        ("cap:unrelated", "see the list of pools"),
    ] {
        for (command, result) in [
            ("override set --amount 0", "affects 0 jobs"),
            ("pool reset", "nothing changed"),
            ("job cancel --pool", "0 jobs cancelled"),
        ] {
            let outcome = cluster
                .run_line(&format!("{command} {id}"))
                .assert_exit(0, result);
            assert_eq!(
                outcome.stderr,
                format!("warning: no job or event uses {id}; {hint}\n")
            );
        }
    }
    assert_eq!(
        cluster
            .run_line("override set cap:salesforce --count 0")
            .stderr,
        ""
    );
    cluster
        .run_line("override set event:plain --count 0")
        .assert_exit(0, "has no rate");
}

#[test]
fn changes_report_affected_jobs_and_replaced_overrides() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "sleep 60");
    cluster
        .run_line("job submit sync --id first")
        .assert_exit(0, "");
    cluster.wait_for_state("first", "active");
    cluster
        .run_line("job submit sync --count 3")
        .assert_exit(0, "");
    cluster
        .run_line("override set rate:mail --count 9")
        .assert_exit(0, "affects 4 jobs");
    cluster
        .run_line("override set cap:salesforce --count 1 --note old")
        .assert_exit(0, "");
    cluster
        .run_line("override set cap:salesforce --amount 0")
        .assert_exit(0, "affects 4 jobs (1 already running)")
        .assert_exit(0, "replaced: count 1, until it is cleared (old)");
    cluster
        .run_line("pool reset cap:salesforce")
        .assert_exit(0, "discarded 1 start; affects 4 jobs");
    cluster
        .run_line("job cancel --event sync")
        .assert_exit(0, "3 jobs cancelled");
    cluster
        .run_line("job cancel --event sync --state active")
        .assert_exit(0, "1 job cancelled");
    cluster.wait_for_state("first", "aborted");
}

#[test]
fn bulk_cancel_shows_progress_and_keeps_other_jobs() {
    let cluster = cluster();
    for jobs in [
        "sync",
        "sync --count 1000",
        "plain --id other",
        "sync --id later --delay-s 600",
    ] {
        cluster
            .run_line(&format!("job submit {jobs}"))
            .assert_exit(0, "");
    }
    for wrong in [
        "--state queued",
        "other --event sync",
        "other --state active",
    ] {
        cluster
            .run_line(&format!("job cancel {wrong}"))
            .assert_exit(2, "");
    }
    let outcome = cluster.run_line("job cancel --pool cap:salesforce --state queued");
    assert_eq!(outcome.stderr, "1000 jobs cancelled so far\n");
    assert_eq!(outcome.stdout, "1001 jobs cancelled\n");
    cluster.wait_for_state("other", "queued");
    cluster.wait_for_state("later", "delayed");
}

#[test]
fn bulk_cancel_warns_of_a_misspelt_event() {
    let cluster = cluster();
    cluster
        .run_line("job cancel --event snyc")
        .assert_exit(0, "event \"snyc\" not found");
    assert_eq!(cluster.run_line("job cancel --event sync").stderr, "");
}

#[test]
fn override_accepts_the_rate_flag() {
    let set = cluster().json(&["override", "set", "rate:mail", "--rate", "10/m"]);
    assert_eq!(set["override"]["count"], 10, "{set}");
    assert_eq!(set["override"]["window_s"], 60);
}

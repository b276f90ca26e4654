//! Overrides, resets and bulk cancellation say what they did.

use crate::harness::{Cluster, Said};

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    let events = r#"[
        {"id": "sync", "limits": [{"type": "queue", "amount": 5000},
            {"type": "job", "cap_key": "salesforce", "rate": 1, "window": 3600, "style": "sliding"},
            {"type": "rate", "key": "mail", "count": 99, "per_seconds": 60}]},
        {"id": "plain", "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]}
    ]"#;
    let file = cluster.file("events.json", events);
    cluster.run(&["event", "apply", "-f", &file]).ends(0, "");
    cluster
}

fn run(cluster: &Cluster, line: &str) -> Said {
    cluster.run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_wrong_id_gets_a_warning_with_the_likely_pool() {
    let cluster = cluster();
    run(&cluster, "exec --key nightly --rate 1/h -- true").ends(0, "");
    for (id, hint) in [
        ("event:sync", "did you mean cap:salesforce?"),
        ("event:snyc", "did you mean cap:salesforce?"),
        ("cap:Salesfroce", "did you mean cap:salesforce?"),
        ("cap:mail", "did you mean rate:mail?"),
        ("cap:nigtly", "did you mean cap:nightly?"),
        ("cap:unrelated", "see `fermata pool list`"),
    ] {
        for (command, result) in [
            ("override set --amount 0", "affects 0 jobs"),
            ("pool reset", "nothing changed"),
            ("job cancel --pool", "0 jobs cancelled"),
        ] {
            let said = run(&cluster, &format!("{command} {id}")).ends(0, result);
            assert_eq!(
                said.err,
                format!("warning: no job or event uses {id}; {hint}\n")
            );
        }
    }
    assert_eq!(
        run(&cluster, "override set cap:salesforce --count 0").err,
        ""
    );
    run(&cluster, "override set event:plain --count 0").ends(0, "has no rate");
}

#[test]
fn changes_report_their_jobs_and_what_they_replaced() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "sleep 60");
    run(&cluster, "job submit sync --id first").ends(0, "");
    cluster.job_is("first", "active");
    run(&cluster, "job submit sync --count 3").ends(0, "");
    run(&cluster, "override set rate:mail --count 9").ends(0, "affects 4 jobs");
    run(&cluster, "override set cap:salesforce --count 1 --note old").ends(0, "");
    run(&cluster, "override set cap:salesforce --amount 0")
        .ends(0, "affects 4 jobs (1 already running)")
        .ends(0, "replaced: count 1, until it is cleared (old)");
    run(&cluster, "pool reset cap:salesforce").ends(0, "discarded 1 start; affects 4 jobs");
    run(&cluster, "job cancel --event sync").ends(0, "3 jobs cancelled");
    run(&cluster, "job cancel --event sync --state active").ends(0, "1 job cancelled");
    cluster.job_is("first", "aborted");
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
        run(&cluster, &format!("job submit {jobs}")).ends(0, "");
    }
    for wrong in [
        "--state queued",
        "other --event sync",
        "other --state active",
    ] {
        run(&cluster, &format!("job cancel {wrong}")).ends(2, "");
    }
    let said = run(&cluster, "job cancel --pool cap:salesforce --state queued");
    assert_eq!(said.err, "1000 jobs cancelled so far\n");
    assert_eq!(said.out, "1001 jobs cancelled\n");
    cluster.job_is("other", "queued");
    cluster.job_is("later", "delayed");
}

#[test]
fn bulk_cancel_warns_of_a_misspelt_event() {
    let cluster = cluster();
    run(&cluster, "job cancel --event snyc").ends(0, "event \"snyc\" not found");
    assert_eq!(run(&cluster, "job cancel --event sync").err, "");
}

#[test]
fn an_override_takes_a_rate() {
    let set = cluster().json(&["override", "set", "rate:mail", "--rate", "10/m"]);
    assert_eq!(set["override"]["count"], 10, "{set}");
    assert_eq!(set["override"]["window_s"], 60);
}

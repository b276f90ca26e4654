//! `job submit` with the ID of an earlier job.

use std::net::TcpListener;
use std::thread;

use crate::compatibility::{exchange, receive, run_at, send};
use crate::harness::{Cluster, ok, words};

fn cluster_with_event() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml("id: e");
    cluster
}

#[test]
fn repeat_of_a_failed_or_cancelled_job_fails_and_names_rerun() {
    let cluster = cluster_with_event();
    let _worker = cluster.worker("w", &[], "exit 3");
    cluster
        .run_line("job submit e --id failed --wait end")
        .assert_exit(1, "code 3");
    ok(&cluster, "job submit e --id cancelled --delay 1h", "");
    ok(&cluster, "job cancel cancelled", "");
    for (id, request) in [("failed", ""), ("cancelled", " --delay 1h")] {
        let advice = format!("`fermata job rerun {id}`");
        for flags in ["", " --wait start", " --wait end", " --dry-run"] {
            let line = format!("job submit e --id {id}{request}{flags}");
            cluster.run_line(&line).assert_exit(1, &advice);
            let outcome = cluster.run_line(&format!("--output json {line}"));
            assert_eq!(outcome.json()["id"], id);
            assert_eq!(outcome.json()["repeated"] == true, flags != " --dry-run");
            assert!(outcome.stderr.starts_with(r#"{"error":"#), "{outcome:?}");
            outcome.assert_exit(1, &advice);
        }
    }
    assert_eq!(cluster.json(&["stats"])["launched"], 2);
}

#[test]
fn repeat_of_an_unfinished_or_successful_job_succeeds() {
    let cluster = cluster_with_event();
    let submit = words("job submit e --id j");
    assert_eq!(cluster.json(&submit).get("repeated"), None);
    assert_eq!(cluster.json(&submit)["repeated"], true);
    let _worker = cluster.worker("w", &[], "true");
    for line in ["job submit e --id j --wait end", "job submit e --id j"] {
        let job = cluster.json(&words(line));
        assert!(job["repeated"] == true && job["code"] == 0, "{job}");
    }
}

#[test]
fn advice_fits_a_job_that_cannot_be_rerun() {
    let cluster = cluster_with_event();
    for (request, then, advice) in [
        (
            "--id a",
            &["job cancel a", "job rerun a"][..],
            "it was already rerun",
        ),
        (
            "--id b --dedup-key k",
            &["job submit e --id c --dedup-key k --replace"][..],
            "`fermata job show c`",
        ),
        (
            "--id d --executor caller",
            &["job cancel d"][..],
            "cannot be rerun",
        ),
    ] {
        let submit = format!("job submit e {request} --delay 1h");
        ok(&cluster, &submit, "");
        for line in then {
            ok(&cluster, line, "");
        }
        let outcome = cluster.run_line(&submit).assert_exit(1, advice);
        assert!(!outcome.stderr.contains("job rerun"), "{outcome:?}");
        outcome.assert_exit(1, "a new --id");
    }
}

#[test]
fn repeat_of_a_rejected_job_names_rerun() {
    let cluster = Cluster::start();
    cluster.apply_yaml("{id: e, limits: [{type: job, amount: 1}]}");
    let first = cluster
        .run_line("job submit e --id j-1")
        .assert_exit(4, "no_server");
    assert!(!first.stderr.contains("rerun"), "{first:?}");
    for output in ["text", "json"] {
        for flags in ["j-1", "j-1 --wait end", "j-1 --dry-run", "j --count 1"] {
            cluster
                .run_line(&format!("--output {output} job submit e --id {flags}"))
                .assert_exit(4, "`fermata job rerun j-1`");
        }
    }
    let _worker = cluster.worker("w", &[], "true");
    ok(&cluster, "job rerun j-1", "rerun of j-1");
}

#[test]
fn repeat_with_a_count_names_each_unsuccessful_job_and_submits_the_rest() {
    let cluster = cluster_with_event();
    ok(&cluster, "job submit e --id j --count 2", "");
    ok(&cluster, "job cancel j-1", "");
    for output in ["text", "json"] {
        cluster
            .run_line(&format!("--output {output} job submit e --id j --count 3"))
            .assert_exit(1, "`fermata job rerun j-1`")
            .assert_exit(1, "1 of 3 failed");
    }
    ok(&cluster, "job show j-3", "queued");
}

/// Starts a proxy that loses the first submission's response, and cancels the job before the client retries.
fn lossy_proxy(cluster: &Cluster, job: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let (address, node) = (cluster.node.address.clone(), cluster.node.url.clone());
    thread::spawn(move || {
        let mut has_lost = false;
        for client in listener.incoming().map_while(Result::ok) {
            // A leader watch would hold up this loop.
            let request = receive(&client).ok();
            let Some((head, body)) = request.filter(|it| it.0.starts_with("POST /v1/jobs")) else {
                continue;
            };
            let (head, body) = exchange(&address, &head, &body).expect("a response");
            if std::mem::replace(&mut has_lost, true) {
                _ = send(&client, &head, &body);
            } else {
                run_at(&node, &["job", "cancel", job]).assert_exit(0, "");
            }
        }
    });
    url
}

#[test]
fn own_retry_after_a_lost_response_is_no_repeat() {
    let cluster = cluster_with_event();
    for (flags, job) in [("--id a", "a"), ("--id b --count 1", "b-1")] {
        let line = format!("--output json job submit e {flags}");
        let outcome = run_at(&lossy_proxy(&cluster, job), &words(&line));
        let outcome = outcome.assert_exit(0, "cancelled");
        assert!(!outcome.stdout.contains("repeated"), "{outcome:?}");
    }
}

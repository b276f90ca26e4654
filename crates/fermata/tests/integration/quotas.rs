//! Costs, reports, backoff, tenants and takes, through the CLI and the Rust client.

use std::path::Path;
use std::time::Duration;

use fermata_api::jobs::JobState;
use fermata_api::quotas::Throttled;
use fermata_client::{Client, Finished};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Cluster, Process, capture, run, wait_for, wait_for_line, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");
/// A sliding window has no boundary that a test could cross.
const EVENT: &str = r#"{"id": "e", "limits": [{"type": "queue", "amount": 10},
    {"type": "rate", "key": "tokens", "count": 1000, "per_seconds": 3600, "style": "sliding",
     "mode": "wait"}]}"#;
const EXEC: &str = "exec --key k --rate 1000/h --style sliding";

fn read(cluster: &Cluster, line: &str) -> Value {
    cluster.json(&words(line))
}

fn cluster_with(definitions: &str) -> Cluster {
    let cluster = Cluster::start();
    let file = cluster.file("definitions.json", definitions);
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "created");
    cluster
}

/// `fermata exec` of a script, which runs in the cluster's directory with the binary as `$0`.
fn exec(cluster: &Cluster, flags: &str, script: &str) -> std::process::Command {
    let mut command = cluster.client();
    command.current_dir(cluster.directory.path());
    command.args(words(EXEC)).args(words(flags));
    command.args(["--", "sh", "-c", script, FERMATA]);
    command
}

fn window(cluster: &Cluster, id: &str) -> Value {
    let windows = read(cluster, "pool windows");
    let mut windows = windows["items"].as_array().into_iter().flatten();
    windows.find(|it| it["id"] == id).expect(id).clone()
}

fn only_job(cluster: &Cluster) -> Value {
    let jobs = read(cluster, "job list");
    assert_eq!(jobs["items"].as_array().map(Vec::len), Some(1), "{jobs}");
    jobs["items"][0].clone()
}

#[track_caller]
fn assert_tenant_and_cost(job: &Value) {
    assert_eq!(job["tenant"], "acme", "{job}");
    assert_eq!(job["cost"], json!({"rate:tokens": 800}), "{job}");
}

#[test]
fn invalid_flags_are_rejected_before_any_request() {
    for (line, message) in [
        ("job submit e --cost 5", "name the window"),
        ("job submit e --cost Tokens=5", "rate:KEY"),
        ("job submit e --cost rate:a=0", "from 1 to 1000000000000"),
        (
            "job submit e --cost rate:a=1 --cost rate:a=2",
            "already has a cost",
        ),
        ("job submit e --tenant=", "1 to 128 bytes"),
        ("exec --key k --max 1 --cost 5 -- true", "exactly one rate"),
        ("take k --rate 1000000000001/s", "1 to 1000000000000"),
        (
            "take k --rate 5/s --style fixed --burst 2",
            "--style token_bucket",
        ),
        ("backoff set rate:k --for 33d", "from 1 to 2764800"),
        ("report", "--throttled"),
        ("report --cost 5", "WINDOW=N"),
        ("report --throttled 5", "FERMATA_REPORT is required"),
    ] {
        run(&words(line)).assert_exit(2, message);
    }
}

#[test]
fn a_worker_command_reads_its_tenant_and_settles_its_cost() {
    let cluster = cluster_with(EVENT);
    let script = r#"echo "$FERMATA_TENANT $FERMATA_REPORT"; "$0" report --cost rate:tokens=300"#;
    let _worker = cluster.worker_with_argv("w", &[], &["sh", "-c", script, FERMATA]);
    let job = read(
        &cluster,
        "job submit e --id j --tenant acme --cost rate:tokens=800 --wait end",
    );
    assert_eq!(job["tenant"], "acme");
    assert_eq!(job["cost"], json!({"rate:tokens": 800}));
    assert_eq!(window(&cluster, "rate:tokens")["count"], 300);
    let output = job["description"].as_str().expect("output");
    let report = output.strip_prefix("acme ").expect(output);
    assert!(!Path::new(report).exists(), "{report}");
    cluster
        .run_line("job show j")
        .assert_exit(0, "800 in rate:tokens")
        .assert_exit(0, "acme");
    cluster.run_line("job list").assert_exit(0, "acme");
}

#[test]
fn cancelled_job_is_printed_with_its_tenant_and_cost() {
    let cluster = cluster_with(EVENT);
    let submit = "job submit e --id j --tenant acme --cost rate:tokens=800";
    cluster.run_line(submit).assert_exit(0, "queued");
    let job = read(&cluster, "job cancel j");
    assert_eq!(job["reason"], "cancelled");
    assert_tenant_and_cost(&job);
}

#[test]
fn rate_limited_job_is_printed_with_its_tenant_and_cost() {
    let cluster = cluster_with(&EVENT.replace("wait", "skip"));
    let submit = "job submit e --executor caller --tenant acme --cost rate:tokens=800 -o json";
    assert_tenant_and_cost(&cluster.run_line(submit).assert_exit(0, "starting").json());

    let single = cluster.run_line(submit).assert_exit(4, "rate_limited");
    let error: Value = serde_json::from_str(&single.stderr).expect("JSON");
    let batch = cluster.run_line(&format!("{submit} --count 1"));
    let result = batch.assert_exit(4, "rate_limited").json();
    for problem in [&error["error"]["problem"], &result["problem"]] {
        assert_eq!(problem["status"], 429, "{problem}");
        assert_tenant_and_cost(&problem["job"]);
    }
}

#[test]
fn submit_and_exec_set_the_same_submission_fields() {
    let flags = "--priority -7 --tenant acme --cost cap:k=5 --no-inherit-rates";
    let cluster = Cluster::start();
    capture(&mut exec(&cluster, flags, "true")).assert_exit(0, "");
    let of_exec = only_job(&cluster);
    let limits = r#"[{"type":"job","cap_key":"k","rate":1000,"window":3600,"style":"sliding"}]"#;
    let submit = format!("job submit --executor caller --limits {limits} {flags}");
    for job in [of_exec, read(&cluster, &submit)] {
        let job = cluster.json(&["job", "show", job["id"].as_str().expect("an id")]);
        assert_eq!(job["priority"], -7, "{job}");
        assert_eq!(job["tenant"], "acme");
        assert_eq!(job["cost"], json!({"cap:k": 5}));
        assert_eq!(job["inherit_rates"], false);
    }
}

#[test]
fn a_throttled_worker_command_runs_again_without_a_retry_limit() {
    let cluster = cluster_with(EVENT);
    let script = r#"[ "$FERMATA_ATTEMPT" = 2 ] || { "$0" report --throttled 0; exit 9; }"#;
    let _worker = cluster.worker_with_argv("w", &[], &["sh", "-c", script, FERMATA]);
    let job = read(&cluster, "job submit e --wait end --timeout 30");
    assert_eq!((&job["attempt"], &job["throttles"]), (&json!(2), &json!(1)));
    assert_eq!(job["code"], 0);
}

#[test]
fn invalid_report_does_not_lose_the_result() {
    let cluster = cluster_with(EVENT);
    let script = r#"case "$FERMATA_JOB" in
        text) echo nonsense ;;
        field) echo '{"costs": {}}' ;;
        large) head -c 100000 /dev/zero ;;
        id) echo '{"cost": {"": 1}}' ;;
        unused) echo '{"cost": {"rate:other": 1}}' ;;
        fifo) rm "$FERMATA_REPORT"; mkfifo "$FERMATA_REPORT" ;;
    esac > "$FERMATA_REPORT""#;
    let worker = cluster.worker("w", &[], script);
    for id in ["text", "field", "large", "id", "unused", "fifo", "empty"] {
        let submit = format!("job submit e --id {id} --wait end --timeout 30");
        cluster.run_line(&submit).assert_exit(0, "code 0");
    }
    assert_eq!(window(&cluster, "rate:tokens")["count"], 7);
    wait_for("four warnings", || {
        (worker.log().matches("ignoring an invalid report").count() == 4).then_some(())
    });
}

#[test]
fn exec_runs_a_throttled_command_again_and_keeps_its_lease_meanwhile() {
    let cluster = Cluster::start();
    // The backoff is longer than the lease.
    let script = r#"echo "run of $FERMATA_TENANT"
        if mkdir first 2>/dev/null; then "$0" report --throttled 4 && "$0" report --cost cap:k=0
        else "$0" report --cost cap:k=70; exit 3; fi"#;
    let flags = "--cost 500 --tenant acme --lease 3";
    let outcome = capture(&mut exec(&cluster, flags, script)).assert_exit(3, "queued again");
    assert_eq!(outcome.stdout, "run of acme\nrun of acme\n");
    assert_eq!(only_job(&cluster)["throttles"], 1);
    assert_eq!(window(&cluster, "cap:k")["count"], 70);
}

#[test]
fn exec_cancels_its_job_if_the_backoff_exceeds_its_wait() {
    for flags in ["--skip", "--wait 2"] {
        let cluster = Cluster::start();
        let script = r#"echo ran; "$0" report --throttled 2d"#;
        let outcome = capture(&mut exec(&cluster, flags, script)).assert_exit(75, "not permitted");
        assert_eq!(outcome.stdout, "ran\n");
        let job = only_job(&cluster);
        cluster.wait_for_state(job["id"].as_str().expect("an id"), "aborted");
        cluster.run_line("backoff list").assert_exit(0, "cap:k");
    }
}

#[test]
fn a_signal_keeps_a_throttled_command_from_running_again() {
    let cluster = Cluster::start();
    let script = r#""$0" report --throttled 1; echo ran >> runs; exec sleep 600"#;
    let mut process = Process::start(&mut exec(&cluster, "--cost 1", script), cluster.path("log"));
    wait_for_line(&cluster.path("runs"));
    process.signal(Signal::TERM);
    process.assert_exit(143);
    assert_eq!(wait_for_line(&cluster.path("runs")), "ran\n");
    assert_eq!(only_job(&cluster)["reason"], "cancelled");
}

#[test]
fn exec_completes_its_job_despite_a_rejected_report() {
    let cluster = Cluster::start();
    let script = r#""$0" report --cost rate:other=5 --cost cap:k=7"#;
    capture(&mut exec(&cluster, "--cost cap:k=2", script)).assert_exit(0, "rate:other");
    assert_eq!(only_job(&cluster)["code"], 0);
    assert_eq!(window(&cluster, "cap:k")["count"], 7);
}

#[test]
fn a_backoff_holds_tenants_until_it_is_cleared() {
    let cluster = cluster_with(EVENT);
    let _worker = cluster.worker("w", &[], "true");
    cluster
        .run_line("job submit e --wait end")
        .assert_exit(0, "code 0");
    let set = read(&cluster, "backoff set rate:tokens --for 1h");
    let until = set["until"].as_str().expect("an end");
    cluster
        .run_line("backoff set rate:tokens --for 1")
        .assert_exit(0, until);
    cluster.run_line("backoff list").assert_exit(0, until);
    cluster.run_line("pool windows").assert_exit(0, until);
    cluster
        .run_line("backoff set rate:typo --for 1")
        .assert_exit(0, "no job or event uses");

    cluster
        .run_line("job submit e --id a --count 2 --tenant a --cost rate:tokens=5")
        .assert_exit(0, "queued");
    cluster
        .run_line("job submit e --id b --tenant b")
        .assert_exit(0, "queued");
    cluster
        .run_line("job submit e --dry-run --tenant c")
        .assert_exit(0, "tenant c");
    cluster
        .run_line("job why a-1")
        .assert_exit(0, &format!("needs 5; backoff until {until}"));
    assert_eq!(read(&cluster, "job why b")["tenant"], "b");
    assert_eq!(read(&cluster, "pool show event:e")["tenants"], 2);
    let tenants = read(&cluster, "pool tenants event:e");
    assert_eq!(tenants["items"][0]["waiting"], 2);
    cluster
        .run_line("pool tenants event:e")
        .assert_exit(0, "a-1");

    cluster
        .run_line("backoff clear rate:tokens")
        .assert_exit(0, "no longer backs off");
    for id in ["a-1", "a-2", "b"] {
        cluster.wait_for_state(id, "complete");
    }
}

#[test]
fn why_names_the_job_that_reserved_a_rate() {
    let cluster = cluster_with(EVENT);
    let _worker = cluster.worker("w", &[], "true");
    cluster
        .run_line("job submit e --cost rate:tokens=500 --wait end")
        .assert_exit(0, "code 0");
    cluster
        .run_line("job submit e --id big --tenant a --cost rate:tokens=1000")
        .assert_exit(0, "queued");
    cluster
        .run_line("job submit e --id small --tenant b")
        .assert_exit(0, "queued");
    cluster
        .run_line("job why small")
        .assert_exit(0, "reserved by big");
    cluster
        .run_line("job submit e --cost rate:tokens=1001")
        .assert_exit(4, "cost");
}

#[test]
fn takes_are_granted_until_the_bucket_is_empty() {
    let cluster = Cluster::start();
    let take = "take k --rate 1000000000000/h --style sliding --cost 600000000000";
    cluster.run_line(take).assert_exit(0, "400000000000 left");
    cluster.run_line(take).assert_exit(4, "retry   in ");
    cluster
        .run_line(&format!("{take} --wait 1m"))
        .assert_exit(4, "rate_limited");
    for _ in 0..2 {
        let taken = read(&cluster, "take fast --rate 1/s --style sliding --wait 30");
        assert_eq!(taken["id"], "rate:fast");
    }
}

#[test]
fn inherit_rates_survives_files_edits_and_exports() {
    let cluster = cluster_with(
        r#"{"categories": [{"id": "c", "limits":
            [{"type": "rate", "key": "shared", "count": 1e12, "per_seconds": 60}]}],
        "events": [{"id": "own", "category": "c", "inherit_rates": false},
            {"id": "all", "category": "c", "inherit_rates": true}]}"#,
    );
    let has_rate = |more: &str| {
        let outcome = cluster.run_line(&format!("job submit --dry-run --executor caller {more}"));
        outcome
            .assert_exit(0, "would start")
            .stdout
            .contains("rate:shared")
    };
    assert!(has_rate("all") && !has_rate("own") && !has_rate("all --no-inherit-rates"));

    cluster
        .run_line("event disable own")
        .assert_exit(0, "disabled");
    let client = Client::connect([&cluster.node.url]).expect("a URL");
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(async {
            let mut event = client.get_event("own").await.expect("an event");
            event.enabled = true;
            client.save_event("own", &event).await.expect("written");
        });
    assert_eq!(read(&cluster, "event show own")["inherit_rates"], false);
    cluster
        .run_line("event show own")
        .assert_exit(0, "inherit_rates");

    let original = cluster.path("definitions.json").display().to_string();
    let export = cluster
        .run_line("export --format yaml")
        .assert_exit(0, "inherit_rates: false");
    for file in [original, cluster.file("export.yaml", &export.stdout)] {
        let outcome = cluster
            .run(&["apply", "-f", &file])
            .assert_exit(0, "event own unchanged");
        assert!(!outcome.stdout.contains("updated"), "{outcome:?}");
    }
    let file = cluster.file("own.json", r#"{"id": "own", "category": "c"}"#);
    let plan = cluster.run(&["apply", "-f", &file, "--dry-run"]);
    plan.assert_exit(0, "-inherit_rates: false");
    cluster
        .run(&["event", "apply", "-f", &file])
        .assert_exit(0, "applied");
    assert!(has_rate("own"));
}

#[test]
fn a_permit_is_requeued_by_a_throttle_and_then_settled() {
    let cluster = cluster_with(EVENT);
    let client = Client::connect([&cluster.node.url]).expect("a URL");
    let job_request = client.submit("e").cost("rate:tokens", 400);
    let request = job_request.permit().timeout(Duration::from_secs(30));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let outcome = runtime.block_on(async {
        let permit = request.acquire().await.expect("a permit");
        // The cluster rejects this window, but the throttle still counts.
        let throttle = Throttled::new(1).with_window("rate:typo");
        let outcome = permit.finish(0).throttled(throttle).send_or_requeue().await;
        let Ok(Finished::Requeued(requeued)) = outcome else {
            panic!("not requeued: {outcome:?}");
        };
        let permit = requeued.acquire().await.expect("another permit");
        let finish = permit.finish(0).cost("rate:tokens", 50);
        finish.send_or_requeue().await
    });
    let Ok(Finished::Ended(job)) = outcome else {
        panic!("not ended: {outcome:?}");
    };
    assert_eq!((job.state, job.attempt), (JobState::Complete, 2));
    assert_eq!(window(&cluster, "rate:tokens")["count"], 450);
}

//! Named quotas under `fermata exec` and `fermata worker`.

use serde_json::{Value, json};

use crate::harness::{Cluster, Outcome, capture, run, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");

/// A sliding window has no boundary that a test could cross.
fn cluster_with_quota() -> Cluster {
    let cluster = Cluster::start();
    cluster
        .run_line("quota set llm --max 2 --rate tokens=1000/1h")
        .assert_exit(0, "");
    cluster
}

/// `fermata exec` of a script, which runs in the cluster's directory with the binary as `$0`.
fn exec(cluster: &Cluster, flags: &str, script: &str) -> Outcome {
    let mut command = cluster.client();
    command.current_dir(cluster.directory.path());
    command.arg("exec").args(words(flags));
    capture(command.args(["--", "sh", "-c", script, FERMATA]))
}

fn tokens(cluster: &Cluster) -> Value {
    cluster.json(&["quota", "show", "llm"])["usage"]["rates"][0].clone()
}

#[test]
fn quota_excludes_the_flags_of_a_key() {
    for (flags, message) in [
        ("--key k", "--key"),
        ("--max 1", "--max"),
        ("--rate 1/s", "--rate"),
        ("--queue 5", "--queue"),
        ("--cost 5", "tokens=5"),
        ("--skip --queue-timeout 5", "--queue-timeout"),
    ] {
        run(&words(&format!("exec --quota llm {flags} -- true"))).assert_exit(2, message);
    }
}

#[test]
fn exec_is_charged_by_unit_and_settles() {
    let cluster = cluster_with_quota();
    let flags = "--quota llm --cost tokens=800 --tenant acme --priority 3";
    let script = r#"echo "$FERMATA_PERMIT"; "$0" report --cost tokens=300"#;
    let ran = exec(&cluster, flags, script).assert_exit(0, "");
    let job = cluster.json(&["job", "show", ran.stdout.trim()]);
    let shown = json!([job["quota"], job["cost"], job["tenant"], job["priority"]]);
    assert_eq!(shown, json!(["llm", {"tokens": 800}, "acme", 3]));
    assert_eq!(tokens(&cluster)["used"], 300);
}

#[test]
fn exec_without_a_permit_does_not_run() {
    let cluster = cluster_with_quota();
    exec(&cluster, "--quota llm --cost tokens=1000", "true").assert_exit(0, "");
    for (flags, code, message) in [
        ("--quota llm --skip", 75, ""),
        ("--quota llm --queue-timeout 1", 75, ""),
        // The quota governs its key, whatever numbers the command carries.
        ("--key llm --rate 9999/1s --skip", 75, ""),
        ("--quota lln", 125, "llm"),
    ] {
        exec(&cluster, flags, "touch ran").assert_exit(code, message);
        assert!(!cluster.path("ran").exists(), "{flags}");
    }
    assert_eq!(tokens(&cluster)["used"], 1000);
}

#[test]
fn fractional_throttle_keeps_the_cost_beside_it() {
    let cluster = cluster_with_quota();
    let script = r#"[ -e ran ] && exit 0; touch ran
        echo '{"cost": {"tokens": 0}, "throttled": {"retry_after_s": 0.35}}' > "$FERMATA_REPORT""#;
    exec(&cluster, "--quota llm --cost tokens=400", script).assert_exit(0, "throttled");
    assert_eq!(tokens(&cluster)["used"], 400);
}

#[test]
fn worker_reports_a_unit_cost_and_a_throttle_of_weeks() {
    let cluster = cluster_with_quota();
    let script = r#""$0" report --cost tokens=7 --throttled 20d"#;
    let _worker = cluster.worker_with_argv("w", &[], &["sh", "-c", script, FERMATA]);
    cluster
        .run_line("job submit --id j --quota llm --cost tokens=400")
        .assert_exit(0, "j");
    cluster.wait_for_state("j", "queued");
    assert_eq!(tokens(&cluster)["used"], 7);
    let backoffs = cluster.json(&["backoff", "list"]);
    let remaining_ms = backoffs["items"][0]["remaining_ms"].as_u64();
    assert!(remaining_ms > Some(19 * 86_400_000), "{backoffs}");
}

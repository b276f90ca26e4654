//! Replacing and promoting waiting jobs, and a command's say in its next attempt.

use crate::harness::{Cluster, ok, wait_for, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");

#[test]
fn joining_warns_of_other_params_and_replace_takes_the_latest() {
    let cluster = Cluster::start();
    ok(&cluster, "event set deploy", "");
    let submit = |flags: &str| {
        let line = format!("job submit deploy --dedup-key prod {flags}");
        ok(&cluster, &line, "")
    };
    submit("--id first --params 1");
    assert_eq!(submit("--params 1").stderr, "");
    let joined = submit("--params 2").assert_exit(0, "(deduplicated)");
    assert!(joined.stderr.contains("param"), "{joined:?}");

    submit("--id last --params 3 --replace").assert_exit(0, "last  queued");
    let first = cluster.wait_for_state("first", "aborted");
    assert_eq!(first["replaced_by"], "last");
    ok(&cluster, "job show first", "replaced by");
    ok(&cluster, "audit", "job replaced");
    cluster
        .run_line("job submit deploy --replace")
        .assert_exit(2, "--dedup-key");
}

#[test]
fn promoted_job_starts_first() {
    let cluster = Cluster::start();
    ok(&cluster, "event set e --max 1", "");
    ok(&cluster, "job submit e --id j --count 2", "");
    ok(&cluster, "job submit e --id urgent --delay 1h", "delayed");
    ok(&cluster, "job promote urgent", "next in queue");
    ok(&cluster, "job promote j-2 --priority 10", "next in queue");
    ok(&cluster, "audit", "job promoted");

    let order = cluster.path("order");
    let script = format!("echo $FERMATA_JOB >> {}", order.display());
    let _worker = cluster.worker("w", &[], &script);
    cluster.wait_for_state("j-1", "complete");
    let order = std::fs::read_to_string(order).expect("the jobs ran");
    assert_eq!(order, "j-2\nurgent\nj-1\n");
    cluster.run_line("job promote j-1").assert_exit(4, "final");
}

#[test]
fn no_retry_fails_the_job_at_once() {
    let cluster = Cluster::start();
    ok(&cluster, "event set e --retries 5 --retry-delay 0", "");
    let script = format!("[ $FERMATA_ATTEMPT = 1 ] || {FERMATA} report --no-retry; exit 3");
    let _worker = cluster.worker("w", &[], &script);
    ok(&cluster, "job submit e --id j", "");
    let job = cluster.wait_for_state("j", "complete");
    assert_eq!((&job["attempt"], &job["code"]), (&2.into(), &3.into()));

    // Otherwise the throttle would make `exec` wait and run the command again.
    let exec = words("exec --key k --max 1 --");
    let report = [FERMATA, "report", "--throttled", "600", "--no-retry"];
    cluster
        .run(&[&exec[..], &report].concat())
        .assert_exit(75, "will not run again");
}

#[test]
fn throttle_of_one_tenant_holds_no_other() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set vendor", "");
    let script =
        format!("[ $FERMATA_TENANT != acme ] || {FERMATA} report --throttled 600 --tenant-only");
    let _worker = cluster.worker("w", &[], &script);
    ok(
        &cluster,
        "job submit --quota vendor --tenant acme --id a",
        "",
    );
    wait_for("the throttle", || {
        (cluster.json(&words("job show a"))["throttles"] == 1).then_some(())
    });
    ok(&cluster, "backoff list", "tenant acme of quota vendor");
    let other = "job submit --quota vendor --tenant zeta --wait end --timeout 30";
    ok(&cluster, other, "code 0");
}

//! What lists and `job why` say about workers, tenants and units.

use crate::harness::{Cluster, ok};

#[test]
fn drained_worker_is_draining_and_then_has_left() {
    let cluster = Cluster::start();
    ok(&cluster, "event set sync", "");
    let mut worker = cluster.worker("w", &["--max-jobs", "4"], "sleep 600");
    ok(&cluster, "job submit sync --id first", "");
    cluster.wait_for_state("first", "active");
    ok(&cluster, "workers drain w", "draining");
    ok(&cluster, "job submit sync --id second", "queued");
    ok(&cluster, "job why second", "w is draining");
    ok(&cluster, "job cancel first", "");
    worker.assert_exit(0);
    ok(&cluster, "workers list", " left ");
}

#[test]
fn spent_tenant_is_listed_first() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set llm --tenant-rate tokens=100/month", "");
    ok(
        &cluster,
        "quota charge llm --tenant acme --cost tokens=1",
        "",
    );
    ok(
        &cluster,
        "quota charge llm --tenant zeta --cost tokens=100",
        "",
    );
    let text = ok(&cluster, "quota show llm", "").stdout;
    let mut rows = text.lines().skip_while(|line| !line.starts_with("TENANT"));
    let first = rows.nth(1).unwrap();
    assert!(
        first.starts_with("zeta") && first.ends_with("spent"),
        "{text}"
    );
}

#[test]
fn count_of_requests_says_what_it_counts() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set crm --rate 100/1h", "");
    ok(&cluster, "quota take crm", "");
    for line in ["quota show crm", "pool list"] {
        ok(&cluster, line, "1/100 requests").assert_exit(0, "1 per job, permit or take");
    }
}

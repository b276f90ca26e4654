//! The end of a generated job ID in place of the whole.

use crate::harness::{Cluster, ok, words};

const FIRST: &str = "01a2f607-2d2c-7115-8781-d39cff3d4149";
const SECOND: &str = "01a2f607-2d2c-7115-8781-0000ff3d4149";

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(&cluster, "event set sync", "");
    for id in [FIRST, SECOND, "order-12345678"] {
        ok(&cluster, &format!("job submit sync --id {id}"), "queued");
    }
    cluster
}

#[test]
fn unique_short_id_names_its_job() {
    let cluster = cluster();
    for command in ["show", "why", "promote"] {
        ok(&cluster, &format!("job {command} 1-d39cff3d4149"), FIRST);
    }
    let spare_first = "job cancel --event sync --except d39cff3d4149";
    ok(&cluster, spare_first, "2 jobs cancelled");
    ok(&cluster, "job cancel d39cff3d4149", FIRST);
    ok(&cluster, "job logs d39cff3d4149", "cancelled");
    cluster
        .run_line("job watch d39cff3d4149")
        .assert_exit(1, FIRST);
    let rerun = cluster.json(&words("job rerun d39cff3d4149"));
    assert_eq!(rerun["retry_of"], FIRST);
}

#[test]
fn ambiguous_short_id_changes_nothing() {
    let cluster = cluster();
    let outcome = cluster.run_line("job cancel order-12345678 ff3d4149");
    outcome
        .assert_exit(2, "is ambiguous")
        .assert_exit(2, SECOND);
    ok(&cluster, "job show order-12345678", "queued");
}

#[test]
fn chosen_id_has_no_short_form_and_wins_over_one() {
    let cluster = cluster();
    let outcome = cluster.run_line("job cancel 12345678");
    assert!(outcome.stderr.contains("not found"), "{}", outcome.stderr);
    ok(&cluster, "job submit sync --id d39cff3d4149", "queued");
    let job = cluster.json(&words("job show d39cff3d4149"));
    assert_eq!(job["id"], "d39cff3d4149");
}

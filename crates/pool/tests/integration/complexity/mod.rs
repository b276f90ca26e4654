//! Complexity tests, based on the pool's step counter.

mod backfill;
mod backlog;
mod edits;
mod estimates;
mod events;
mod eviction;
mod filters;
mod lane_workload;
mod lanes;
mod named_quotas;
mod tenants;
mod workflows;
mod workload;

/// Set in the child process.
const CHILD_VARIABLE: &str = "FERMATA_TEST_OWN_PROCESS";

/// Runs `body` as the test `name` of a child process. The step counter is global, so tests on
/// other threads would add to it.
fn in_own_process(name: &str, body: fn()) {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        return body();
    }
    let child = crate::test_process(name).env(CHILD_VARIABLE, "1").output();
    let child = child.expect("a child process");
    let stdout = String::from_utf8_lossy(&child.stdout);
    print!("{stdout}");
    eprint!("{}", String::from_utf8_lossy(&child.stderr));
    assert!(child.status.success(), "{name}: {}", child.status);
    assert!(stdout.contains("running 1 test"), "no test is named {name}");
}

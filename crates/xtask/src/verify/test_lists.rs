//! The tests that differ from the default of a quick, light test that needs only Rust.

use super::groups::Group;
use super::job::Load;

/// Tests that need more than Rust, by prefix of the test id.
/// Exactly these tests must be `#[ignore]`d, so that plain `cargo test` passes for any user.
const REQUIREMENTS: &[(Group, &[&str])] = &[
    (
        Group::Tools,
        &[
            // strace
            "crates/replica/integration store::fsync::writes_are_synced",
            // git
            "crates/xtask/fermata-xtask verify::changes::tests::diff_",
            // tzdata
            "crates/calendar/integration periods::periods_agree_with_jiff_in_every_zone",
            // faketime
            "tests/end_to_end clocks::",
            "tests/end_to_end chaos::clock_steps",
            "tests/end_to_end chaos::wrong_date",
            "tests/end_to_end recorded_clusters::",
            // openssl, curl
            "crates/fermata/integration certificates::running_node_",
            "crates/fermata/integration certificates::certificates_are",
            // nginx, curl
            "crates/server/integration reverse_proxy::",
            // script
            "crates/fermata/integration exec::terminal_",
            "crates/fermata/integration process_groups::terminal_",
        ],
    ),
    (
        Group::Root,
        &[
            // Network namespaces
            "tests/end_to_end peer_partitions::",
            "tests/end_to_end worker_partition::",
            "tests/end_to_end chaos::cut_",
            // Mounts
            "tests/end_to_end chaos::full_disk",
            "tests/end_to_end chaos::all_disks_full",
            "tests/end_to_end disk_space::backlog_",
            "tests/end_to_end store::read_only_directory",
            "tests/end_to_end store::full_disk",
            "tests/end_to_end store::f24_",
            // strace attached to a running process, which many distributions reserve for root
            "tests/end_to_end chaos::slow_disk",
            "tests/end_to_end chaos::slow_leader_disk",
            "tests/end_to_end chaos::hung_disk",
            "tests/end_to_end store::failed_sync",
            "tests/end_to_end store::submission_is_acknowledged_only_after",
        ],
    ),
];

/// The quick tier's sample of the tests that start processes or clusters.
const QUICK: &[&str] = &[
    "crates/fermata/integration help::",
    "crates/fermata/integration jobs::",
    "crates/replica/integration cluster::proposals::proposals_apply",
    "tests/end_to_end crashes::full_restart_preserves_state",
    "tests/end_to_end demo::demo_passes_its_audit",
    "tests/end_to_end submissions::concurrent_submissions_respect_the_limits",
];

/// Integration tests and modules that take several CPU seconds, by prefix of the test id. All unit tests run with these.
const SLOW: &[&str] = &[
    "crates/calendar/integration brute_force::",
    "crates/calendar/integration reference_values::built_in_zones",
    "crates/calendar/integration schedules::a_year_has",
    "crates/calendar/integration sources::zone_files_and_built_in_zones",
    "crates/fermata/integration ",
    "crates/pool/integration audit_log::oldest_records",
    "crates/pool/integration audit_log::values_are_dropped",
    "crates/pool/integration boundary_values::",
    "crates/pool/integration complexity::",
    "crates/pool/integration estimates::bounds::",
    "crates/pool/integration estimates::drains::",
    "crates/pool/integration events::child_laws::",
    "crates/pool/integration events::dedicated::length_of_",
    "crates/pool/integration events::laws::",
    "crates/pool/integration events::progress::replaced_key_",
    "crates/pool/integration events::task_limits::random_",
    "crates/pool/integration events::workflow_laws::",
    "crates/pool/integration fairness::",
    "crates/pool/integration families::laws::",
    "crates/pool/integration families::ledger::",
    "crates/pool/integration families::nesting::random_",
    "crates/pool/integration families::shares::",
    "crates/pool/integration families::sharing_and_vendor",
    "crates/pool/integration families::slowdowns::",
    "crates/pool/integration ledger::audit::",
    "crates/pool/integration ledger::batches::batch_equals",
    "crates/pool/integration ledger::limits::",
    "crates/pool/integration ledger::migration::upgrade_",
    "crates/pool/integration ledger::property::",
    "crates/pool/integration ledger::reservations::work_with",
    "crates/pool/integration many_tenants::rows::",
    "crates/pool/integration model::cases_match",
    "crates/pool/integration model::fixed_seed_",
    "crates/pool/integration model::random_",
    "crates/pool/integration quotas::borrowing::nested_permits_never",
    "crates/pool/integration quotas::costs::a_large_sliding_window",
    "crates/pool/integration quotas::counted_takes::counted_takes_equal",
    "crates/pool/integration quotas::rate_order::order_of_rates",
    "crates/pool/integration quotas::tenants::a_tenant_gets_one_turn",
    "crates/pool/integration rate_accuracy::",
    "crates/pool/integration replay::",
    "crates/pool/integration senders::audit_records_displace",
    "crates/pool/integration usage_history::days::daily_totals_are_bounded",
    "crates/pool/integration usage_history::tally::",
    "crates/pool/integration waiter_classes::",
    "crates/pool/integration worker_expiry::full_table",
    "crates/replica/integration cluster::",
    "crates/replica/integration store::conformance::",
    "crates/replica/integration store::corruption::",
    "crates/replica/integration store::crash_recovery::",
    "crates/server/integration auth::isolation::",
    "crates/server/integration auth::roles::every_route",
    "crates/server/integration bad_workers::malformed_polls",
    "crates/server/integration echoes::",
    "crates/server/integration forwarding::",
    "crates/server/integration quotas::named::",
    "crates/sim/integration scenarios::costs_",
    "crates/sim/integration scenarios::each_due_time",
    "crates/sim/integration scenarios::empty_nodes",
    "crates/sim/integration scenarios::every_command",
    "crates/sim/integration scenarios::f27_",
    "crates/sim/integration scenarios::failed_probes",
    "crates/sim/integration scenarios::half_dead",
    "crates/sim/integration scenarios::lost_",
    "crates/sim/integration scenarios::nodes_join",
    "crates/sim/integration scenarios::the_",
];

/// Loads by prefix of the test id. The first match wins, and unlisted tests are [`Load::Light`].
/// Under `cargo test`, an exclusive end-to-end test relies on `Slot::exclusive` instead.
const LOADS: &[(Load, &[&str])] = &[
    (
        Load::Exclusive,
        &[
            "crates/replica/integration cluster::proposals::former_leader_reports",
            "tests/end_to_end submissions::f36_",
            "tests/end_to_end logs::f39_",
        ],
    ),
    (
        Load::Busy,
        &[
            "crates/fermata/integration nodes::idle_connections",
            "crates/fermata/integration recovery::",
            "crates/replica/integration cluster::",
            "crates/replica/integration store::corruption::",
            "crates/replica/integration store::crash_recovery::",
            "crates/server/integration forwarding::",
            "tests/end_to_end chaos::",
            "tests/end_to_end crashes::killed_nodes",
            "tests/end_to_end demo::",
            "tests/end_to_end inspect::corrupt_snapshot",
            "tests/end_to_end membership::cluster_grows",
            "tests/end_to_end secrets::",
            "tests/end_to_end security_rollout::",
            "tests/end_to_end snapshots::",
            "tests/end_to_end store::random_kills",
            "tests/end_to_end soak::",
        ],
    ),
    (
        Load::Background,
        &[
            "crates/api/",
            "crates/audit/",
            "crates/calendar/",
            "crates/pool/",
            "crates/sim/",
            "crates/xtask/",
        ],
    ),
];

pub(super) fn group(id: &str) -> Group {
    let required = REQUIREMENTS.iter().find(|(_, list)| has_prefix(id, list));
    match required {
        Some((group, _)) => *group,
        None if has_prefix(id, QUICK) => Group::Tests,
        None if id.starts_with("tests/") => Group::EndToEnd,
        None if has_prefix(id, SLOW) || !id.contains("/integration ") => Group::SlowTests,
        None => Group::Tests,
    }
}

pub(super) fn load(id: &str) -> Load {
    let listed = LOADS.iter().find(|(_, list)| has_prefix(id, list));
    listed.map_or(Load::Light, |(load, _)| *load)
}

/// Fails on a stale prefix, so that renaming a test cannot silently change how it runs.
pub(super) fn check_prefixes(ids: &[&str]) -> Result<(), String> {
    let groups = REQUIREMENTS.iter().flat_map(|(_, prefixes)| *prefixes);
    let loads = LOADS.iter().flat_map(|(_, prefixes)| *prefixes);
    for prefix in groups.chain(loads).chain(QUICK).chain(SLOW) {
        if !ids.iter().any(|id| id.starts_with(prefix)) {
            return Err(format!("no test matches {prefix:?}; update {}", file!()));
        }
    }
    Ok(())
}

/// Fails unless a test is ignored exactly if [`REQUIREMENTS`] lists it.
pub(super) fn check_ignored(id: &str, is_ignored: bool) -> Result<(), String> {
    let mut lists = REQUIREMENTS.iter();
    match (
        is_ignored,
        lists.any(|(_, prefixes)| has_prefix(id, prefixes)),
    ) {
        (true, false) => Err(format!("{id} is ignored, but is not in REQUIREMENTS")),
        (false, true) => Err(format!("{id} is in REQUIREMENTS, but is not ignored")),
        _ => Ok(()),
    }
}

fn has_prefix(id: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| id.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::check_ignored;

    #[test]
    fn ignored_tests_must_match_requirements() {
        let (listed, unlisted) = ("tests/end_to_end clocks::new", "tests/end_to_end new");
        assert!(check_ignored(listed, true).is_ok());
        assert!(check_ignored(unlisted, false).is_ok());
        assert!(check_ignored(listed, false).is_err());
        assert!(check_ignored(unlisted, true).is_err());
    }
}

//! Single simulation runs.
//!
//! Any change in behaviour can move the seeds at which a planted fault shows. If `cargo xtask faults`
//! misses one, apply its patch, run the scenario with `--seeds 1..11` and use a seed that fails.

use std::process::Command;

fn assert_passes(scenario: &str, seed: u64) {
    // A range of seeds also checks that the workload exercised its features.
    assert_all_pass(scenario, &format!("{seed}..{}", seed + 1));
}

/// Returns the output.
fn assert_all_pass(scenario: &str, seeds: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_fermata-sim"))
        .args(["--scenario", scenario, "--seeds", seeds])
        .output()
        .expect("the simulation runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}");
    stdout.into_owned()
}

/// F27: a cut-off leader served old state.
///
/// Clients read jobs from deposed leaders that have not heard of their successors.
#[test]
fn f27_deposed_leader_serves_no_stale_read() {
    assert_passes("stale-leader", 2);
}

#[test]
fn lost_synced_write_survives_on_the_node_that_returns_last() {
    assert_passes("lost-write", 1);
}

/// In this seed, two nodes announce themselves before a new leader has committed its first entry.
#[test]
fn nodes_join_right_after_an_election() {
    assert_passes("formation", 38);
}

/// The last two seeds cross an upgrade.
#[test]
fn costs_settlements_backoffs_and_turns_survive_failovers() {
    let output = assert_all_pass("quotas", "1..4");
    // Only odd seeds have reruns.
    assert_eq!(output.matches(" reruns 0").count(), 1, "{output}");
}

/// A run fails if a variant of `Command` or `Attribute` is never accepted. To add one, extend a client
/// in `src/commands`.
#[test]
fn every_command_and_attribute_is_generated() {
    assert_passes("commands", 1);
}

#[test]
fn each_due_time_becomes_one_job_or_record() {
    let output = assert_all_pass("schedules", "1..2");
    assert!(output.contains(" runs 6 notifications 2"), "{output}");
    assert!(!output.contains(" workflows 0"), "{output}");
    assert!(output.contains(" children-rerun "), "{output}");
}

#[test]
fn half_dead_nodes_neither_stop_writes_nor_pass_as_healthy() {
    assert_passes("partial-failures", 1);
}

#[test]
fn empty_nodes_form_one_cluster_despite_faults() {
    assert_passes("formation", 1);
}

#[test]
fn the_standard_profile_stays_available_at_a_50_ms_round_trip() {
    assert_passes("standard", 3);
}

#[test]
fn the_wan_profile_stays_available_at_a_200_ms_round_trip() {
    assert_passes("wan", 1);
}

#[test]
fn failed_probes_of_old_addresses_do_not_depose_the_leader() {
    assert_passes("wan", 17);
}

#[test]
fn entries_overlap_on_a_slow_link_and_a_silent_leader_costs_one_timeout() {
    assert_passes("latency", 1);
}

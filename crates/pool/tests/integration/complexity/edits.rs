//! Checks by counting steps that no entry or read of an edit grows with the waiting tenants (S147).

use fermata_pool::steps;
use fermata_pool::time::Stamp;

use crate::families::backlog::{edits, largest_step, reset, waiting};

fn count(run: &mut dyn FnMut()) -> u64 {
    let before = steps::taken();
    run();
    steps::taken() - before
}

fn largest_steps(tenants: usize) -> Vec<(&'static str, u64)> {
    let mut cluster = waiting(tenants);
    let (state, now) = (&cluster.state, cluster.now);
    let calendar = |at| Stamp::utc(at).boundaries;
    let mut largest = vec![
        (
            "preview a reset",
            count(&mut || assert!(state.dry_run_reset(&reset(), now, &calendar).is_ok())),
        ),
        (
            "list the overrides",
            count(&mut || assert_eq!(state.quota_overrides("llm").count(), 0)),
        ),
    ];
    for (name, edit) in edits() {
        largest.push((name, largest_step(&mut cluster, &edit, count)));
    }
    let usage = cluster
        .state
        .quota_usage("llm", None, now)
        .expect("a quota");
    assert_eq!((usage.running, usage.queued), (10, tenants as u64 - 10));
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    largest
}

#[test]
fn edit_cost_is_independent_of_tenant_count() {
    let name = "complexity::edits::edit_cost_is_independent_of_tenant_count";
    super::in_own_process(name, || {
        let mut growing = Vec::new();
        for ((name, few), (_, many)) in largest_steps(1_000).into_iter().zip(largest_steps(8_000)) {
            println!("{name}: {few} steps, {many}");
            growing.extend((many > 2 * few).then_some(name));
        }
        assert_eq!(growing, [""; 0]);
    });
}

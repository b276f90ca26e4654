//! Checks by counting steps that a start stays cheap as the number of waiting lanes grows.

use super::lane_workload::{LAYOUTS, Lanes, Layout};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;
const STARTS: u32 = 400;

fn steps_per_start(layout: Layout, lanes: usize) -> f64 {
    let mut state = Lanes::new(FORMAT_LATEST, layout, lanes);
    let before = steps::taken();
    (0..STARTS).for_each(|_| state.cycle());
    let taken = steps::taken() - before;
    assert_eq!(state.state.check_invariants(), Ok(()));
    taken as f64 / f64::from(STARTS)
}

#[test]
fn start_cost_is_independent_of_lane_count() {
    let name = "complexity::lanes::start_cost_is_independent_of_lane_count";
    super::in_own_process(name, compare_steps);
}

fn compare_steps() {
    for (layout, name) in LAYOUTS.into_iter().chain([(Layout::Plain, "One lane")]) {
        let [few, many] = [100, 30_000].map(|lanes| steps_per_start(layout, lanes));
        println!("{name}: {few:.0} steps, {many:.0}, {:.2} times", many / few);
        assert!(few > 0.0 && many / few <= RATIO_MAX, "{name}");
    }
}

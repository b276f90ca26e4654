//! Fuzz targets for the parsers of requests, peer frames and snapshots.
//!
//! No input may cause a panic, and accepted input must survive a round trip.

#![expect(
    clippy::expect_used,
    reason = "a panic is how a target reports a finding"
)]

mod fixtures;
mod frames;
mod json;
mod snapshots;

/// A parser under test.
pub struct Target {
    /// The name that `scripts/fuzz` takes.
    pub name: &'static str,
    /// Checks one input, and returns whether the parser accepted it.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub static TARGETS: [Target; 3] = [
    Target {
        name: "json",
        run: json::run,
        seeds: json::seeds,
    },
    Target {
        name: "frames",
        run: frames::run,
        seeds: frames::seeds,
    },
    Target {
        name: "snapshots",
        run: snapshots::run,
        seeds: snapshots::seeds,
    },
];

#[cfg(test)]
mod tests {
    use super::TARGETS;

    #[test]
    fn seeds_are_accepted_and_truncated_seeds_are_rejected() {
        for target in &TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{}", target.name);
            for (index, seed) in seeds.iter().enumerate() {
                assert!((target.run)(seed), "{} {index}", target.name);
                assert!(
                    !(target.run)(&seed[..seed.len() - 1]),
                    "{} {index}",
                    target.name
                );
            }
        }
    }
}

//! Counts how often runs exercised each feature of quotas, so that an idle workload cannot pass.

use fermata_audit::quota::Counts;
use std::fmt;

const PREFIX: &str = "  quotas:";

/// Each counter's name, and its least average per run.
///
/// Keep each below a quarter of the measured mean, so that a change of timing or of seeds cannot fail a run.
const COUNTERS: [(&str, u64); 18] = [
    ("starts", 20),
    ("refunds", 1),
    ("takes", 3),
    ("surpluses", 3),
    ("overruns", 3),
    ("backoffs", 2),
    ("throttles", 1),
    ("turns", 3),
    ("edits", 2),
    ("permits", 2),
    ("waits", 1),
    ("denials", 2),
    ("rounds", 2),
    ("two-gates", 2),
    ("passes", 4),
    ("yields", 5),
    ("tallies", 5),
    // Only some seeds of one scenario have them, and a test checks one of those.
    ("reruns", 0),
];

/// The counters of the simulator's own invariants, by their position in [`COUNTERS`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Counter {
    /// Rounds for which a head that ranked first waited.
    Rounds = 12,
    /// Heads that ranked first, and waited both for a slot and for a rate.
    TwoGates,
    /// Grants from a rate for which another head waited.
    Passes,
    /// Heads that waited with open gates, because they would have delayed another.
    Yields,
    /// Samples of the usage history that were compared with a tally.
    Tallies,
    /// Jobs that were rerun.
    Reruns,
}

/// The counters of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage([u64; COUNTERS.len()]);

impl Coverage {
    pub(crate) fn add(&mut self, counts: &Counts) {
        let counts = [
            counts.starts,
            counts.refunds,
            counts.takes,
            counts.surpluses,
            counts.overruns,
            counts.backoffs,
            counts.throttles,
            counts.turns,
            counts.edits,
            counts.permits,
            counts.waits,
            counts.denials,
        ];
        for (total, count) in self.0.iter_mut().zip(counts) {
            *total += count;
        }
    }

    pub(crate) fn count(&mut self, counter: Counter) {
        self.0[counter as usize] += 1;
    }

    /// Adds the counters that a run printed.
    pub(crate) fn add_output(&mut self, output: &str) {
        for line in output.lines().filter_map(|line| line.strip_prefix(PREFIX)) {
            let counts = line.split(' ').filter_map(|word| word.parse::<u64>().ok());
            for (total, count) in self.0.iter_mut().zip(counts) {
                *total += count;
            }
        }
    }

    /// Describes each counter that is too low for this many runs.
    pub(crate) fn shortfalls(self, runs: u64) -> impl Iterator<Item = String> {
        let counters = COUNTERS.into_iter().zip(self.0);
        counters.filter_map(move |((name, average), count)| {
            let least = average * runs;
            (count < least).then(|| format!("too few {name}: {count}, expected at least {least}"))
        })
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(PREFIX)?;
        let mut counters = COUNTERS.iter().zip(self.0);
        counters.try_for_each(|((name, _), count)| write!(formatter, " {name} {count}"))
    }
}

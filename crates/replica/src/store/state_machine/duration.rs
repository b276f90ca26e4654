//! Tells which entries are so quick to apply that heartbeats can wait for them.

use std::time::Duration;

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry};

/// Under half of the shortest heartbeat interval, and a tenth of the shortest election timeout.
const QUICK_TIME_MAX: Duration = Duration::from_millis(4);
/// What an item is expected to take at least, since a costly kind may follow a cheap one.
const ITEM_TIME_MIN: Duration = Duration::from_micros(8);
/// Each entry lowers the weight of the earlier ones by one part in this many.
const DECAY_PARTS: u32 = 8;

/// How long recent routine entries took, which depends on the machine and on the limits in use.
#[derive(Debug, Default)]
pub(super) struct ApplyTimes {
    time: Duration,
    items: f64,
}

impl ApplyTimes {
    pub(super) fn is_quick(&self, items: u32) -> bool {
        let measured = self.time.div_f64(self.items.max(1.0));
        measured.max(ITEM_TIME_MIN) * items <= QUICK_TIME_MAX
    }

    pub(super) fn record(&mut self, items: u32, time: Duration) {
        self.time += time;
        self.time -= self.time / DECAY_PARTS;
        self.items += f64::from(items);
        self.items -= self.items / f64::from(DECAY_PARTS);
    }
}

/// The items of an entry, if its time follows from their number. An edit, a takeover or a deadline
/// can concern thousands of jobs, however small its entry is.
pub(super) fn routine_items(state: &ClusterState, entry: &Entry) -> Option<u32> {
    let is_due = state.next_deadline().is_some_and(|at| at <= entry.stamp.at);
    let items: usize = entry.commands.iter().map(Command::items).sum();
    let is_routine = items > 0 && entry.commands.iter().all(is_routine);
    let items = u32::try_from(items).ok()?;
    (is_routine && !is_due && !state.has_maintenance()).then_some(items)
}

fn is_routine(command: &Command) -> bool {
    match command {
        Command::With { command, .. } => is_routine(command),
        Command::Submit(_)
        | Command::SubmitWith { .. }
        | Command::SubmitWithOptions { .. }
        | Command::Step(_)
        | Command::Started { .. }
        | Command::Completed { .. }
        | Command::CompletedWithReport { .. }
        | Command::Take(_)
        | Command::UseQuota(_)
        | Command::TakeBatch(_)
        | Command::PermitBatch(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_size_follows_the_measured_time() {
        let largest = |times: &ApplyTimes| (1..=1000).filter(|&it| times.is_quick(it)).count();
        let mut times = ApplyTimes::default();
        assert_eq!(largest(&times), 500);
        times.record(100, Duration::from_micros(7_800));
        assert_eq!(largest(&times), 51);
        (0..50).for_each(|_| times.record(1000, Duration::from_micros(100)));
        assert_eq!(largest(&times), 500);
        times.record(500, Duration::from_millis(200));
        assert!(largest(&times) < 200, "one slow entry counts at once");
    }
}

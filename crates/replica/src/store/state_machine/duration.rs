//! Tells which entries are so quick to apply that heartbeats can wait for them.

use fermata_pool::Pool;
use fermata_pool::command::{Command, Entry};

/// This many launches or takes are applied in about half a millisecond.
pub(super) const QUICK_ITEMS_MAX: usize = 100;

/// An edit, a takeover or a deadline can concern thousands of jobs, however small its entry is.
pub(super) fn is_quick(pool: &Pool, entry: &Entry) -> bool {
    let is_due = pool.next_deadline().is_some_and(|at| at <= entry.stamp.at);
    let items: usize = entry.commands.iter().map(Command::items).sum();
    (1..=QUICK_ITEMS_MAX).contains(&items)
        && entry.commands.iter().all(is_routine)
        && !is_due
        && !pool.has_maintenance()
}

fn is_routine(command: &Command) -> bool {
    match command {
        Command::With { command, .. } => is_routine(command),
        Command::Launch(_)
        | Command::LaunchWith { .. }
        | Command::LaunchWithOptions { .. }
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

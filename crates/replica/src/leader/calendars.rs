//! Replaces stored calendars that are running out, or that differ from the leader's zone rules
//! (S83).

use std::time::Duration;

use fermata_pool::command::Command;
use fermata_pool::named_quota::ZoneCalendar;
use fermata_pool::time::Instant;

use crate::core::Core;

const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A calendar with fewer upcoming boundaries is replaced. A cluster can be down for this many days
/// before one runs out.
const UPCOMING_MIN: usize = 64;

/// Runs from a takeover until it is dropped.
pub(super) async fn keep_fresh(core: &Core) {
    loop {
        let format = core.state.summary().format;
        let is_done = propose(core, replacements(core).await).await;
        // A newer format may need further calendars.
        for _ in 0..CHECK_INTERVAL.as_secs() / RETRY_INTERVAL.as_secs() {
            tokio::time::sleep(RETRY_INTERVAL).await;
            if !is_done || core.state.summary().format != format {
                break;
            }
        }
    }
}

/// Calendars exist only on formats that have the command.
async fn replacements(core: &Core) -> Vec<Command> {
    let stored: Vec<ZoneCalendar> = core.state.read(|state| {
        let missing = state
            .missing_calendars()
            .into_iter()
            .map(|(zone, period)| ZoneCalendar::new(&zone, period, Vec::new()));
        state.calendars().cloned().chain(missing).collect()
    });
    let mut commands = Vec::new();
    for stored in stored {
        let (period, now) = ((&*stored.time_zone, stored.period), core.now());
        match core.zones.calendar(period, now) {
            Ok(own) if is_outdated(&stored, &own, now) => commands.push(Command::SetCalendar(own)),
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot extend the calendar of a quota"),
        }
        // Opening a zone takes milliseconds, and the driver shares this task.
        tokio::task::yield_now().await;
    }
    commands
}

fn is_outdated(stored: &ZoneCalendar, own: &ZoneCalendar, now: Instant) -> bool {
    // Releases before the ledger supplied no past boundaries.
    let lacks_past = stored.boundaries.first() > own.boundaries.first();
    let (stored, own) = (stored.after(now), own.after(now));
    lacks_past
        || stored.len() < UPCOMING_MIN
        || stored.iter().zip(own).any(|(stored, own)| stored != own)
}

/// Returns whether all commands were applied.
async fn propose(core: &Core, commands: Vec<Command>) -> bool {
    let Ok(parts) = core.queue.enqueue(commands) else {
        return false;
    };
    for part in parts {
        if !matches!(part.await, Ok(Ok(_))) {
            return false;
        }
    }
    true
}

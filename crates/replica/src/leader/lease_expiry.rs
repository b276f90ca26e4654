//! Keeps the lease table in step with the log, and proposes lease expiries.

use crate::core::Core;
use crate::core::leases::{Due, ExpiryResult, Leases, WorkerLease};
use crate::core::proposal_queue::{Proposed, Reply};
use crate::platform::time::from_us;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Holder};
use fermata_pool::job::Lease;
use fermata_pool::outcome::{JobOutcome, Move, Outcome};
use fermata_pool::time::Instant;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Delay before retrying an expiry that did not commit.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An outage this long may have lost renewals.
const OUTAGE_US_MIN: i64 = 5_000_000;
/// Time to renew after an outage. With default leases, renewals come every ten seconds.
const GRACE_PERIOD_US: i64 = 15_000_000;

/// Suspends lease expiry after this node was paused or lost its quorum, since holders could not
/// renew meanwhile.
#[derive(Debug)]
struct OutageGrace {
    available_us: i64,
    grace_until_us: i64,
}

impl OutageGrace {
    fn new(now_us: i64) -> Self {
        Self {
            available_us: now_us,
            grace_until_us: now_us,
        }
    }

    /// Whether leases may expire now. Call at least once per [`CHECK_INTERVAL`].
    fn may_expire(&mut self, now_us: i64, is_available: bool) -> bool {
        if now_us.saturating_sub(self.available_us) >= OUTAGE_US_MIN {
            self.grace_until_us = now_us.saturating_add(GRACE_PERIOD_US);
        }
        if is_available {
            self.available_us = now_us;
        }
        is_available && now_us >= self.grace_until_us
    }
}

/// Loads the leases from the state, right after the takeover at `at` was applied.
pub(super) fn load_leases(core: &Core, at: Instant) {
    let now_us = core.time.monotonic_us();
    let mut leases = Leases::default();
    core.state.read(|state| {
        leases.set_timeouts(WorkerLease::of(state).timeouts());
        for worker in state.workers("") {
            leases.load_worker(worker, at, now_us);
        }
        for lease in state.leases() {
            leases.load_caller(&lease, at, now_us);
        }
    });
    *core.leases() = Some(leases);
}

/// Updates caller leases after an entry: a submission is the first renewal, a retried job keeps its
/// lease, and a finished job loses it.
///
/// Outcomes do not distinguish submissions from other changes, so the state tells whether the caller
/// was seen in this term. If not, its next renewal must be committed, or the next takeover
/// would not extend the lease. The state may already be a few entries ahead; their own updates follow.
pub(super) fn update_caller_leases(core: &Core, outcomes: &[Outcome], moves: &[Move]) {
    let now_us = core.time.monotonic_us();
    let changed = outcomes.iter().filter_map(|outcome| match outcome {
        Outcome::Job(job) if !job.repeated && !job.status.is_final() => Some(job),
        _ => None,
    });
    let mut changed = changed.peekable();
    let mut held: Vec<(&JobOutcome, Lease, bool)> = Vec::new();
    if core.state.summary().has_caller_leases && changed.peek().is_some() {
        core.state.read(|state| {
            held.extend(changed.filter_map(|job| {
                let lease = lease(state, &job.job)?;
                Some((job, lease, lease.seen_under == state.takeovers()))
            }));
        });
    }
    if let Some(leases) = core.leases().as_mut() {
        // Remove first, because an id may be reused.
        for moved in moves.iter().filter(|moved| moved.status.is_final()) {
            leases.remove_caller(&moved.job);
        }
        for (job, lease, seen) in &held {
            leases.ensure_caller(&job.job, lease.lease_s, now_us, *seen);
        }
    }
    if !held.is_empty() {
        core.leases_changed.notify_one();
    }
}

/// The renewals in an in-flight entry: first renewals in a term, and start confirmations.
///
/// The driver records them on apply, because the requester may be gone by then. A lease that is in
/// the state but not in the leader's table would never expire.
pub(super) struct Renewals {
    /// Each renewal with the position of its outcome.
    commands: Vec<(usize, Command)>,
    /// No earlier than the real arrival, so leases expire late rather than early.
    arrived_us: i64,
}

impl Renewals {
    /// Collects the renewals among an entry's commands.
    pub(super) fn among(commands: &[Command], now_us: i64) -> Renewals {
        let renews = |command: &Command| {
            matches!(
                command,
                Command::WorkerSeen(_)
                    | Command::CallerSeen { .. }
                    | Command::Started { from: None, .. }
            )
        };
        let commands = commands.iter().scan(0, |next, command| {
            let position = *next;
            *next += command.items();
            Some((position, command))
        });
        let renewals = commands.filter(|(_, command)| renews(command));
        Renewals {
            commands: renewals
                .map(|(position, command)| (position, command.clone()))
                .collect(),
            arrived_us: now_us,
        }
    }

    /// Records the accepted renewals.
    pub(super) fn record(self, core: &Core, outcomes: &[Outcome]) {
        if self.commands.is_empty() {
            return;
        }
        let timeouts = core.state.read(WorkerLease::of).timeouts();
        if let Some(leases) = core.leases().as_mut() {
            leases.set_timeouts(timeouts);
            for (position, command) in self.commands {
                if matches!(outcomes.get(position), None | Some(Outcome::Refused(_))) {
                    continue;
                }
                match command {
                    Command::WorkerSeen(holder) => {
                        leases.worker_renewal_committed(&holder, self.arrived_us);
                    }
                    Command::CallerSeen { job } | Command::Started { job, .. } => {
                        if let Some(lease) = core.state.read(|state| lease(state, &job)) {
                            leases.put_caller(&job, lease.lease_s, self.arrived_us, true);
                        }
                    }
                    _ => {}
                }
            }
        }
        core.leases_changed.notify_one();
    }
}

fn lease(state: &ClusterState, job: &str) -> Option<Lease> {
    state.job(job)?.job.lease.as_deref().copied()
}

/// Expires leases as they fall due.
pub(super) async fn expire_leases(core: &Arc<Core>) {
    let mut grace = OutageGrace::new(core.time.monotonic_us());
    loop {
        let now_us = core.time.monotonic_us();
        let is_available = core.is_serving();
        let may_expire = grace.may_expire(now_us, is_available);
        let (proposed, next_us) = match core.leases().as_mut().filter(|_| may_expire) {
            Some(leases) => {
                // Enqueue under the lock, so that a later renewal commits after the expiry.
                let due = leases.due(now_us);
                (enqueue_expiries(core, leases, due), leases.next_due_us())
            }
            None => (None, None),
        };
        if let Some((due, answers)) = proposed {
            finish(core, &due, answers).await;
            continue;
        }
        let wait = next_us.map_or(CHECK_INTERVAL, |us| from_us(us - now_us));
        tokio::select! {
            () = sleep(wait.min(CHECK_INTERVAL)) => {}
            () = core.leases_changed.notified() => {}
        }
    }
}

type Replies = Vec<Reply>;

/// Returns `None` if there is nothing to expire.
fn enqueue_expiries(
    core: &Core,
    leases: &mut Leases,
    due: Vec<Due>,
) -> Option<(Vec<Due>, Option<Replies>)> {
    let mut to_end = Vec::new();
    core.state.read(|state| {
        for due in due {
            match ended_already(state, &due) {
                Some(end) => leases.ended(&due, end),
                None => to_end.push(due),
            }
        }
    });
    if to_end.is_empty() {
        return None;
    }
    let commands = to_end.iter().map(to_command).collect();
    Some((to_end, core.queue.enqueue(commands).ok()))
}

/// The result of an expiry that would change nothing. Skipping those keeps an idle cluster from
/// writing.
fn ended_already(state: &ClusterState, due: &Due) -> Option<ExpiryResult> {
    let worker = |holder: &Holder| {
        let row = state.worker(&holder.worker);
        row.filter(|row| row.incarnation.as_ref() == Some(&holder.incarnation))
    };
    let has_starting_jobs = |holder: &Holder| {
        let mut held = state.held_by(&holder.worker);
        held.any(|view| matches!(view.job.state, fermata_pool::job::State::Starting(_)))
    };
    match due {
        Due::Offline(holder) => match worker(holder) {
            Some(row) if row.online => None,
            // A start timeout takes a worker offline without requeueing its other unconfirmed jobs
            // (S55), so the expiry still has work to do.
            Some(_) if has_starting_jobs(holder) => None,
            Some(_) => Some(ExpiryResult::Committed),
            None => Some(ExpiryResult::Refused),
        },
        Due::Lost(holder) => match worker(holder) {
            Some(row) if row.jobs > 0 => None,
            _ => Some(ExpiryResult::Refused),
        },
        Due::Expired(job) => match state.job_status(job) {
            Some(status) if !status.is_final() && lease(state, job).is_some() => None,
            _ => Some(ExpiryResult::Refused),
        },
    }
}

fn to_command(due: &Due) -> Command {
    match due {
        Due::Offline(holder) => Command::WorkerOffline(holder.clone()),
        Due::Lost(holder) => Command::WorkerLost(holder.clone()),
        Due::Expired(job) => Command::LeaseExpired { job: job.clone() },
    }
}

/// Awaits the proposed expiries and records their results.
async fn finish(core: &Core, due: &[Due], answers: Option<Replies>) {
    let mut outcomes = Vec::new();
    for answer in answers.unwrap_or_default() {
        match answer.await {
            Ok(Ok(Proposed { outcomes: own, .. })) => outcomes.extend(own.into_iter().map(Some)),
            _ => break,
        }
    }
    let failed = outcomes.len() < due.len();
    outcomes.resize(due.len(), None);
    if let Some(leases) = core.leases().as_mut() {
        for (due, outcome) in due.iter().zip(outcomes) {
            let end = match outcome {
                Some(Outcome::Refused(_)) => ExpiryResult::Refused,
                Some(_) => ExpiryResult::Committed,
                None => ExpiryResult::Failed,
            };
            leases.ended(due, end);
        }
    }
    if failed {
        sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks every second unless stopped; returns the last second with expiry suspended.
    fn last_suspended_s(stopped: &[[i64; 2]], unavailable: &[[i64; 2]]) -> Option<i64> {
        let mut grace = OutageGrace::new(0);
        let is_in = |ranges: &[[i64; 2]], at_s: i64| {
            let mut ranges = ranges.iter();
            ranges.any(|[from_s, until_s]| (*from_s..*until_s).contains(&at_s))
        };
        let checks = (0..200).filter(|at_s| !is_in(stopped, *at_s));
        let suspended =
            checks.filter(|at_s| !grace.may_expire(at_s * 1_000_000, !is_in(unavailable, *at_s)));
        suspended.last()
    }

    #[test]
    fn outage_suspends_expiry_for_grace_period() {
        assert_eq!(last_suspended_s(&[], &[]), None);
        assert_eq!(last_suspended_s(&[[1, 40]], &[]), Some(54));
        assert_eq!(
            last_suspended_s(&[[1, 40], [42, 80]], &[]),
            Some(94),
            "twice"
        );
        assert_eq!(
            last_suspended_s(&[], &[[1, 10]]),
            Some(24),
            "without a majority"
        );
        assert_eq!(last_suspended_s(&[], &[[1, 4]]), Some(3), "for a moment");
    }
}

//! The [`Replica`] methods that renew worker and caller leases (S41, S42, S46).

use super::replica::Replica;
use crate::core::RaftInstant;
use crate::core::leases::{Renewal, WorkerLease};
use crate::format::raft::TypeConfig;
use crate::model::request_error::{HeardError, ProposeError};
use crate::platform::time::from_us;
use fermata_pool::ClusterState;
use fermata_pool::command::{COMMANDS_PER_ENTRY_MAX, Command, Holder};
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::time::Instant;
use openraft::type_config::TypeConfigExt;
use std::time::Duration;

/// A renewal's arrival time, and the worker's lease state at that time.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// On the lease clock.
    at_us: i64,
    /// On openraft's clock.
    at: RaftInstant,
    /// The lease being renewed.
    pub lease: WorkerLease,
    /// The settings revision that defines `lease`.
    settings_revision: u64,
    /// The longest lease that the worker may rely on. Exceeds `lease` until the worker acknowledges
    /// shortened settings ([`Replica::worker_told`]).
    pub longest: Duration,
    /// Whether this incarnation is online with a renewal committed in this term, so that at
    /// most a quorum confirmation is needed.
    pub is_known: bool,
}

struct RecordedRenewal {
    lease: WorkerLease,
    /// The settings revision that defines `lease`.
    settings_revision: u64,
    /// How long the worker's jobs are kept after this renewal.
    kept_us: i64,
    /// `None` unless this node is leader.
    renewal: Option<Renewal>,
}

impl Replica {
    /// Records the arrival of a worker's renewal and postpones its expiry. The worker may rely on
    /// the renewal once [`Replica::worker_heard_at`] returns.
    #[must_use]
    pub fn worker_came(&self, holder: &Holder) -> Arrival {
        let (at_us, at) = (self.inner.core.time.monotonic_us(), TypeConfig::now());
        let recorded = self.record_renewal(holder, at_us);
        Arrival {
            at_us,
            at,
            lease: recorded.lease,
            settings_revision: recorded.settings_revision,
            longest: recorded.lease.whole().max(from_us(recorded.kept_us)),
            is_known: recorded.renewal == Some(Renewal::InMemory),
        }
    }

    /// Records that a worker acknowledged [`Arrival::lease`]. Its jobs are kept no longer than that
    /// from now on, also after a failover.
    ///
    /// # Errors
    /// See [`HeardError`]. The longer lease then remains.
    pub async fn worker_told(&self, holder: Holder, arrival: Arrival) -> Result<(), HeardError> {
        let core = &self.inner.core;
        let settings_revision = arrival.settings_revision;
        let told = Command::WorkerTold {
            holder: holder.clone(),
            settings_revision,
        };
        ensure_accepted(self.propose(told).await?)?;
        if let Some(leases) = core.leases().as_mut()
            // Checked under the lease lock, so renewals with newer settings are ordered after this.
            && self.read(|state| state.stored_settings().revision) == settings_revision
        {
            leases.shorten_worker_lease(&holder, arrival.lease.timeouts());
        }
        core.leases_changed.notify_one();
        Ok(())
    }

    /// Completes a worker's renewal (S41, S42). A quorum must have confirmed the leader since the
    /// arrival, and a new incarnation or first renewal in this term must be committed. Usually
    /// both already hold, and no round trip is needed.
    ///
    /// # Errors
    /// See [`HeardError`]. The lease was not renewed.
    pub async fn worker_heard_at(
        &self,
        holder: Holder,
        arrival: Arrival,
    ) -> Result<WorkerLease, HeardError> {
        self.ensure_leader()?;
        if !self.inner.core.is_confirmed_since(arrival.at) {
            self.confirm().await?;
        }
        self.worker_confirmed(holder, arrival).await
    }

    /// Records and completes a renewal in one call.
    ///
    /// # Errors
    /// As [`Replica::worker_heard_at`].
    pub async fn worker_heard(&self, holder: Holder) -> Result<WorkerLease, HeardError> {
        let arrival = self.worker_came(&holder);
        self.worker_heard_at(holder, arrival).await
    }

    /// Renews a worker's lease and applies its commands, returning their outcomes in order. For a
    /// known worker the commit also confirms leadership, which saves a round trip. Without commands
    /// this is [`Replica::worker_heard`].
    ///
    /// # Errors
    /// See [`HeardError`]. The lease was not renewed, but some commands may have been applied.
    pub async fn worker_reported(
        &self,
        holder: Holder,
        commands: Vec<Command>,
    ) -> Result<(WorkerLease, Vec<Outcome>), HeardError> {
        if commands.is_empty() {
            return Ok((self.worker_heard(holder).await?, Vec::new()));
        }
        let arrival = self.worker_came(&holder);
        // An unknown worker's renewal must commit before its commands.
        if !arrival.is_known {
            self.worker_heard_at(holder.clone(), arrival).await?;
        }
        // One entry at a time, because a poll may exceed the proposal queue's capacity.
        let mut outcomes = Vec::with_capacity(commands.len());
        let mut commands = commands.into_iter().peekable();
        while commands.peek().is_some() {
            let some = commands.by_ref().take(COMMANDS_PER_ENTRY_MAX).collect();
            outcomes.extend(self.propose_all(some).await?.outcomes);
        }
        let lease = self.worker_confirmed(holder, arrival).await?;
        Ok((lease, outcomes))
    }

    /// Requires that a quorum has confirmed the leader since the arrival.
    async fn worker_confirmed(
        &self,
        holder: Holder,
        arrival: Arrival,
    ) -> Result<WorkerLease, HeardError> {
        let RecordedRenewal { lease, renewal, .. } = self.record_renewal(&holder, arrival.at_us);
        match renewal {
            Some(Renewal::InMemory) => Ok(lease.or_shorter(arrival.lease)),
            // A request sent before the worker left must not revive it.
            Some(Renewal::Commit) if arrival.is_known => Err(HeardError::Gone),
            Some(Renewal::Commit) => {
                ensure_accepted(self.propose(Command::WorkerSeen(holder)).await?)?;
                Ok(lease)
            }
            None => Err(self.not_leader().into()),
        }
    }

    fn record_renewal(&self, holder: &Holder, at_us: i64) -> RecordedRenewal {
        let (mut recorded, is_online) = self.read(|state| {
            let recorded = RecordedRenewal {
                lease: WorkerLease::of(state),
                settings_revision: state.stored_settings().revision,
                kept_us: 0,
                renewal: None,
            };
            (recorded, is_online(state, holder))
        });
        if let Some(leases) = self.inner.core.leases().as_mut() {
            // Honor the lease that the worker is given, even if the settings change later.
            leases.set_timeouts(recorded.lease.timeouts());
            recorded.renewal = Some(leases.renew_worker(holder, at_us, is_online));
            recorded.kept_us = leases.worker_kept_us(&holder.worker).unwrap_or(0);
        }
        recorded
    }

    /// When a worker last renewed. `None` once its jobs are lost, or on a non-leader.
    #[must_use]
    pub fn worker_last_heard(&self, worker: &str) -> Option<Instant> {
        let (now, now_us) = (self.now(), self.inner.core.time.monotonic_us());
        let leases = self.inner.core.leases();
        let heard_us = leases.as_ref()?.worker_heard_us(worker)?;
        Some(now.plus_us(heard_us.saturating_sub(now_us)))
    }

    /// Postpones a caller's lease expiry ahead of a command that will renew it.
    pub fn caller_came(&self, job: &str) {
        let core = &self.inner.core;
        if let Some(leases) = core.leases().as_mut() {
            leases.renew_caller(job, core.time.monotonic_us());
        }
    }

    /// Renews a caller's lease, like [`Replica::worker_heard`] (S46).
    ///
    /// # Errors
    /// See [`HeardError`]. The lease was not renewed.
    pub async fn caller_heard(&self, job: &str) -> Result<(), HeardError> {
        let mut heard = self.callers_heard(&[job]).await?;
        heard.pop().unwrap_or(Ok(())).map_err(HeardError::Refused)
    }

    /// Renews several callers' leases with one quorum confirmation, which even an empty list gets.
    /// Returns a result for each job.
    ///
    /// # Errors
    /// See [`ProposeError`]. The callers must not rely on any renewal.
    pub async fn callers_heard(
        &self,
        jobs: &[&str],
    ) -> Result<Vec<Result<(), Refusal>>, ProposeError> {
        let core = &self.inner.core;
        let arrived_us = core.time.monotonic_us();
        self.confirm().await?;
        let renewals = match core.leases().as_mut() {
            Some(leases) => {
                Vec::from_iter(jobs.iter().map(|job| leases.renew_caller(job, arrived_us)))
            }
            None => return Err(self.not_leader()),
        };
        let mut results = self.read(|state| {
            Vec::from_iter(jobs.iter().map(|job| match state.job_status(job) {
                None => Err(Refusal::UnknownJob),
                Some(status) if status.is_final() => Err(Refusal::Final),
                Some(_) => Ok(()),
            }))
        });
        let needs_commit = |at: &usize| renewals[*at] == Renewal::Commit && results[*at].is_ok();
        let unseen = Vec::from_iter((0..jobs.len()).filter(needs_commit));
        if !unseen.is_empty() {
            let seen = |at: &usize| Command::CallerSeen {
                job: jobs[*at].into(),
            };
            let proposed = self.propose_all(unseen.iter().map(seen).collect()).await?;
            for (at, outcome) in unseen.into_iter().zip(proposed.outcomes) {
                if let Outcome::Refused(refusal) = outcome {
                    results[at] = Err(refusal);
                }
            }
        }
        Ok(results)
    }
}

fn is_online(state: &ClusterState, holder: &Holder) -> bool {
    state
        .worker(&holder.worker)
        .is_some_and(|row| row.online && row.incarnation.as_ref() == Some(&holder.incarnation))
}

fn ensure_accepted(outcome: Outcome) -> Result<(), HeardError> {
    match outcome {
        Outcome::Refused(refusal) => Err(HeardError::Refused(refusal)),
        Outcome::Done | Outcome::Job(_) | Outcome::Stored { .. } => Ok(()),
    }
}

//! State shared by all requests: the replica, capacity limits and the leader's bookkeeping.

pub(crate) mod access;
pub(crate) mod applied_entries;
pub(crate) mod budget;
pub(crate) mod capacity;
mod certificates;
pub(crate) mod denials;
pub(crate) mod evictions;
pub(crate) mod format;
mod full_disks;
pub(crate) mod metrics;
pub(crate) mod notifications;
pub(crate) mod outputs;
pub(crate) mod polls;
pub(crate) mod progress;
pub(crate) mod rejections;
mod run_times;
pub(crate) mod start_actions;
pub(crate) mod take_leases;
pub(crate) mod unread;
pub(crate) mod watches;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use fermata_api::excerpt::excerpt;
use fermata_api::headers::AGE_MS;
use fermata_api::jobs::Job;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::command::Command;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::time::{Boundaries, Instant};
use fermata_replica::{Proposed, Replica};
use http::{HeaderMap, HeaderValue};
use tokio::sync::watch;
use tokio::time::timeout_at;

use crate::config::Options;
use crate::convert::rejections::{refusal, unknown_job};
use crate::convert::to_api::{self, Detail};
use crate::convert::visibility::Visibility;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::header_text;
use crate::protocol::header_names::{APPLIED_INDEX, CLUSTER, FORMAT, MEMBERS};
use crate::protocol::response::ApiError;
use crate::state::access::Access;
use crate::state::budget::Share;
use crate::state::capacity::Capacity;
use crate::state::certificates::PeerCertificates;
use crate::state::denials::PendingDenials;
use crate::state::metrics::Metrics;
use crate::state::notifications::Notifications;
use crate::state::outputs::Outputs;
use crate::state::polls::Polls;
use crate::state::progress::ProgressTable;
use crate::state::start_actions::StartActions;

/// How long a proposal still counts against its owner after the deadline of its request.
const ABANDONED_WAIT_MAX: Duration = Duration::from_secs(30);

/// A cheaply cloneable handle to the shared state.
#[derive(Clone)]
pub(crate) struct AppState(Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) replica: Replica,
    pub(crate) options: Options,
    /// The cluster id, sent with every response.
    pub(crate) cluster: HeaderValue,
    pub(crate) access: Access,
    pub(crate) notifications: Notifications,
    pub(crate) capacity: Capacity,
    pub(crate) denials: PendingDenials,
    pub(crate) metrics: Metrics,
    peer_certificates: PeerCertificates,
    pub(crate) polls: Polls,
    pub(crate) outputs: Outputs,
    pub(crate) progress: ProgressTable,
    pub(crate) start_actions: StartActions,
    /// Held while tasks are checked and stored, so that two programs cannot both pass a check against each other.
    pub(crate) task_edits: tokio::sync::Mutex<()>,
    /// Becomes true at shutdown, which ends all long polls.
    pub(crate) closing: watch::Receiver<bool>,
}

impl Deref for AppState {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl AppState {
    pub(crate) fn new(replica: Replica, options: Options, closing: watch::Receiver<bool>) -> Self {
        // The id is hexadecimal, so it is a valid header value.
        let cluster = HeaderValue::try_from(replica.status().cluster);
        Self(Arc::new(Shared {
            cluster: cluster.unwrap_or_else(|_| HeaderValue::from_static("")),
            replica,
            notifications: Notifications::default(),
            capacity: Capacity::new(&options),
            denials: PendingDenials::default(),
            metrics: Metrics::new(),
            access: Access::default(),
            options,
            peer_certificates: PeerCertificates::default(),
            polls: Polls::new(),
            outputs: Outputs::new(),
            progress: ProgressTable::default(),
            start_actions: StartActions::default(),
            task_edits: tokio::sync::Mutex::default(),
            closing,
        }))
    }

    /// Reads a job from the local replica. The caller has checked that the sender may see it.
    pub(crate) fn job(&self, id: &str, visibility: &Visibility) -> Result<Job, ProblemDetails> {
        let view = self.replica.read(|state| {
            state
                .job(id)
                .map(|view| to_api::job(state, &view, Detail::Full(visibility)))
        });
        view.ok_or_else(|| unknown_job(id))
    }

    /// Whether this node gets no more updates, because it is shutting down, was removed or has a
    /// hung disk.
    pub(crate) fn is_detached(&self) -> bool {
        *self.closing.borrow() || self.replica.kept_out().is_some() || self.replica.is_withdrawn()
    }

    /// What slow disks add to a request of two commits. The server's own deadlines grow by it, so that
    /// they do not fail a write that is about to succeed.
    pub(crate) fn disk_allowance(&self) -> Duration {
        self.replica.write_time() * 2
    }

    /// Waits until [`Self::is_detached`] is true.
    pub(crate) async fn detached(&self) {
        let (mut closing, mut leadership) = (self.closing.clone(), self.replica.leadership());
        while !self.is_detached() {
            tokio::select! {
                _ = closing.changed() => {}
                _ = leadership.changed() => {}
            }
        }
    }

    /// Returns the local window boundaries used for forecasts.
    pub(crate) fn calendar(&self) -> impl Fn(Instant) -> Boundaries + '_ {
        |at| self.replica.boundaries_after(at)
    }

    /// Commits and applies a command. A rejection by the pool becomes an error.
    pub(crate) async fn propose(
        &self,
        deadline: Deadline,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        let mut outcomes = self.propose_all(deadline, vec![command]).await?;
        match outcomes.pop().ok_or_else(ApiError::unknown)? {
            Outcome::Refused(refused) => Err(refusal(refused).into()),
            outcome => Ok(outcome),
        }
    }

    /// Like [`Self::propose`], for an operator's change that is audited.
    pub(crate) async fn propose_by(
        &self,
        actor: Actor,
        deadline: Deadline,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        let command = Command::By {
            actor: actor.into_name(),
            command: Box::new(command),
        };
        self.prepare(deadline, &command).await?;
        self.propose(deadline, command).await
    }

    /// Commits the steps that keep an edit of a quota with very many waiting tenants from stalling other
    /// quotas (S147). If time runs short, the edit does the rest at once.
    pub(crate) async fn prepare(&self, deadline: Deadline, edit: &Command) -> Result<(), ApiError> {
        let now = tokio::time::Instant::now;
        let give_up_at = now() + deadline.at.saturating_duration_since(now()) * 3 / 4;
        while now() < give_up_at
            && let Some(step) = self.replica.read(|state| state.preparation_for(edit))
        {
            self.propose(deadline, step).await?;
        }
        Ok(())
    }

    /// Waits until a quorum confirms that this node is the leader.
    pub(crate) async fn confirm(&self, deadline: Deadline) -> Result<(), ApiError> {
        match timeout_at(deadline.at, self.replica.confirm()).await {
            Ok(Ok(())) => Ok(()),
            // The check changes nothing, so every failure is safe to retry.
            Ok(Err(error)) => Err(ApiError::no_leader(&ApiError::from(error).problem.detail)),
            Err(_) => Err(ApiError::quorum_timeout()),
        }
    }

    /// Commits and applies commands in order, returning one outcome each.
    pub(crate) async fn propose_all(
        &self,
        deadline: Deadline,
        commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, ApiError> {
        let outcomes = if self.replica.are_disks_full() {
            Box::pin(self.commit_except_new_work(deadline, commands)).await?
        } else {
            self.commit(deadline, commands).await?
        };
        for outcome in &outcomes {
            if matches!(outcome, Outcome::Refused(Refusal::ClusterFull)) {
                self.metrics.cluster_full.inc();
            }
        }
        Ok(outcomes)
    }

    async fn commit(
        &self,
        deadline: Deadline,
        commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, ApiError> {
        let Some(format) = commands.iter().map(Command::format).max() else {
            return Ok(Vec::new());
        };
        self.require_format(format).await?;
        let proposal = self.metrics.time_commit(self.replica.propose_all(commands));
        let proposal = timeout_at(deadline.at, proposal);
        let Proposed { outcomes, .. } = proposal.await.map_err(|_| ApiError::unknown())??;
        access::check_sender(&outcomes)?;
        Ok(outcomes)
    }

    /// Like [`Self::propose_all`], and keeps `share` until the commands have left the queue, even
    /// if the sender has stopped waiting.
    pub(crate) async fn propose_reserved(
        &self,
        deadline: Deadline,
        commands: Vec<Command>,
        share: Option<Share>,
    ) -> Result<Vec<Outcome>, ApiError> {
        let Some(share) = share else {
            return self.propose_all(deadline, commands).await;
        };
        let (app, at) = (self.clone(), deadline.at + ABANDONED_WAIT_MAX);
        let proposal = tokio::spawn(async move {
            let _share = share;
            app.propose_all(Deadline { at, ..deadline }, commands).await
        });
        let joined = timeout_at(deadline.at, proposal).await.ok();
        joined.and_then(Result::ok).ok_or_else(ApiError::unknown)?
    }

    /// Attaches the job's current state to an error.
    pub(crate) fn with_job(
        &self,
        job: &str,
        visibility: &Visibility,
        mut error: ApiError,
    ) -> ApiError {
        match error.problem.code {
            ErrorCode::UnknownJob => error.problem = Box::new(unknown_job(job)),
            ErrorCode::Final => {
                error.problem.detail = format!("job \"{job}\" has ended");
                error.problem.job = self.job(job, visibility).ok().map(Box::new);
            }
            ErrorCode::StaleAttempt | ErrorCode::NotActive => {
                error.problem.job = self.job(job, visibility).ok().map(Box::new);
            }
            _ => {}
        }
        error
    }

    /// The error for when there is no leader or this node is not in the cluster.
    pub(crate) fn no_leader(&self) -> ApiError {
        let nobody = "the cluster has no leader with a quorum";
        ApiError::no_leader(self.replica.kept_out().unwrap_or(nobody))
    }

    pub(crate) fn set_cluster_header(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER, self.cluster.clone());
    }

    /// Rejects a request meant for another cluster, which can happen when an address is reused or a
    /// port is forwarded.
    pub(crate) fn check_cluster(&self, headers: &HeaderMap) -> Result<(), ProblemDetails> {
        match headers.get(CLUSTER) {
            Some(meant) if meant != self.cluster => {
                let (meant, ours) = (excerpt(&header_text(meant)), header_text(&self.cluster));
                let detail = format!("the request is for cluster {meant}, but this is {ours}");
                Err(ProblemDetails::new(ErrorCode::WrongCluster, detail))
            }
            _ => Ok(()),
        }
    }

    /// Adds the applied index, the cluster's id and format, and the nodes' client URLs.
    pub(crate) fn set_leader_headers(&self, headers: &mut HeaderMap) {
        self.set_applied_header(headers);
        self.set_cluster_header(headers);
        headers.insert(FORMAT, HeaderValue::from(self.replica.applied_format()));
        // Valid URLs are always valid header values.
        if let Ok(urls) = HeaderValue::try_from(self.replica.client_urls()) {
            headers.insert(MEMBERS, urls);
        }
    }

    fn set_applied_header(&self, headers: &mut HeaderMap) {
        let applied = *self.replica.applied().borrow();
        headers.insert(APPLIED_INDEX, HeaderValue::from(applied));
    }

    /// Adds the applied index and the staleness of the local replica.
    pub(crate) fn set_staleness_headers(&self, headers: &mut HeaderMap) {
        self.set_applied_header(headers);
        let age_ms = self.replica.copy_age().as_millis();
        let age_ms = u64::try_from(age_ms).unwrap_or(u64::MAX);
        headers.insert(AGE_MS, HeaderValue::from(age_ms));
    }
}

/// Reports an outcome that the command cannot produce, which is a bug.
pub(crate) fn unexpected(outcome: &Outcome) -> ApiError {
    tracing::error!(?outcome, "unexpected command outcome");
    ProblemDetails::new(ErrorCode::Internal, "see the node's log").into()
}

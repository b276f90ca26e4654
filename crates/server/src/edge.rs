//! What every call shares: the replica, who waits, how much is taken on.

use std::ops::Deref;
use std::sync::Arc;

use fermata_api::headers::{AGE_MS, APPLIED_INDEX, CLUSTER, MEMBERS};
use fermata_api::problem::{ErrorCode, Problem};
use fermata_pool::command::Command;
use fermata_pool::outcome::Outcome;
use fermata_pool::time::{Boundaries, Instant};
use fermata_replica::{Proposed, Replica};
use http::{HeaderMap, HeaderValue};
use tokio::sync::watch;
use tokio::time::timeout_at;

use crate::Config;
use crate::actor::Actor;
use crate::admission::{Admission, Deadline};
use crate::calls::jobs::unknown_job;
use crate::calls::poll::Polls;
use crate::convert::refusals;
use crate::hints::Hints;
use crate::input::as_given;
use crate::refused::Refused;
use crate::start_actions::StartActions;

/// The edge of one node; a clone is the same one.
#[derive(Clone)]
pub(crate) struct Edge(Arc<Shared>);

/// What the clones share.
pub(crate) struct Shared {
    pub(crate) replica: Replica,
    /// The id of the cluster, as it stands on every answer.
    cluster: HeaderValue,
    pub(crate) hints: Hints,
    pub(crate) admission: Admission,
    /// What the leader remembers of the workers' polls.
    pub(crate) polls: Polls,
    /// What the leader knows of start actions.
    pub(crate) start_actions: StartActions,
    /// True once the node is being shut down: what is held ends.
    pub(crate) closing: watch::Receiver<bool>,
}

impl Deref for Edge {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Edge {
    pub(crate) fn new(replica: Replica, config: &Config, closing: watch::Receiver<bool>) -> Self {
        // It is a word of hexadecimal digits.
        let cluster = HeaderValue::try_from(replica.status().cluster);
        Self(Arc::new(Shared {
            cluster: cluster.unwrap_or_else(|_| HeaderValue::from_static("")),
            replica,
            hints: Hints::default(),
            admission: Admission::new(config),
            polls: Polls::new(),
            start_actions: StartActions::default(),
            closing,
        }))
    }

    /// Where local boundaries lie, to look ahead by.
    pub(crate) fn calendar(&self) -> impl Fn(Instant) -> Boundaries + '_ {
        |at| self.replica.boundaries_after(at)
    }

    /// Has a command committed and applied; a refusal of the pool is the call's.
    pub(crate) async fn propose(
        &self,
        deadline: Deadline,
        command: Command,
    ) -> Result<Outcome, Refused> {
        self.require_format(command.format()).await?;
        let proposal = timeout_at(deadline.at, self.replica.propose(command));
        match proposal.await.map_err(|_| Refused::unknown())?? {
            Outcome::Refused(refusal) => Err(refusals::refusal(refusal).into()),
            outcome => Ok(outcome),
        }
    }

    /// As [`Edge::propose`] for a change by an operator, of which a record is kept.
    pub(crate) async fn propose_by(
        &self,
        actor: Actor,
        deadline: Deadline,
        command: Command,
    ) -> Result<Outcome, Refused> {
        let command = Command::By {
            actor: actor.into_name(),
            command: Box::new(command),
        };
        self.propose(deadline, command).await
    }

    /// Returns once a majority has confirmed that this node leads.
    pub(crate) async fn confirm(&self, deadline: Deadline) -> Result<(), Refused> {
        match timeout_at(deadline.at, self.replica.confirm()).await {
            Ok(Ok(())) => Ok(()),
            // Nothing was done, whatever became of the question.
            Ok(Err(error)) => Err(Refused::unled(&Refused::from(error).problem.detail)),
            Err(_) => Err(Refused::majority_is_late()),
        }
    }

    /// Has commands committed and applied, in order; each has its outcome.
    pub(crate) async fn propose_all(
        &self,
        deadline: Deadline,
        commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, Refused> {
        let Some(format) = commands.iter().map(Command::format).max() else {
            return Ok(Vec::new());
        };
        self.require_format(format).await?;
        let proposal = timeout_at(deadline.at, self.replica.propose_all(commands));
        let Proposed { outcomes, .. } = proposal.await.map_err(|_| Refused::unknown())??;
        Ok(outcomes)
    }

    /// Like [`Edge::propose`] for what an attempt's executor says: a refusal shows the job as it
    /// is, so that the sender need not ask.
    pub(crate) async fn propose_about(
        &self,
        deadline: Deadline,
        job: &str,
        command: Command,
    ) -> Result<(), Refused> {
        let proposed = self.propose(deadline, command).await;
        proposed.map_err(|refused| self.with_job(job, refused))?;
        Ok(())
    }

    /// A refusal of what was said of a job, which shows it.
    pub(crate) fn with_job(&self, job: &str, mut refused: Refused) -> Refused {
        match refused.problem.code {
            ErrorCode::UnknownJob => refused.problem = Box::new(unknown_job(job)),
            ErrorCode::Final => {
                refused.problem.detail = format!("job {job} has ended");
                refused.problem.job = self.job(job).ok().map(Box::new);
            }
            ErrorCode::StaleAttempt | ErrorCode::NotActive => {
                refused.problem.job = self.job(job).ok().map(Box::new);
            }
            _ => {}
        }
        refused
    }

    /// Nothing can be done here: nobody leads, or this node is none of the cluster's.
    pub(crate) fn unled(&self) -> Refused {
        let nobody = "no node leads, or none that a majority confirms";
        Refused::unled(self.replica.kept_out().unwrap_or(nobody))
    }

    /// Shows whose answer it is.
    pub(crate) fn show_cluster(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER, self.cluster.clone());
    }

    /// Refuses a call that is meant for another cluster: two may be reached under one address, one after
    /// the other, or through a port that was forwarded.
    pub(crate) fn check_cluster(&self, headers: &HeaderMap) -> Result<(), Problem> {
        match headers.get(CLUSTER) {
            Some(meant) if meant != self.cluster => {
                let (meant, ours) = (as_given(meant), as_given(&self.cluster));
                let detail = format!("the call is for cluster {meant}, and this is {ours}");
                Err(Problem::new(ErrorCode::WrongCluster, detail))
            }
            _ => Ok(()),
        }
    }

    /// Shows what the leader says with every answer: which entry it reflects, and where clients reach
    /// the members.
    pub(crate) fn show_leader(&self, headers: &mut HeaderMap) {
        self.show_applied(headers);
        self.show_cluster(headers);
        let members = self.replica.members();
        let urls = members.iter().map(|member| &*member.client_url);
        let urls: Vec<_> = urls.filter(|url| !url.is_empty()).collect();
        // What is no header value is no URL either.
        if let Ok(urls) = HeaderValue::try_from(urls.join(", ")) {
            headers.insert(MEMBERS, urls);
        }
    }

    fn show_applied(&self, headers: &mut HeaderMap) {
        let applied = *self.replica.applied().borrow();
        headers.insert(APPLIED_INDEX, HeaderValue::from(applied));
    }

    /// Shows how old this node's own copy is.
    pub(crate) fn show_age(&self, headers: &mut HeaderMap) {
        self.show_applied(headers);
        let age_ms = self.replica.copy_age().as_millis();
        let age_ms = u64::try_from(age_ms).unwrap_or(u64::MAX);
        headers.insert(AGE_MS, HeaderValue::from(age_ms));
    }
}

/// An outcome that the command cannot have: a fault of this program.
pub(crate) fn unexpected(outcome: &Outcome) -> Refused {
    tracing::error!(?outcome, "a command had an outcome of another kind");
    Problem::new(ErrorCode::Internal, "see the log of the node").into()
}

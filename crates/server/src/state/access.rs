//! Tracks whether this node's copy of the API keys is current, and when a sender loses access.

use std::time::Duration;

use fermata_api::auth::{AuthStatus, Denial};
use fermata_pool::ClusterState;
use fermata_pool::access::ApiKey;
use fermata_pool::outcome::Outcome;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep};

use crate::config::AuthMode;
use crate::config::auth::KEY_STALENESS_MAX;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// How often a node looks for revocations on behalf of its open requests.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Limits the wait for an expiry, because the wall clock may jump.
const EXPIRY_WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Access {
    /// The local state holds every key change that was committed before this instant.
    pub(crate) synced_at: watch::Sender<Option<Instant>>,
    /// Held while asking the leader, so that concurrent requests share one round trip.
    pub(crate) syncing: Mutex<()>,
    conditions: watch::Sender<Conditions>,
    /// Notified when a request begins to watch the conditions.
    watched: Notify,
}

impl Access {
    /// Resolves once some request waits for the end of its access.
    pub(crate) async fn wait_until_watched(&self) {
        while self.conditions.is_closed() {
            self.watched.notified().await;
        }
    }
}

/// Everything besides expiry that can end a sender's access.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Conditions {
    revocations: u64,
    ended_sessions: u64,
    requires_keys: bool,
    are_keys_fresh: bool,
}

impl AppState {
    /// A node without a bootstrap key follows its copy of the state.
    pub(crate) fn auth_status(&self) -> AuthStatus {
        match self.options.auth.as_ref().map(|auth| auth.mode) {
            Some(AuthMode::Required) => AuthStatus::Required,
            Some(AuthMode::Optional) => AuthStatus::Optional,
            None if self.replica.read(ClusterState::requires_keys) => AuthStatus::Required,
            None => AuthStatus::Off,
        }
    }

    pub(crate) fn key_staleness_max(&self) -> Duration {
        let auth = self.options.auth.as_ref();
        auth.map_or(KEY_STALENESS_MAX, |auth| auth.staleness_max)
    }

    pub(crate) fn keys_synced_within(&self, age: Duration) -> bool {
        self.access
            .synced_at
            .borrow()
            .is_some_and(|at| at.elapsed() < age)
    }

    pub(crate) fn are_keys_fresh(&self) -> bool {
        self.keys_synced_within(self.key_staleness_max())
    }

    /// Wakes [`Self::access_ended`] if anything that it depends on has changed.
    pub(crate) fn recheck_access(&self) {
        let are_keys_fresh = self.are_keys_fresh();
        let now = self.replica.read(|state| Conditions {
            revocations: state.revocations(),
            ended_sessions: state.ended_sessions_digest(),
            requires_keys: state.requires_keys(),
            are_keys_fresh,
        });
        self.access
            .conditions
            .send_if_modified(|known| std::mem::replace(known, now) != now);
    }

    /// Resolves when the sender's key or session ends, or can no longer be verified.
    pub(crate) async fn access_ended(&self, principal: &Principal) -> ApiError {
        // Most requests finish sooner, and so never take a lock here.
        sleep(RECHECK_INTERVAL).await;
        let mut conditions = self.access.conditions.subscribe();
        self.access.watched.notify_one();
        loop {
            if let Err(error) = self.check_access(principal) {
                return error;
            }
            let left = principal.expires_at().map(|at| {
                let left_us = u64::try_from(at.since_us(self.replica.now())).unwrap_or(0);
                Duration::from_micros(left_us).min(EXPIRY_WAIT_MAX)
            });
            tokio::select! {
                _ = conditions.changed() => {}
                () = sleep(left.unwrap_or_default()), if left.is_some() => {}
            }
        }
    }

    pub(crate) fn check_expiry(&self, principal: &Principal) -> Result<(), ApiError> {
        match principal.expires_at() {
            Some(at) if at <= self.replica.now() => {
                let what = if principal.session.is_some_and(|it| it.ends_at == at) {
                    "session"
                } else {
                    "API key"
                };
                Err(ApiError::denied(
                    Denial::Unauthenticated,
                    format!("the {what} expired at {at}"),
                ))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_session(&self, principal: &Principal) -> Result<(), ApiError> {
        if let (Some(key), Some(session)) = (&principal.key, principal.session)
            && self
                .replica
                .read(|state| state.has_session_ended(&key.id, session))
        {
            return Err(ApiError::denied(
                Denial::Unauthenticated,
                "the session was logged out",
            ));
        }
        Ok(())
    }

    pub(crate) fn check_access(&self, principal: &Principal) -> Result<(), ApiError> {
        if principal.key.is_none() && self.auth_status() == AuthStatus::Required {
            return Err(ApiError::missing_key());
        }
        self.check_expiry(principal)?;
        self.check_session(principal)?;
        self.check_revocation(principal)?;
        let is_verified = principal.replicated_key().is_none() || self.are_keys_fresh();
        is_verified.then_some(()).ok_or_else(unverifiable)
    }

    /// Fails if the sender's key was revoked. Revocation cancels waiting work, so a long poll
    /// checks this at its end in order to report the real cause.
    pub(crate) fn check_revocation(&self, principal: &Principal) -> Result<(), ApiError> {
        let is_revoked = |key: &ApiKey| {
            self.replica
                .read(|state| state.key_with_hash(&key.hash).is_none())
        };
        if principal.replicated_key().is_some_and(is_revoked) {
            return Err(revoked());
        }
        Ok(())
    }
}

/// Fails if the key was revoked between its check and the apply. Only a 401 makes a client reread its key.
pub(super) fn check_sender(outcomes: &[Outcome]) -> Result<(), ApiError> {
    let is_revoked = |it: &Outcome| matches!(it, Outcome::Refused(why) if why.is_revoked_sender());
    if outcomes.iter().any(is_revoked) {
        return Err(revoked());
    }
    Ok(())
}

fn revoked() -> ApiError {
    ApiError::denied(Denial::Unauthenticated, "the API key was revoked")
}

/// A 503, because a worker that gets a 401 gives up.
pub(crate) fn unverifiable() -> ApiError {
    ApiError::no_leader(
        "this node reaches no leader with a quorum, so it can verify only the bootstrap key; start the \
         nodes that are down",
    )
}

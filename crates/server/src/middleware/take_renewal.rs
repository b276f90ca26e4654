//! Renews a waiting take for as long as a long poll on this node waits for it (S116).

use std::convert::Infallible;

use axum::body::Bytes;
use axum::extract::Request;
use fermata_api::jobs::Job;
use fermata_api::routes;
use http::HeaderMap;
use tokio::time::{Instant, sleep_until};

use crate::middleware::leader_forwarding::{Preconditions, ResponseMode, route_to_leader};
use crate::middleware::long_poll::{JobWait, WaitOutcome};
use crate::protocol::deadline::Deadline;
use crate::protocol::principal::Principal;
use crate::protocol::response::no_content;
use crate::state::AppState;
use crate::state::take_leases::{RENEWAL_INTERVAL, is_leased};

impl AppState {
    /// Like [`AppState::watch`], and keeps the job in its queue if it is a take.
    pub(super) async fn watch_and_renew(
        &self,
        hold: JobWait,
        principal: &Principal,
        headers: &HeaderMap,
        known: Job,
    ) -> WaitOutcome {
        let (visibility, take) = (
            principal.visibility(),
            is_leased(&known).then(|| known.id.clone()),
        );
        let outcome = self.watch(hold, &visibility, headers, known);
        let Some(id) = take else {
            return outcome.await;
        };
        tokio::select! {
            outcome = outcome => outcome,
            never = keep_renewing(self, principal, &id) => match never {},
        }
    }
}

async fn keep_renewing(app: &AppState, principal: &Principal, id: &str) -> Infallible {
    let mut at = Instant::now() + RENEWAL_INTERVAL;
    loop {
        sleep_until(at).await;
        at = Instant::now() + RENEWAL_INTERVAL;
        Box::pin(renew(app, principal.clone(), id, at)).await;
    }
}

/// Reads the take on the leader, which renews it.
async fn renew(app: &AppState, principal: Principal, id: &str, at: Instant) {
    let request = Request::get(routes::path(routes::JOB, id))
        .extension(principal)
        .extension(Deadline { at, is_given: true })
        .body(Bytes::new());
    let Ok(request) = request else {
        return;
    };
    let renew_here = move || async move {
        app.renew_takes(&[id]).await;
        no_content()
    };
    let (mode, conditions) = (ResponseMode::Immediate, Preconditions::Unsupported);
    route_to_leader(app, mode, conditions, request.into(), renew_here).await;
}

//! Reports the leader that this node knows, optionally after waiting for a new one.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::leader::{LEADER_WAIT_S, LeaderQuery, LeaderView};
use http::{StatusCode, Uri};
use tokio::time::{Instant, sleep_until};

use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::response::{self, ApiError};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

pub(crate) async fn get(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    uri: Uri,
) -> Result<Response, ApiError> {
    let query: LeaderQuery = extract::query(&uri)?;
    if let Some(term) = query.after_term {
        slot.hold()?;
        let mut until = Instant::now() + Duration::from_secs(LEADER_WAIT_S);
        if deadline.is_given {
            until = until.min(deadline.at);
        }
        tokio::select! {
            () = elected_after(&app, term) => {}
            () = sleep_until(until) => {}
            () = app.detached() => {}
        }
    }
    // This node will see no further election, so the client must watch another.
    if app.is_detached() {
        return Err(ApiError::no_leader(
            "this node is stopping or is not a member",
        ));
    }
    let mut response = response::json(StatusCode::OK, &view(&app));
    app.set_leader_headers(response.headers_mut());
    Ok(response)
}

/// Waits until this node leads or knows a leader of a later term.
async fn elected_after(app: &AppState, term: u64) {
    let mut leadership = app.replica.leadership();
    loop {
        let view = view(app);
        if view.is_leader || view.term() > term || leadership.changed().await.is_err() {
            return;
        }
    }
}

fn view(app: &AppState) -> LeaderView {
    // One status, so that the term and the leader belong together.
    let status = app.replica.status();
    let members = app.replica.members();
    let leader = members.iter().find(|it| Some(it.node) == status.leader);
    leader.map_or_else(LeaderView::default, |leader| {
        LeaderView::new(
            leader.node == status.node,
            status.term,
            leader.client_url.clone(),
        )
    })
}

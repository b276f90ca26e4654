//! Reports the leader that this node knows, optionally after waiting for a new one.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::leader::{LEADER_WAIT_S, LeaderQuery, LeaderView};
use fermata_replica::Leadership;
use http::{StatusCode, Uri};
use tokio::time::{Instant, sleep, sleep_until};

use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::response::{self, ApiError};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

/// The status can lag behind a leadership change, and has no notification of its own.
const STATUS_RETRY: Duration = Duration::from_millis(50);

pub(crate) async fn get(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    uri: Uri,
) -> Result<Response, ApiError> {
    let query: LeaderQuery = extract::query(&uri)?;
    if let Some(term) = query.after_term {
        slot.hold()?;
        let until = deadline.limit_wait(Instant::now() + Duration::from_secs(LEADER_WAIT_S));
        tokio::select! {
            () = elected_after(&app, term) => {}
            () = sleep_until(until) => {}
            () = app.detached() => {}
        }
    }
    // This node will see no further election, so the client must watch another.
    if app.is_detached() {
        return Err(ApiError::no_leader(
            "this node is stopping, is not a member or has a hung disk",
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
        let has_leader = *leadership.borrow_and_update() != Leadership::Unknown;
        let view = view(app);
        if view.is_leader || view.term() > term {
            return;
        }
        if has_leader && view.leader.is_none() {
            sleep(STATUS_RETRY).await;
        } else if leadership.changed().await.is_err() {
            return;
        }
    }
}

fn view(app: &AppState) -> LeaderView {
    let leadership = app.replica.leadership().borrow().clone();
    let status = app.replica.status();
    let node = match leadership {
        Leadership::Leader { .. } => status.node,
        Leadership::Follower { leader } => leader.node,
        Leadership::Unknown => return LeaderView::default(),
    };
    match status.members.into_iter().find(|it| it.member.node == node) {
        // The term belongs to this leader only if the status names it too.
        Some(leader) if status.leader == Some(node) => {
            LeaderView::new(node == status.node, status.term, leader.member.client_url)
        }
        _ => LeaderView::default(),
    }
}

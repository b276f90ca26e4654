//! `POST /v1/watches/{id}`: one long poll for many jobs.
//!
//! A request writes nothing to the log, but it is not a read that can be repeated: each job is
//! reported once. So a follower that loses the leader's response says `unknown_outcome`.
//!
//! Watches are in the leader's memory. After any failure the client starts a new one, so no report
//! needs an acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::jobs::AbortReason;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::watches::{REQUEST_IDS_MAX, WatchRequest, WatchResponse};
use fermata_pool::command::Term;
use fermata_pool::id::ID_BYTES_MAX;
use fermata_pool::limits::InvalidField;
use fermata_replica::Leadership;
use http::StatusCode;
use tokio::time::{Instant, sleep_until};

use crate::convert::from_api::invalid;
use crate::convert::rejections;
use crate::convert::to_api::millis_until;
use crate::convert::visibility::Visibility;
use crate::protocol::deadline::Deadline;
use crate::protocol::deferred::Deferred;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;
use crate::state::take_leases::RENEWAL_INTERVAL;
use crate::state::watches::{Next, Reports, Turn};

pub(crate) async fn watch(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(request): Json<WatchRequest>,
) -> Result<Response, ApiError> {
    check_size(&request)?;
    let until = deadline.limit_wait(Instant::now() + Duration::from_millis(request.wait_ms));
    let Leadership::Leader { term } = *app.replica.leadership().borrow() else {
        return Err(ApiError::no_leader("this node is not the leader"));
    };
    // A deposed leader would not know a new job, or would report an attempt that is over.
    if !(request.start.is_empty() && request.explain.is_empty() && request.end.is_empty()) {
        Box::pin(app.confirm(deadline)).await?;
    }
    let watches = &app.notifications.watches;
    let Some(turn) = watches.begin(principal.key.as_deref(), id, term, request)? else {
        let mut body = WatchResponse::default();
        body.expired = true;
        return Ok(json(StatusCode::OK, &body));
    };
    let deferred = Deferred::new(async move {
        let visibility = principal.visibility();
        let waited = wait(&app, &turn, term, &visibility, &slot, until).await;
        let mut response = match app.check_revocation(&principal).and(waited) {
            Ok(mut body) => {
                add_retry_delays(&app, &visibility, &mut body);
                turn.finish();
                json(StatusCode::OK, &body)
            }
            Err(error) => error.into_response(),
        };
        app.set_leader_headers(response.headers_mut());
        response
    });
    Ok(deferred.into_response())
}

fn check_size(request: &WatchRequest) -> Result<(), ProblemDetails> {
    let mut count = 0;
    for (field, ids) in [
        ("remove", &request.remove),
        ("start", &request.start),
        ("explain", &request.explain),
        ("end", &request.end),
    ] {
        // An unknown id is reported back, so its size must be bounded.
        if let Some(at) = ids.iter().position(|id| id.len() > ID_BYTES_MAX) {
            let given = format!("{} bytes", ids[at].len());
            let allowed = format!("a job id of at most {ID_BYTES_MAX} bytes");
            return Err(invalid(InvalidField::new(
                format!("{field}[{at}]"),
                given,
                allowed,
            )));
        }
        count += ids.len();
        if count > REQUEST_IDS_MAX {
            let detail = format!(
                "invalid {field}: too many items, expected at most {REQUEST_IDS_MAX} in remove, \
                 start, explain and end together"
            );
            return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field));
        }
    }
    Ok(())
}

/// A repeated submission gets its error without a delay (S40), so a waiter can learn it only here.
fn add_retry_delays(app: &AppState, visibility: &Visibility, body: &mut WatchResponse) {
    let summaries = body.jobs.iter().map(|job| (&job.id, job.reason));
    let full = body.full_jobs.iter().map(|job| (&job.id, job.reason));
    for (id, reason) in summaries.chain(full) {
        if reason.and_then(AbortReason::refuses_launch).is_none() {
            continue;
        }
        let delay_ms = app.replica.read(|state| {
            if rejections::deadlock(&state.job(id)?).is_some() {
                return None;
            }
            let at = state.stamp().at;
            let admits = state.admits_at(id, at, &app.calendar());
            let admits = admits.filter(|_| visibility.sees_job_id(state, id))?;
            Some(millis_until(admits, at))
        });
        let delay = delay_ms.map(|ms| (id.clone(), ms));
        body.retry_after_ms.extend(delay);
    }
}

/// Checks the waits that are due, a few at a time so that they delay no report. Returns when the next is due.
async fn explain_due(
    app: &AppState,
    turn: &Turn,
    visibility: &Visibility,
    reports: &mut Reports,
) -> Option<Instant> {
    const CHECKS_MAX: usize = 64;
    for _ in 0..CHECKS_MAX {
        let (due, id) = turn.next_explanation()?;
        if due > Instant::now() || reports.is_full() {
            return Some(due);
        }
        turn.record_explanation(&id, app.wait_cause(&id, visibility), reports);
        tokio::task::yield_now().await;
    }
    Some(Instant::now())
}

/// Waits for reports or for the watch's next request, at most until `until`.
///
/// Only a new request shows that the client is alive. A request therefore renews the watch's takes
/// at most once, and returns early enough for the next request to renew them again.
async fn wait(
    app: &AppState,
    turn: &Turn,
    term: Term,
    visibility: &Visibility,
    slot: &RequestSlot,
    mut until: Instant,
) -> Result<WatchResponse, ApiError> {
    let mut may_renew = true;
    let mut leadership = app.replica.leadership();
    let mut reports = Reports::default();
    loop {
        let notified = turn.notified();
        // These errors drop the watch, so the request may be forwarded again.
        if app.is_detached() || leadership.has_changed().is_err() {
            return Err(ApiError::no_leader("this node is shutting down"));
        }
        if *leadership.borrow_and_update() != (Leadership::Leader { term }) {
            return Err(ApiError::no_leader(
                "leadership was lost during the long poll",
            ));
        }
        let explains_at = explain_due(app, turn, visibility, &mut reports).await;
        let next = turn.collect(&app.replica, visibility, &mut reports);
        if next != Next::Collect
            && std::mem::take(&mut may_renew)
            && let Some(takes) = turn.takes_to_renew()
        {
            until = until.min(Instant::now() + RENEWAL_INTERVAL);
            if !takes.is_empty() {
                Box::pin(app.renew_takes(&Vec::from_iter(takes.iter().map(|id| &**id)))).await;
            }
        }
        match next {
            Next::Collect => tokio::task::yield_now().await,
            Next::Wait if Instant::now() < until => {
                slot.hold_with_body()?;
                tokio::select! {
                    () = notified => {}
                    () = sleep_until(explains_at.map_or(until, |at| at.min(until))) => {}
                    () = app.detached() => {}
                    _ = leadership.changed() => {}
                }
            }
            Next::Wait | Next::Respond => return Ok(reports.body),
        }
    }
}

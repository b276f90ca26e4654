//! `GET /v1/jobs/{id}/output`: a long poll for what a job writes.
//!
//! The reader names its attempt and offset in every request, so the leader keeps nothing that a
//! failover could lose. `state::outputs` gets the text from the worker.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::live::{JobOutput, OutputQuery};
use fermata_pool::job::State as JobState;
use fermata_pool::query::JobView;
use fermata_replica::Leadership;
use http::StatusCode;
use tokio::time::{Instant, sleep_until};

use crate::convert::normalize::without_escapes;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;
use crate::state::outputs::{ASK_INTERVAL, OutputBuffer, Outputs};

const WAIT_MS_DEFAULT: u64 = 10_000;
/// After a gap, the rest of a line is dropped too, unless it is longer than this.
const PARTIAL_LINE_BYTES_MAX: usize = 1024;
/// An escape character further from the end than this does not begin an unfinished colour code.
const COLOUR_CODE_BYTES_MAX: usize = 32;

pub(crate) async fn get(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    Id(id): Id,
    Query(query): Query<OutputQuery>,
) -> Result<Response, ApiError> {
    let wait = Duration::from_millis(query.wait_ms.unwrap_or(WAIT_MS_DEFAULT));
    let until = deadline.limit_wait(Instant::now() + wait);
    let visibility = principal.visibility();
    let owner = principal.key.as_ref().map(|key| &key.owner);
    let listener = app.notifications.jobs.listen(&id);
    let mut leadership = app.replica.leadership();
    loop {
        let notified = listener.next();
        let is_leader = matches!(*leadership.borrow_and_update(), Leadership::Leader { .. });
        if !is_leader || app.is_detached() || leadership.has_changed().is_err() {
            app.outputs.clear();
            return Err(ApiError::no_leader("this node is not the leader"));
        }
        let now = Instant::now();
        let (part, can_respond) = app.replica.read(|state| {
            let view = visibility.find_job(state, &id)?;
            let mut part = next_part(&app.outputs, &view, query);
            if part.ended {
                return Ok((part, true));
            }
            let worker = view.worker.and_then(|id| state.worker(id));
            part.worker_offline = worker.is_some_and(|it| !it.online);
            let must_ask = app.outputs.open(&view, newest(&view), owner, now)?;
            if let Some(worker) = view.worker.filter(|_| must_ask) {
                app.notifications.workers.wake(worker);
            }
            let can_respond = match query.attempt {
                Some(_) => has_content(&part),
                // Text from before the last reader left may be far behind.
                None => {
                    view.worker.is_none()
                        || part.worker_offline
                        || app.outputs.is_fresh(view.number, part.attempt)
                }
            };
            Ok::<_, ApiError>((part, can_respond))
        })?;
        if can_respond || now >= until {
            app.check_revocation(&principal)?;
            return Ok(json(StatusCode::OK, &part));
        }
        slot.hold()?;
        tokio::select! {
            () = notified => {}
            () = sleep_until(until.min(now + ASK_INTERVAL)) => {}
            () = app.detached() => {}
            _ = leadership.changed() => {}
        }
    }
}

/// The attempt that runs, that ran last, or that a waiting job will run next.
fn newest(view: &JobView<'_>) -> u32 {
    let is_waiting = matches!(view.job.state, JobState::Delayed { .. } | JobState::Queued);
    view.job.attempt.saturating_add(is_waiting.into())
}

fn has_content(part: &JobOutput) -> bool {
    part.gap || !part.text.is_empty()
}

/// Returns what follows the reader's position, which may be nothing.
fn next_part(outputs: &Outputs, view: &JobView<'_>, query: OutputQuery) -> JobOutput {
    let newest = newest(view);
    let mut part = JobOutput::default();
    part.attempt = query.attempt.unwrap_or(newest);
    part.offset = query.attempt.and(query.offset).unwrap_or(0);
    while part.attempt < newest {
        let was_read = part.offset > 0;
        let is_complete = read_buffer(outputs, view, &mut part, true);
        if has_content(&part) {
            return part;
        }
        (part.attempt, part.offset) = (part.attempt + 1, 0);
        // A gap comes before its part's text, so the next attempt's part marks this one's missing end.
        if was_read && !is_complete {
            part.gap = true;
            return part;
        }
    }
    let (JobState::Ended(end) | JobState::AwaitsChildren(end)) = &view.job.state else {
        read_buffer(outputs, view, &mut part, false);
        return part;
    };
    let was_read = part.offset > 0;
    let is_complete = read_buffer(outputs, view, &mut part, true);
    if part.attempt == newest && !was_read && (!is_complete || part.text.is_empty()) {
        (part.text, part.gap, part.ended) = (end.description.to_string(), false, true);
    } else if has_content(&part) {
        part.ended = is_complete;
    } else {
        (part.gap, part.ended) = (was_read && !is_complete, true);
    }
    part
}

/// Advances `part` in its attempt's buffer, if there is one. Returns whether that has the attempt's last output.
fn read_buffer(outputs: &Outputs, view: &JobView<'_>, part: &mut JobOutput, is_over: bool) -> bool {
    outputs.read(view.number, part.attempt, |buffer| {
        advance(part, buffer, is_over);
        buffer.is_complete
    }) == Some(true)
}

/// Moves `part` over the buffer's new text.
fn advance(part: &mut JobOutput, buffer: &OutputBuffer, is_over: bool) {
    let (start, mut text) = buffer.text_from(part.offset);
    // The rest of a colour code that is split over two parts would show as text.
    if let Some((before, code)) = text.rsplit_once('\u{1b}')
        && !is_over
        && code.len() < COLOUR_CODE_BYTES_MAX
        && !code.contains(|it: char| it.is_ascii_alphabetic() || it == '\n')
    {
        text = before;
    }
    part.gap = start > part.offset;
    part.offset = part.offset.max(start + text.len() as u64);
    if part.gap
        && let Some((partial, lines)) = text.split_once('\n')
        && partial.len() <= PARTIAL_LINE_BYTES_MAX
        && !lines.is_empty()
    {
        text = lines;
    }
    part.text = without_escapes(text).into_owned();
}

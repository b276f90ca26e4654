//! `POST /v1/batch`: several requests in one, each answered as if it were sent alone.
//!
//! Items are authorized before they are applied, so one that depends on an earlier item must wait
//! for it. The batch is therefore cut into *segments* of independent items, each with one proposal.
//! Most batches are one segment.
//!
//! An HTTP request costs far more CPU than a decision does, so clients combine concurrent requests
//! into a batch. A batch never waits for a job or take to start. The client adds what is queued to
//! a watch (`jobs::watch`).

mod item;
mod output;

use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use fermata_api::auth::Denial;
use fermata_api::batch::{REQUESTS_MAX, Requests};
use fermata_api::decode::parse;
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use tokio::time::Instant;

pub(crate) use self::item::Authorize;
use self::item::{Item, Parser};
use self::output::Output;
use crate::handlers::jobs::submit::response::Form;
use crate::handlers::jobs::withdraw::Withdrawal;
use crate::handlers::operation::{Operation, Runner};
use crate::idempotency::job_id::IdSeed;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::capacity::RequestSlot;
use crate::telemetry::trace_context;

/// A larger item is a segment of its own, because a command that exceeds a log entry fails its
/// whole proposal.
const SHARED_ITEM_BYTES_MAX: usize = 512 << 10;

/// A listed take has a few bytes, so the size of the body does not bound the work or the response.
const LISTED_TAKES_MAX: usize = 2 * REQUESTS_MAX;

pub(crate) async fn batch(
    app: &AppState,
    request: Request,
    authorize: Authorize,
) -> Result<Response, ApiError> {
    let principal = &Principal::of_request(request.extensions())?;
    let deadline = Deadline::of_request(request.extensions())?;
    let CallQuery { .. } = extract::query(request.uri())?;
    if request.headers().contains_key(IDEMPOTENCY_KEY) {
        let detail = "a batch takes no Idempotency-Key; give each item an idempotency_key";
        let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
        return Err(problem.with_field(IDEMPOTENCY_KEY).into());
    }
    let form = if extract::prefers_minimal(request.headers()) {
        Form::Minimal
    } else {
        Form::Full
    };
    let parser = Parser {
        app,
        principal,
        authorize,
        seed: IdSeed::generate(),
        trace: trace_context::of_headers(request.headers()),
    };
    // Reading the body drops the request, but the body must stay counted while it is in memory.
    let _slot = request.extensions().get::<Arc<RequestSlot>>().cloned();
    let origin = request.extensions().get::<Actor>().cloned();
    let has_generated_ids = extract::prefers_generated_ids(request.headers());
    let items = parse_items(&parser, &extract::body(request).await?)?;
    // Leave half of the time for the commit.
    let until = Instant::now() + deadline.left() / 2;
    let bytes = app.replica.read(|state| params_bytes(state, &items));
    let reservation = app.capacity.reserve_response(bytes, until).await?;
    let mut output = Output::new(app, principal.visibility(), form, items.len());
    let new_runner = |bytes| {
        let mut runner = Runner::new(app, principal, deadline, bytes);
        (runner.origin, runner.has_generated_ids) = (origin.as_ref(), has_generated_ids);
        runner
    };
    run(new_runner, deadline, items, &mut output).await?;
    reservation.attach(output.into_response()).await
}

fn parse_items(parser: &Parser<'_>, body: &[u8]) -> Result<Vec<Item>, ProblemDetails> {
    let Requests { requests, .. } = parse(body)?;
    if requests.is_empty() {
        let detail = format!("invalid requests: got 0 items, expected 1 to {REQUESTS_MAX}");
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("requests"));
    }
    let requests = requests.iter().enumerate();
    let items = Vec::from_iter(requests.map(|(position, item)| parser.item(item, position)));
    let takes: usize = items
        .iter()
        .map(|item| match &item.operation {
            Ok(Operation::UseQuota(take)) => take.listed_takes(),
            _ => 0,
        })
        .sum();
    if takes > LISTED_TAKES_MAX {
        let detail = format!(
            "invalid requests: got {takes} items of `tenants`, expected at most {LISTED_TAKES_MAX} in all"
        );
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("requests"));
    }
    Ok(items)
}

/// Fails if the key is revoked meanwhile. Without a leader, it fails only if no item had an effect, so that
/// leader forwarding may retry the whole batch.
async fn run<'a>(
    new_runner: impl Fn(usize) -> Runner<'a>,
    deadline: Deadline,
    items: Vec<Item>,
    output: &mut Output<'_>,
) -> Result<(), ApiError> {
    let lengths = segment_lengths(&items);
    let (mut items, mut has_effect) = (items.into_iter(), false);
    for length in lengths {
        let is_late = has_effect && deadline.left().is_zero();
        let mut routes = Vec::with_capacity(length);
        let mut operations = Vec::with_capacity(length);
        let mut bytes = 0;
        for item in items.by_ref().take(length) {
            bytes += item.bytes;
            routes.push(item.route);
            operations.push(match item.operation {
                Ok(_) if is_late => Err(ApiError::overloaded("timed out before this item's turn")),
                operation => operation,
            });
        }
        let mut runner = new_runner(bytes);
        let replies = runner.run(operations).await;
        has_effect |= runner.has_effect;
        let fails_batch = |error: &&ApiError| {
            (error.is_no_leader && !has_effect) || error.denial == Some(Denial::Unauthenticated)
        };
        let mut errors = replies.iter().filter_map(|reply| reply.as_ref().err());
        if let Some(error) = errors.find(fails_batch) {
            return Err(error.clone());
        }
        output.push_segment(routes, replies);
    }
    Ok(())
}

/// Starts a segment at each item that names the job of an earlier item, other than by repeating the
/// same kind of operation, which the log orders.
fn segment_lengths(items: &[Item]) -> Vec<usize> {
    let mut kinds: HashMap<&str, Discriminant<Operation>> = HashMap::with_capacity(items.len());
    let (mut lengths, mut length, mut follows_large) = (Vec::new(), 0, false);
    for item in items {
        if let Ok(operation) = &item.operation {
            let (kind, (job, parent)) = (discriminant(operation), named_jobs(operation));
            let is_large = item.bytes > SHARED_ITEM_BYTES_MAX;
            let is_dependent = parent.is_some_and(|parent| kinds.contains_key(parent))
                || job.is_some_and(|job| kinds.get(job).is_some_and(|it| *it != kind));
            if length > 0 && (is_dependent || is_large || follows_large) {
                lengths.push(length);
                length = 0;
                kinds.clear();
            }
            kinds.extend(job.map(|job| (job, kind)));
            follows_large = is_large;
        }
        length += 1;
    }
    lengths.push(length);
    lengths
}

/// The operation's own job, and the workflow job that it submits from.
fn named_jobs(operation: &Operation) -> (Option<&str>, Option<&str>) {
    match operation {
        Operation::Submit(it) => {
            let request = &it.job.request;
            (
                Some(&request.id),
                request.parent.as_ref().map(|it| &*it.job),
            )
        }
        Operation::UseQuota(it) => (it.request.id.as_deref(), None),
        Operation::TakeRate(_) => (None, None),
        Operation::Confirm(job, _)
        | Operation::Heartbeat(job, _)
        | Operation::Complete(job, _)
        | Operation::Cancel(job, _)
        | Operation::Withdraw(Withdrawal { job, .. })
        | Operation::Rerun(job) => (Some(job), None),
    }
}

/// A response or problem with a job repeats its parameters, so it can be far larger than its item.
fn params_bytes(state: &ClusterState, items: &[Item]) -> usize {
    let (mut total, mut largest) = (0, 0);
    for operation in items.iter().filter_map(|item| item.operation.as_ref().ok()) {
        total += match operation {
            Operation::Submit(it) => {
                let bytes = it.job.params_len(state);
                largest = largest.max(bytes);
                bytes
            }
            Operation::UseQuota(_) | Operation::TakeRate(_) => 0,
            Operation::Confirm(job, _)
            | Operation::Heartbeat(job, _)
            | Operation::Complete(job, _)
            | Operation::Cancel(job, _)
            | Operation::Withdraw(Withdrawal { job, .. })
            | Operation::Rerun(job) => {
                // An unknown job may be one that an earlier item submits.
                let view = state.job(job);
                view.map_or(largest, |view| view.params.map_or(0, <[u8]>::len))
            }
        };
    }
    total
}

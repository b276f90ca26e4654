//! The worker poll: heartbeat, reports and job delivery in one request (S13, S14, S41, S42).
//!
//! A poll renews the lease, commits its confirmations and completions ([`reports`]), and waits
//! until there are attempts to offer or stop ([`updates`]), or output to ask for ([`live`]). An idle poll renews the lease just
//! before the response. By then a quorum has usually confirmed the leader anyway, so thousands of
//! idle workers cause no extra round trips.
//!
//! Offers are not committed. A `starting` attempt is offered until it is confirmed, so a lost
//! response is harmless and the worker discards duplicates. An attempt that a completion has confirmed in
//! advance is offered until a poll lists it (S238), and so is one that the worker is to hold ahead ([`run_ahead`]).
//!
//! The leader keeps a poll history (`state::polls`) for the duration of its term. It decides only
//! when to respond and when an attempt is missing, that is, unlisted in two consecutive polls.
//!
//! Delayed polls can arrive out of order and do not list attempts confirmed since, so they must not
//! end anything. Workers number their polls, and an out-of-order poll is not checked for missing
//! attempts. An attempt confirmed before this leader's first poll from the worker is missing only
//! after a full lease. By then a connected worker has listed it, and a disconnected one has stopped
//! it, because its lease counts from the time of sending (S41, S42).
//!
//! # Caveats
//!
//! - `holds` dates from when the poll was sent, so a long poll can repeat an offer that another
//!   poll has delivered since.
//! - A worker that does not number its polls must have only one in flight.
//! - Each notification scans all of the worker's attempts, up to 100,000, under the replica's lock.

mod live;
mod reports;
pub(super) mod requeues;
mod run_ahead;
mod standby;
mod updates;

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::servers::{AttemptRef, CompletedAttempt, PollResponse, WorkerPoll};
use fermata_pool::command::{COMMANDS_PER_ENTRY_MAX, Command, Term};
use fermata_pool::id::check_id;
use fermata_replica::Leadership;
use http::StatusCode;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use self::reports::{Renewal, Reports};
use crate::convert::from_api;
use crate::convert::triggers::add_local_due_time;
use crate::protocol::deadline::Deadline;
use crate::protocol::deferred::Deferred;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;
use crate::state::polls::{Poll, PollWait, RESEND_MS, Registration, Updates, attempt_ref};
use crate::telemetry::trace_context::TracedPoll;

pub(crate) async fn poll(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    Id(worker): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<WorkerPoll>,
) -> Result<Deferred, ApiError> {
    let mut leadership = app.replica.leadership();
    let term = term(&leadership.borrow_and_update())
        .ok_or_else(|| ApiError::no_leader("this node is not the leader"))?;
    // The response names these jobs even if they are unknown, so their ids must be bounded.
    for (field, attempts) in [("holds", &body.holds), ("no_retry", &body.no_retry)] {
        for (position, listed) in attempts.iter().enumerate() {
            check_id("job", &listed.job)
                .map_err(|error| from_api::invalid(error.under(&format!("{field}[{position}]"))))?;
        }
    }
    let ended = body.completed.iter().map(attempt_of).collect();
    let holder = from_api::holder(&worker, body.incarnation);
    app.claim_worker(&principal, deadline, &holder).await?;
    if let Some(lease) = app.replica.read(|state| standby::lease(state, &holder)) {
        return Ok(Deferred::new(standby::respond(
            app,
            lease,
            PollWait::new(body.wait_ms, deadline),
        )));
    }
    // A lost offer is repeated in the newest poll, which the leader can tell only by its number.
    let may_take_next = body.number.is_some() && !body.draining && !body.busy;
    let poll = Poll {
        takes_next: may_take_next && body.completed.iter().any(|it| it.take_next),
        runs_ahead: may_take_next && body.run_ahead,
        arrival: app.replica.worker_came(&holder),
        hold: PollWait::new(body.wait_ms, deadline),
        holder,
        incarnation: body.incarnation,
        number: body.number,
        term,
        holds: mem::take(&mut body.holds).into_iter().collect(),
        ended,
        lease: body.lease_ms.map(Duration::from_millis),
        draining: body.draining,
        worker,
    };
    app.receive_live(&poll, &body.output, &body.progress);
    let sender = |attributes: &_| app.reporter_attribute(&principal, attributes);
    let format = app.replica.applied_format();
    let ahead = (app.replica).read(|state| run_ahead::command(state, &app.polls, &poll, &body));
    let mut reports = Reports::read(&poll, body.started, body.completed, sender, format)?;
    reports.ahead = ahead;
    reports.status = app.replica.read(|state| {
        let status = requeues::commands(state, &poll, body.requeue, &body.no_retry);
        [status, run_ahead::returns(state, &poll, &body.returned)].concat()
    });
    // Register before committing the reports, so that older polls are recognized as outdated.
    let registration = app.register(&poll);
    let busy = app.replica.read(|state| poll.busy_change(state, body.busy));
    reports
        .status
        .extend(busy.filter(|_| app.polls.is_newest(&poll)));
    if poll.acknowledges_shorter_lease() && app.polls.is_newest(&poll) {
        // On failure, the next poll repeats the acknowledgement.
        let told = app.replica.worker_told(poll.holder.clone(), poll.arrival);
        let told = timeout_at(deadline.at, Box::pin(told)).await;
        if !matches!(told, Ok(Ok(()))) {
            tracing::debug!(?told, server = poll.worker, "cannot shorten the lease");
        }
    }
    // Urgent polls renew the lease now. Idle polls renew it when they respond, by which time a
    // quorum has usually confirmed the leader anyway.
    let has_reports = !reports.is_empty() || !body.no_retry.is_empty();
    let is_awaited = has_reports || poll.draining || poll.hold.is_short();
    let reported = if is_awaited || !poll.arrival.is_known {
        let mut renewal = Box::pin(app.commit_reports_of(&principal, &poll, reports)).await?;
        if !body.no_retry.is_empty() {
            renewal.no_retry = (app.replica)
                .read(|state| requeues::results_of_declines(state, &poll.worker, body.no_retry));
        }
        Some(renewal)
    } else {
        None
    };
    // A new incarnation is only known after its first poll has been committed.
    if registration.or_else(|| app.register(&poll)) == Some(Registration::First) {
        // End the long polls of the previous incarnation.
        app.notifications.workers.wake(&poll.worker);
    }
    let deferred = async move {
        let answered = app.finish_poll(&principal, &poll, reported, &slot, &mut leadership);
        let mut response = answered.await.unwrap_or_else(ApiError::into_response);
        app.set_leader_headers(response.headers_mut());
        response
    };
    Ok(Deferred::new(deferred))
}

impl Renewal {
    fn into_body(self, updates: Updates) -> PollResponse {
        let mut body = PollResponse::default();
        body.lease_ms = millis(self.lease.whole());
        body.server_timeout_ms = millis(self.lease.worker_timeout);
        body.started = self.started;
        body.completed = self.completed;
        body.no_retry = self.no_retry;
        body.stop = updates.stop;
        body.drain = updates.drain;
        body.launches = updates.submissions;
        body
    }
}

impl AppState {
    fn register(&self, poll: &Poll) -> Option<Registration> {
        self.replica.read(|state| self.polls.register(poll, state))
    }

    /// Waits for updates and builds the response.
    async fn finish_poll(
        &self,
        principal: &Principal,
        poll: &Poll,
        reported: Option<Renewal>,
        slot: &RequestSlot,
        leadership: &mut watch::Receiver<Leadership>,
    ) -> Result<Response, ApiError> {
        let lease = reported
            .as_ref()
            .map_or(poll.arrival.lease, |renewal| renewal.lease);
        // Boxed so that waiting polls do not keep memory for finished steps.
        Box::pin(self.end_missing(poll)).await?;
        let until = match &reported {
            Some(renewal) if renewal.has_results() => Instant::now(),
            Some(_) => poll.hold.until(lease, Duration::ZERO),
            None => self.polls.coalesce_timeout(
                poll.hold
                    .until(lease, self.replica.timers().request_timeout()),
            ),
        };
        let updates = self.wait_for_updates(poll, slot, leadership, until).await?;
        // Another owner's key may have listed the worker's id during the wait (S108).
        if let (Some(key), Some(_)) = (&principal.key, &principal.restrictions)
            && !updates.submissions.is_empty()
        {
            self.replica
                .read(|state| state.authorize_membership(key, &poll.worker))
                .map_err(|fault| ApiError::forbidden_field(key, fault))?;
        }
        let renewal = match reported {
            Some(renewal) => renewal,
            None => Box::pin(self.renew_lease(poll)).await?,
        };
        self.polls.record_sent(poll, &updates, Instant::now());
        let mut body = renewal.into_body(updates);
        body.places = (self.replica).read(|state| state.places_to_run_ahead(&poll.worker));
        body.follow = self.ask_for_output(poll, &body.launches);
        Ok(json(StatusCode::OK, &TracedPoll::new(self, body)))
    }

    /// Renews the worker's lease at the end of a long poll (S41).
    async fn renew_lease(&self, poll: &Poll) -> Result<Renewal, ApiError> {
        let renewed = self
            .replica
            .worker_heard_at(poll.holder.clone(), poll.arrival);
        let lease = timeout(self.replica.timers().request_timeout(), renewed).await;
        let lease = lease.map_err(|_| ApiError::quorum_timeout())??;
        Ok(Renewal::without_reports(lease))
    }

    /// Ends `active` attempts that are missing, and refunds those that a draining worker has not received.
    async fn end_missing(&self, poll: &Poll) -> Result<(), ApiError> {
        let unlisted = self.replica.read(|state| poll.unlisted(state));
        let mut commands: Vec<Command> = self
            .polls
            .missing(poll, unlisted, Instant::now())
            .into_iter()
            .take(COMMANDS_PER_ENTRY_MAX)
            .map(|AttemptRef { job, attempt }| Command::AttemptMissing {
                job: job.into(),
                attempt,
                from: poll.holder.clone(),
            })
            .collect();
        // The drain is committed by now, so no further attempt can be confirmed in advance.
        if poll.draining {
            let unreceived =
                |state: &_| requeues::unreceived(state, &poll.holder, |it| poll.lists(it));
            commands.extend(self.replica.read(unreceived));
        }
        // A rejection means that the attempt has ended in the meantime.
        self.propose_all(poll.hold.deadline, commands).await?;
        Ok(())
    }

    /// Only a new poll brings a worker back online (S55), so it must not be kept waiting.
    fn is_offline(&self, poll: &Poll) -> bool {
        self.replica.read(|state| {
            state
                .worker(&poll.worker)
                .is_some_and(|worker| !worker.online)
        })
    }

    /// Waits for new updates, at most until `until`.
    async fn wait_for_updates(
        &self,
        poll: &Poll,
        slot: &RequestSlot,
        leadership: &mut watch::Receiver<Leadership>,
        until: Instant,
    ) -> Result<Updates, ApiError> {
        let listener = self.notifications.workers.listen(&poll.worker);
        let mut closing = self.closing.clone();
        let mut is_held = false;
        loop {
            let notified = listener.next();
            // An older poll cannot list what a later one has taken, and would only deliver it twice.
            let has_asked = poll.takes_next || poll.runs_ahead;
            let offers_next = !poll.draining && (has_asked || self.polls.is_newest(poll));
            let mut updates = self
                .replica
                .read(|state| poll.updates(state, &self.start_actions, offers_next))?;
            for offer in &mut updates.submissions {
                add_local_due_time(&self.replica, offer);
            }
            let now = Instant::now();
            let is_new = !updates.is_empty() && self.polls.is_new(poll, &updates, now);
            let until = (self.outputs)
                .ask_at(&poll.worker, now)
                .map_or(until, |at| at.min(until));
            let is_over = is_new || updates.needs_newer_poll || self.is_offline(poll);
            if is_over || now >= until || *closing.borrow() {
                return Ok(updates);
            }
            if !is_held {
                slot.hold_with_body()?;
                is_held = true;
            }
            let retry_at = if updates.is_empty() {
                until
            } else {
                until.min(now + Duration::from_millis(RESEND_MS))
            };
            tokio::select! {
                () = notified => {}
                () = sleep_until(retry_at) => {}
                _ = closing.changed() => {}
                changed = leadership.changed() => {
                    if changed.is_err() || term(&leadership.borrow_and_update()) != Some(poll.term) {
                        let detail = "leadership was lost during the long poll";
                        return Err(ProblemDetails::new(ErrorCode::NoLeader, detail).into());
                    }
                }
            }
        }
    }
}

fn term(leadership: &Leadership) -> Option<Term> {
    match leadership {
        Leadership::Leader { term } => Some(*term),
        Leadership::Follower { .. } | Leadership::Unknown => None,
    }
}

fn attempt_of(ended: &CompletedAttempt) -> AttemptRef {
    attempt_ref(&ended.job, ended.attempt)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

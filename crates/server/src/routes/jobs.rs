//! Routes of jobs and their attempts.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::children::{ChildrenQuery, SpawnRequest, StepResults};
use fermata_api::failures::{DismissProgress, DismissRequest, Failures, FailuresQuery};
use fermata_api::incidents::{CancelProgress, CancelRequest, RetryProgress, RetryRequest};
use fermata_api::jobs::{
    AttemptAnswer, Batch, BatchResponse, CancelOptions, CompletionReport, HeartbeatRequest, Job,
    JobQuery, JobSearch, Launch, LaunchQuery, MinimalBatchResponse, MinimalJob, PromoteOptions,
    StartedRequest, WithdrawRequest,
};
use fermata_api::live::{JobOutput, OutputQuery};
use fermata_api::routes;
use fermata_api::why::{DryRunResponse, Explanation};

use super::route::{Route, get, post};
use crate::handlers::jobs::{
    attempts, bulk_cancel, children, completion, failures, output, promote, read, rerun, spawn,
    submit, why, withdraw,
};
use crate::middleware::auth::policy::Access::{Admin, Executor, Submitter, Viewer, Worker};
use crate::middleware::generated_ids;
use crate::middleware::leader_forwarding::{
    LeaderHandler, Preconditions, ResponseMode, route_to_leader,
};
use crate::middleware::long_poll::long_poll;
use crate::openapi::schemas::{inline, of, page};
use crate::protocol::request::BoxedRequest;
use crate::state::AppState;

const TIMED_OUT: &str = "`timeout_s` passed first. The body has the current state.";

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(routes::JOBS, Submitter, submit_on_leader)
            .filtered()
            .local()
            .describe("launch_job", "Submit a job or a batch", |it| {
                it.query(inline::<LaunchQuery>)
                    .body(
                        &[of::<Launch>, of::<Batch>],
                        r#"{"id": "sync-43", "event": "sync", "params": {"account": 43}}"#,
                    )
                    .response(
                        200,
                        "The results of a batch, or the prediction of a dry run.",
                        &[
                            of::<BatchResponse>,
                            of::<Explanation>,
                            of::<DryRunResponse>,
                            of::<MinimalBatchResponse>,
                        ],
                    )
                    .response(
                        201,
                        "The job was started, queued or delayed.",
                        &[of::<Job>, of::<MinimalJob>],
                    )
                    .response(202, TIMED_OUT, &[of::<Job>])
                    .headers(
                        &["Idempotency-Key", "Prefer", "traceparent"],
                        &["Preference-Applied", "RateLimit", "RateLimit-Policy"],
                    )
                    .errors(&[429])
            }),
        get(routes::JOBS, Viewer, read::list)
            .filtered()
            .describe("list_jobs", "List jobs", |it| {
                it.query(inline::<JobSearch>).ok(&[page::<Job>])
            }),
        get(routes::JOB, Viewer, read::get)
            .filtered()
            .waits_for_job()
            .describe("get_job", "Get or wait for a job", |it| {
                it.query(inline::<JobQuery>)
                    .ok(&[of::<Job>])
                    .response(202, TIMED_OUT, &[of::<Job>])
            }),
        post(routes::JOB_STARTED, Executor, attempts::started)
            .filtered()
            .describe(
                "confirm_job",
                "Confirm an attempt before running it",
                |it| {
                    it.body(&[of::<StartedRequest>], r#"{"attempt": 1}"#)
                        .ok(&[of::<AttemptAnswer>])
                },
            ),
        post(routes::JOB_HEARTBEAT, Executor, attempts::heartbeat)
            .filtered()
            .describe("renew_job", "Renew a caller's lease", |it| {
                it.optional_body(&[of::<HeartbeatRequest>], r#"{"attempt": 1}"#)
                    .ok(&[of::<AttemptAnswer>])
            }),
        post(routes::JOB_COMPLETED, Executor, completion::completed)
            .filtered()
            .describe("complete_job", "Report the result of an attempt", |it| {
                it.body(&[of::<CompletionReport>], r#"{"attempt": 1, "code": 0}"#)
                    .ok(&[of::<Job>])
            }),
        post(routes::JOB_WITHDRAW, Submitter, withdraw::withdraw)
            .filtered()
            .describe("withdraw_job", "Give up an unused permit", |it| {
                it.optional_body(&[of::<WithdrawRequest>], r#"{"quota": "openai"}"#)
                    .ok(&[of::<Job>])
            }),
        post(routes::JOB_CANCEL, Submitter, attempts::cancel)
            .filtered()
            .describe("cancel_job", "Cancel a job", |it| {
                it.optional_body(&[of::<CancelOptions>], r#"{"force": false}"#)
                    .ok(&[of::<Job>])
            }),
        get(routes::JOB_OUTPUT, Viewer, output::get)
            .filtered()
            .long_poll()
            .background()
            .describe("get_output", "Follow a job's output", |it| {
                it.query(inline::<OutputQuery>).ok(&[of::<JobOutput>])
            }),
        get(routes::JOB_WHY, Viewer, why::get).filtered().describe(
            "explain_job",
            "Explain why a job waits",
            |it| it.ok(&[of::<Explanation>]),
        ),
    ]
}

/// Routes of a job's children, and of the steps that a step reads.
pub(super) fn child_routes() -> Vec<Route> {
    vec![
        post(routes::JOB_CHILDREN, Worker, spawn::spawn)
            .filtered()
            .describe("spawn_children", "Add children to a running attempt", |it| {
                it.body(
                    &[of::<SpawnRequest>],
                    r#"{"attempt": 1, "offset": 0, "children": [{"event": "sync", "tenant": "acme"}]}"#,
                )
                .no_content()
            }),
        get(routes::JOB_CHILDREN, Viewer, children::list)
            .filtered()
            .describe("list_children", "List a job's children with their values", |it| {
                it.query(inline::<ChildrenQuery>).ok(&[page::<Job>])
            }),
        get(routes::JOB_STEPS, Viewer, children::steps)
            .filtered()
            .describe("get_steps", "Get the results of the steps before a step", |it| {
                it.ok(&[of::<StepResults>])
            }),
    ]
}

/// Routes that rerun or promote jobs, or cancel many.
pub(super) fn incident_routes() -> Vec<Route> {
    vec![
        post(routes::JOB_RETRY, Submitter, rerun::one)
            .filtered()
            .describe(
                "retry_job",
                "Rerun a job that failed or was aborted",
                |it| {
                    it.response(
                        200,
                        "The job was rerun before. The body has that rerun.",
                        &[of::<Job>],
                    )
                    .response(201, "The rerun.", &[of::<Job>])
                    .errors(&[429])
                },
            ),
        post(routes::JOB_PROMOTE, Submitter, promote::promote)
            .filtered()
            .describe("promote_job", "Move a waiting job to the front", |it| {
                it.optional_body(&[of::<PromoteOptions>], r#"{"priority": 10}"#)
                    .ok(&[of::<Job>])
            }),
        post(routes::RETRY, Submitter, rerun::step)
            .filtered()
            .describe("retry_jobs", "Rerun matching jobs", |it| {
                it.body(
                    &[of::<RetryRequest>],
                    r#"{"event": "sync", "result": "failed"}"#,
                )
                .ok(&[of::<RetryProgress>])
            }),
        get(routes::FAILURES, Viewer, failures::list)
            .filtered()
            .describe("list_failures", "Group failed jobs by their error", |it| {
                it.query(inline::<FailuresQuery>).ok(&[of::<Failures>])
            }),
        post(routes::DISMISS, Submitter, failures::dismiss)
            .filtered()
            .describe("dismiss_failures", "Dismiss matching failures", |it| {
                it.body(&[of::<DismissRequest>], r#"{"event": "sync"}"#)
                    .ok(&[of::<DismissProgress>])
            }),
        post(routes::CANCEL, Admin, bulk_cancel::step).describe(
            "cancel_jobs",
            "Cancel matching jobs",
            |it| {
                it.body(
                    &[of::<CancelRequest>],
                    r#"{"pool": "cap:salesforce", "state": "queued"}"#,
                )
                .ok(&[of::<CancelProgress>])
            },
        ),
    ]
}

/// The busiest route does its own waiting and forwarding, composed statically.
async fn submit_on_leader(State(app): State<AppState>, request: BoxedRequest) -> Response {
    let app = &app;
    let (mode, conditions) = (ResponseMode::Immediate, Preconditions::Unsupported);
    let routed = |request| route_to_leader(app, mode, conditions, request, SubmitHandler);
    long_poll(app, request, |request| {
        generated_ids::assign(request, routed)
    })
    .await
}

/// Borrows the request, which saves the copy that other handlers get.
struct SubmitHandler;

impl LeaderHandler for SubmitHandler {
    async fn run(&self, app: &AppState, request: &BoxedRequest) -> Response {
        submit::submit(app, request).await.into_response()
    }
}

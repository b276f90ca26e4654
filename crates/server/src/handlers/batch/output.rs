//! Writes the responses of a batch into one buffer, and counts them.

use axum::body::Body;
use axum::response::Response;
use fermata_api::batch::TightestRate;
use fermata_api::headers::JSON;
use fermata_api::problem::ProblemDetails;
use fermata_pool::time::Instant;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use serde::Serialize;

use crate::convert::rejections::unknown_job;
use crate::convert::summary;
use crate::convert::visibility::Visibility;
use crate::handlers::jobs::submit::response::{Form, mark_minimal};
use crate::handlers::operation::Reply;
use crate::handlers::takes::quota::SharedUse;
use crate::protocol::response::{ApiError, denial_body};
use crate::state::AppState;

/// Fits the summary of a job that has started.
const ITEM_BYTES_TYPICAL: usize = 160;

/// The JSON form of `ItemResponse`, with a body that is not serialized yet.
#[derive(Serialize)]
struct Written<'a, T> {
    status: u16,
    body: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<TightestRate<'a>>,
}

/// The minimal body of a take or charge.
#[derive(Default, Serialize)]
struct Granted {
    #[serde(skip_serializing_if = "Option::is_none")]
    granted: Option<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

pub(super) struct Output<'a> {
    app: &'a AppState,
    visibility: Visibility,
    form: Form,
    json: Vec<u8>,
    /// The time of the current segment's responses. The clock has a lock, so it is read only once.
    at: Instant,
    /// The number of items by route and status.
    counts: Vec<((&'static str, u16), u64)>,
}

impl<'a> Output<'a> {
    pub(super) fn new(app: &'a AppState, visibility: Visibility, form: Form, items: usize) -> Self {
        let mut json = Vec::with_capacity((items + 1) * ITEM_BYTES_TYPICAL);
        json.extend_from_slice(b"{\"responses\":[");
        Self {
            app,
            visibility,
            form,
            json,
            at: Instant::EPOCH,
            counts: Vec::new(),
        }
    }

    pub(super) fn push_segment(
        &mut self,
        routes: Vec<&'static str>,
        replies: Vec<Result<Reply, ApiError>>,
    ) {
        self.at = self.app.replica.now();
        for (route, reply) in routes.into_iter().zip(replies) {
            self.push(route, reply);
        }
    }

    fn push(&mut self, route: &'static str, reply: Result<Reply, ApiError>) {
        if !self.counts.is_empty() {
            self.json.push(b',');
        }
        let listed = match &reply {
            Ok(Reply::Takes(takes)) => Some(takes.statuses()),
            _ => None,
        };
        let status = match reply.and_then(|reply| self.write_reply(reply)) {
            Ok(status) => status,
            Err(error) => self.write_error(&error),
        };
        for &status in listed.as_deref().unwrap_or(&[status]) {
            self.count(route, status);
        }
    }

    fn count(&mut self, route: &'static str, status: u16) {
        match self.counts.iter_mut().find(|it| it.0 == (route, status)) {
            Some((_, count)) => *count += 1,
            None => self.counts.push(((route, status), 1)),
        }
    }

    /// Also counts each item, and each take of a list, as a request to its own route.
    pub(super) fn into_response(mut self) -> Response {
        for ((route, status), count) in self.counts {
            let status = status.to_string();
            let requests = &self.app.metrics.requests;
            let labels = ["POST", route, status.as_str()];
            requests.with_label_values(&labels).inc_by(count);
        }
        self.json.extend_from_slice(b"]}");
        let mut response = Response::new(Body::from(self.json));
        let media_type = HeaderValue::from_static(JSON);
        response.headers_mut().insert(CONTENT_TYPE, media_type);
        match self.form {
            Form::Full => response,
            Form::Minimal => mark_minimal(response),
        }
    }

    /// Writes nothing if it fails.
    fn write_reply(&mut self, reply: Reply) -> Result<u16, ApiError> {
        let (app, ok) = (self.app, StatusCode::OK);
        let is_minimal = self.form == Form::Minimal;
        Ok(match reply {
            Reply::Submitted(submitted) if is_minimal => {
                let job = app.submission_summary(&submitted, &self.visibility)?;
                self.write(StatusCode::CREATED, &job)
            }
            Reply::Submitted(submitted) => {
                let job = app.submitted_job(&submitted, &self.visibility)?;
                self.write(StatusCode::CREATED, &job)
            }
            Reply::Job(id, warnings) => self.write_job(ok, &id, warnings)?,
            Reply::Rerun(id, _) if is_minimal => {
                self.write_job(StatusCode::CREATED, &id, Vec::new())?
            }
            Reply::Rerun(id, warning) => {
                let job = app.new_rerun(&id, warning, &self.visibility)?;
                self.write(StatusCode::CREATED, &job)
            }
            // It was queued, so it is missing only if its retention is over already.
            Reply::Waiting(id) => self
                .write_job(StatusCode::ACCEPTED, &id, Vec::new())
                .map_err(|_| ApiError::unknown())?,
            Reply::Takes(takes) => {
                let (status, body) = takes.into_body(app, self.form);
                self.write(status, &body)
            }
            Reply::Attempt(answer) => self.write(ok, &answer),
            Reply::Charged(shared, granted) if is_minimal => {
                let warnings = app.cost_warnings(&shared.request);
                self.write_use(ok, &Granted { granted, warnings }, &shared)
            }
            Reply::Charged(shared, granted) => {
                self.write_use(ok, &app.receipt(&shared.request, granted), &shared)
            }
            Reply::Rate(_, Ok(())) if is_minimal => self.write(ok, &Granted::default()),
            Reply::Denied(shared, problem) => {
                self.write_use(problem.code.status(), &*problem, &shared)
            }
            Reply::Rate(take, result) => {
                let view = app.rate_body(&take, result).0?;
                self.write(ok, &view)
            }
        })
    }

    fn write_job(
        &mut self,
        status: StatusCode,
        id: &str,
        warnings: Vec<String>,
    ) -> Result<u16, ProblemDetails> {
        if self.form == Form::Full {
            let mut job = self.app.job(id, &self.visibility)?;
            job.warnings = warnings;
            return Ok(self.write(status, &job));
        }
        let replica = &self.app.replica;
        let job = replica.read(|state| Some(summary::job(state, &state.job(id)?)));
        let mut job = job.ok_or_else(|| unknown_job(id))?;
        job.warnings = warnings;
        Ok(self.write(status, &job))
    }

    fn write_error(&mut self, error: &ApiError) -> u16 {
        let Some(denial) = error.denial else {
            return self.write_problem(&error.problem);
        };
        let (status, body) = denial_body(denial, &error.problem);
        self.write(status, &body)
    }

    fn write_problem(&mut self, problem: &ProblemDetails) -> u16 {
        self.write(problem.code.status(), problem)
    }

    fn write_use<T: Serialize>(
        &mut self,
        status: impl Into<u16>,
        body: &T,
        shared: &SharedUse,
    ) -> u16 {
        let rate = shared.tightest_rate(self.app, self.at);
        let status = status.into();
        self.write_item(&Written { status, body, rate })
    }

    fn write<T: Serialize>(&mut self, status: impl Into<u16>, body: &T) -> u16 {
        let (status, rate) = (status.into(), None);
        self.write_item(&Written { status, body, rate })
    }

    fn write_item<T: Serialize>(&mut self, item: &Written<'_, T>) -> u16 {
        let start = self.json.len();
        let Err(error) = serde_json::to_writer(&mut self.json, item) else {
            return item.status;
        };
        tracing::error!(%error, "cannot serialize the response");
        self.json.truncate(start);
        self.json.extend_from_slice(br#"{"status":500,"body":{}}"#);
        500
    }
}

//! Carries W3C trace context from a submission to the worker that runs the job (S61).

use fermata_api::servers::PollResponse;
use fermata_api::trace::PollTraces;
use fermata_pool::trace::TraceContext;
use http::HeaderMap;
use serde::Serialize;

use crate::protocol::header_names::TRACEPARENT;
use crate::state::AppState;

/// Reads `traceparent`. An invalid or repeated header counts as absent.
pub(crate) fn of_headers(headers: &HeaderMap) -> Option<TraceContext> {
    let mut values = headers.get_all(TRACEPARENT).iter();
    let only = values.next().filter(|_| values.next().is_none())?;
    TraceContext::parse(only.to_str().ok()?)
}

/// A poll response with the trace contexts of the jobs that it confirms.
#[derive(Serialize)]
pub(crate) struct TracedPoll {
    #[serde(flatten)]
    answer: PollResponse,
    #[serde(flatten)]
    traces: PollTraces,
}

impl TracedPoll {
    pub(crate) fn new(app: &AppState, answer: PollResponse) -> Self {
        let mut traces = PollTraces::default();
        let started = answer.started.iter().filter(|it| it.error.is_none());
        let offered = answer.launches.iter().filter(|it| it.confirmed);
        let mut confirmed = (started.map(|it| &it.job).chain(offered.map(|it| &it.job))).peekable();
        if confirmed.peek().is_some() {
            app.replica.read(|state| {
                traces.traceparents.extend(
                    confirmed.filter_map(|job| {
                        Some((job.clone(), state.trace_context(job)?.to_string()))
                    }),
                );
            });
        }
        Self { answer, traces }
    }
}

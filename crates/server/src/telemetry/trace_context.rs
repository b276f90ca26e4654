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
        if !answer.started.is_empty() {
            let confirmed = answer
                .started
                .iter()
                .filter(|result| result.error.is_none());
            app.replica.read(|state| {
                traces.traceparents.extend(confirmed.filter_map(|result| {
                    let context = state.trace_context(&result.job)?;
                    Some((result.job.clone(), context.to_string()))
                }));
            });
        }
        Self { answer, traces }
    }
}

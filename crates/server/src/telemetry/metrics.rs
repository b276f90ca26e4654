//! `GET /metrics`, in the Prometheus text format.

use std::fmt::Write;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_pool::Pool;
use fermata_pool::memory::MemoryUsage;
use fermata_pool::outcome::Reason;
use fermata_pool::query::Stats;
use fermata_replica::Role;
use http::header::CONTENT_TYPE;

use crate::state::AppState;

/// Reports the metrics of the local replica.
pub(crate) async fn metrics(State(app): State<AppState>) -> Response {
    let text = app.metrics();
    let media_type = [(CONTENT_TYPE, "text/plain; version=0.0.4")];
    (media_type, text).into_response()
}

impl AppState {
    fn metrics(&self) -> String {
        let mut text = Text::default();
        self.node_metrics(&mut text);
        job_metrics(&self.replica.read(|pool| pool.stats().clone()), &mut text);
        memory_metrics(self.replica.read(Pool::memory), &mut text);
        text.0
    }

    fn node_metrics(&self, text: &mut Text) {
        let status = self.replica.status();
        let (calls, held) = self.capacity.taken();
        let index = |index: Option<u64>| index.unwrap_or(0);
        let is_leader = u64::from(status.role == Role::Leader);
        for (name, help, value) in [
            ("edge_calls", "Requests in progress.", calls as u64),
            ("edge_held", "Open long polls.", held as u64),
            ("raft_term", "Term of this node.", status.term),
            ("raft_is_leader", "1 if this node is the leader.", is_leader),
            (
                "raft_last_log_index",
                "Last index of the log.",
                index(status.last_log),
            ),
            (
                "raft_committed_index",
                "Last index known to be committed.",
                index(status.committed),
            ),
            (
                "raft_applied_index",
                "Last index that was applied.",
                index(status.applied),
            ),
        ] {
            text.head(name, "gauge", help);
            text.line(name, "", value);
        }
    }
}

fn memory_metrics(usage: MemoryUsage, text: &mut Text) {
    for (name, help, value) in [
        (
            "memory_budget_bytes",
            "Memory budget for jobs.",
            usage.budget_bytes,
        ),
        (
            "memory_used_bytes",
            "Size of all jobs.",
            Some(usage.used_bytes),
        ),
        (
            "memory_unfinished_bytes",
            "Size of unfinished jobs.",
            Some(usage.unfinished_bytes),
        ),
    ] {
        if let Some(value) = value {
            text.head(name, "gauge", help);
            text.line(name, "", value);
        }
    }
}

/// These counters are cluster-wide and restart when an operator resets them.
fn job_metrics(stats: &Stats, text: &mut Text) {
    for (name, help, value) in [
        ("jobs_launched", "Jobs launched.", stats.launched),
        ("attempts_started", "Attempts started.", stats.started),
        ("attempts_confirmed", "Attempts confirmed.", stats.confirmed),
        ("attempts_put_back", "Attempts requeued.", stats.put_back),
        (
            "jobs_queued_by_rate",
            "Jobs queued by a rate limit.",
            stats.queued_by_rate,
        ),
    ] {
        text.head(name, "counter", help);
        text.line(name, "", value);
    }
    text.head("jobs_ended", "counter", "Jobs ended, by result.");
    let aborted = Reason::ALL.into_iter().map(Reason::code).zip(stats.aborted);
    let ended = [("succeeded", stats.succeeded), ("failed", stats.failed)];
    for (end, count) in ended.into_iter().chain(aborted) {
        text.line("jobs_ended", &format!("{{end=\"{end}\"}}"), count);
    }
    text.head(
        "rate_decisions",
        "counter",
        "Rate limit decisions, by outcome.",
    );
    for (outcome, count) in [
        ("acquired", stats.acquired),
        ("skipped", stats.skipped),
        ("throttled", stats.throttled),
    ] {
        let label = format!("{{outcome=\"{outcome}\"}}");
        text.line("rate_decisions", &label, count);
    }
}

#[derive(Default)]
struct Text(String);

impl Text {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string does not fail.
        let _ = write!(
            self.0,
            "# HELP fermata_{name} {help}\n# TYPE fermata_{name} {kind}\n"
        );
    }

    fn line(&mut self, name: &str, labels: &str, value: u64) {
        let _ = writeln!(self.0, "fermata_{name}{labels} {value}");
    }
}

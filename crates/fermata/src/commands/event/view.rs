//! `fermata event list` and `show`: definitions with their status and last results.

use fermata_api::events::{EventDefinition, EventResult, StartAction};
use fermata_api::jobs::JobState;
use fermata_api::limits::{JobLimit, Limit};
use fermata_client::Client;

use super::quotas::Quotas;
use super::schedule;
use crate::commands::impact::unless_refused;
use crate::commands::pagination::{ListArgs, show_page};
use crate::config::time::now;
use crate::error::CommandError;
use crate::output::limits::limit;
use crate::output::printer::{Format, Printer, Tone};
use crate::output::table::{Cell, Line, cell, enabled, fields, maybe, of, table};
use crate::output::{flow, pauses};
use crate::text::json_name;

const DEDICATED: &str = "yes: workers without --event get its jobs only through targets";

pub(super) async fn list(
    client: &Client,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_events_with_status(&query).await)
        .await?;
    let quotas = Quotas::read(client, printer.format).await?;
    show_page(printer, &page, |printer| {
        let rows = Vec::from_iter(page.items.iter().map(|event| row(event, &quotas)));
        let heading = [
            "EVENT",
            "ENABLED",
            "STATUS",
            "RUNNING",
            "QUEUED",
            "LAST RESULT",
            "LAST SUCCESS",
            "NEXT RUN",
            "NOT RUN",
            "LIMITS",
            "TARGETS",
            "CATEGORY",
            "TITLE",
        ];
        table(printer, heading, &rows)
    })
}

/// JSON output has no list of results, so that it remains a valid file for `apply`.
pub(super) async fn show(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    let event = client.get_event_with_status(id).await?;
    let quotas = Quotas::read(client, printer.format).await?;
    let mut results = None;
    if printer.format == Format::Text && event.last_result.is_some() {
        results = unless_refused(client.event_results(id).await)?;
    }
    printer.show(&event, |printer| {
        let mut text = details(&event, &quotas, printer);
        text += &schedule::not_run_table(&event, printer);
        if let Some(results) = results {
            let rows = Vec::from_iter(results.items.iter().map(result_row));
            let heading = ["JOB", "RESULT", "STARTED", "ENDED", "RETRIES"];
            text += &format!("\n{}", table(printer, heading, &rows));
        }
        text
    })
}

fn row(event: &EventDefinition, quotas: &Quotas) -> [Cell; 13] {
    let quota = quotas.of(event.quota.as_deref(), &event.limits);
    let max = event.max.map(|max| format!("max {max}"));
    let limits = Vec::from_iter(max.into_iter().chain(summary(quota, &event.limits)));
    let last_result = event.last_result.as_ref().map(|it| {
        let (tone, text) = outcome(it);
        Cell::new(tone, format!("{text} at {}", it.ended_at))
    });
    let status = flow::status(event.condition.as_ref());
    [
        maybe(event.id.as_ref()),
        enabled(event.enabled),
        status,
        running(event).unwrap_or_default(),
        maybe(event.queued),
        last_result.unwrap_or_default(),
        maybe(event.last_success.as_ref().map(|it| it.ended_at)),
        maybe(schedule::next_run(event)),
        schedule::not_run(event).unwrap_or_default(),
        cell(limits.join("; ")),
        cell(event.targets.join(",")),
        maybe(event.category.as_ref()),
        maybe(event.title.as_ref()),
    ]
}

fn running(event: &EventDefinition) -> Option<Cell> {
    event.running.map(|count| of(count, event.max))
}

fn outcome(result: &EventResult) -> (Tone, String) {
    match (result.state, result.code, result.reason) {
        (JobState::Complete, Some(0), _) => (Tone::Good, "succeeded".to_owned()),
        (JobState::Complete, Some(code), _) => (Tone::Bad, format!("failed (code {code})")),
        (_, _, Some(reason)) => (Tone::Bad, format!("aborted ({})", json_name(&reason))),
        (state, _, None) => (Tone::Bad, json_name(&state)),
    }
}

fn job(result: &EventResult) -> String {
    let note = if result.expired { " (expired)" } else { "" };
    format!("{}{note}", result.job)
}

fn result_row(result: &EventResult) -> [Cell; 5] {
    let (tone, text) = outcome(result);
    [
        cell(job(result)),
        Cell::new(tone, text),
        maybe(result.started_at),
        cell(result.ended_at),
        cell(result.retries),
    ]
}

/// Splits a limit into what applies under a quota and what the quota replaces (S80).
fn under_quota(own: &Limit) -> (Option<String>, Option<String>) {
    match own {
        Limit::Job(job) if job.enabled => {
            let numbers = JobLimit {
                cap_key: None,
                weight: None,
                ..job.clone()
            };
            let replaced = (job.amount > 0 || job.rate > 0).then(|| limit(&numbers.into()));
            (job.weight.map(|it| format!("weight {it}")), replaced)
        }
        Limit::Queue(queue) if queue.enabled => (None, Some(limit(own))),
        _ => (Some(limit(own)), None),
    }
}

fn limits_in_effect(quota: Option<&str>, own: &[Limit]) -> Vec<String> {
    match quota {
        Some(_) => own.iter().filter_map(|it| under_quota(it).0).collect(),
        None => own.iter().map(limit).collect(),
    }
}

fn summary(quota: Option<&str>, own: &[Limit]) -> Vec<String> {
    let name = quota.map(|name| format!("quota {name}"));
    Vec::from_iter(name.into_iter().chain(limits_in_effect(quota, own)))
}

fn details(event: &EventDefinition, quotas: &Quotas, printer: Printer) -> String {
    let quota = quotas.of(event.quota.as_deref(), &event.limits);
    let mut lines = vec![
        ("event", Some(maybe(event.id.as_ref()))),
        ("title", event.title.as_ref().map(cell)),
        ("type", Some(cell(json_name(&event.r#type)))),
        ("run", event.run.map(|run| cell(json_name(&run)))),
        ("node_pools", event.node_pools.then(|| enabled(true))),
        ("enabled", Some(enabled(event.enabled))),
    ];
    lines.extend(status_lines(event));
    lines.extend(schedule::lines(event));
    lines.extend([
        ("revision", event.revision.map(cell)),
        ("category", event.category.as_ref().map(cell)),
        ("quota", quota.map(cell)),
        ("max", event.max.map(cell)),
        (
            "queue timeout",
            event.queue_timeout_s.map(|s| cell(format!("{s} s"))),
        ),
        ("priority", Some(cell(event.priority.get()))),
        ("targets", Some(cell(event.targets.join(", ")))),
        ("algo", Some(cell(json_name(&event.algo)))),
        (
            "resolve_limits",
            Some(cell(json_name(&event.resolve_limits))),
        ),
        ("inherit_rates", event.inherit_rates.map(enabled)),
        (
            "params",
            event.params.as_ref().map(|p| cell(p.as_json().to_owned())),
        ),
        ("on_start", event.on_start.as_ref().map(start_action)),
    ]);
    let in_effect = limits_in_effect(quota, &event.limits).into_iter();
    lines.extend(in_effect.map(|text| ("limit", Some(cell(text)))));
    lines.extend(event.limits.iter().filter_map(|own| {
        let (quota, replaced) = (quota?, under_quota(own).1?);
        let text = format!("{replaced}; quota {quota} applies instead");
        Some(("replaced", Some(Cell::new(Tone::Faint, text))))
    }));
    lines.extend(event.nodes.iter().map(|node| {
        let quota = quotas.of(node.quota.as_deref(), &node.limits);
        let after = (!node.after.is_empty()).then(|| format!("after {}", node.after.join(", ")));
        let params = node
            .params
            .as_ref()
            .map(|it| format!("params {}", it.as_json()));
        let targets = (!node.targets.is_empty()).then(|| format!("on {}", node.targets.join(", ")));
        let parts = after
            .into_iter()
            .chain(node.always.then(|| "always".to_owned()))
            .chain(targets)
            .chain(summary(quota, &node.limits))
            .chain(params);
        let text = format!(
            "{}: {} {}",
            node.id,
            node.event.as_deref().unwrap_or_default(),
            Vec::from_iter(parts).join("; ")
        );
        ("step", Some(cell(text.trim_end())))
    }));
    fields(printer, lines)
}

fn status_lines(event: &EventDefinition) -> Vec<Line> {
    let mut lines = match &event.condition {
        Some(condition) => flow::status_lines(Some(condition), now()),
        None => vec![(
            "status",
            event.pause.as_ref().map(|it| cell(pauses::sentence(it))),
        )],
    };
    let last_result = event.last_result.as_ref().map(|it| {
        let (tone, text) = outcome(it);
        Cell::new(tone, format!("{text} at {}, job {}", it.ended_at, job(it)))
    });
    let last_success = match &event.last_success {
        Some(it) => Some(cell(format!("{}, job {}", it.ended_at, job(it)))),
        None => last_result.as_ref().map(|_| cell("none")),
    };
    let reasons = event.condition.iter().flat_map(|it| &it.reasons);
    let is_new = |warning: &&String| reasons.clone().all(|it| it.message != **warning);
    let warnings = event.warnings.iter().filter(is_new);
    lines.extend(warnings.map(|it| ("warning", Some(Cell::new(Tone::Busy, it)))));
    lines.extend([
        ("dedicated", event.dedicated.then(|| cell(DEDICATED))),
        ("running", running(event)),
        ("queued", event.queued.map(cell)),
        ("last result", last_result),
        ("last success", last_success),
    ]);
    lines
}

fn start_action(action: &StartAction) -> Cell {
    let StartAction { url, timeout_s, .. } = action;
    let failing = json_name(&action.on_failure);
    cell(format!(
        "{url} (timeout {timeout_s} s, on failure: {failing})"
    ))
}

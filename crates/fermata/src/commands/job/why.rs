//! Formats `job why` and dry runs: the job's status, its gates and its earliest start.

use fermata_api::jobs::{AbortReason, Job, JobState};
use fermata_api::pools::{Override, Window};
use fermata_api::why::{Explanation, GateDetail, GateStatus, ServerRoom};
use fermata_client::{Client, ClientError};
use fermata_ids as ids;
use fermata_ids::amount::{number, part};

use super::{children, steps, view};
use crate::commands::impact::unless_refused;
use crate::config::time::after_s;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table};
use crate::output::{flow, limits, pauses};
use crate::text::{json_name, printable};

pub(super) async fn show(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    let why = client.explain_job(id).await?;
    let mut text = String::new();
    if printer.format == Format::Text {
        text = explain(client, &why, printer).await?;
        text.extend(why.step.as_ref().map(|step| steps::line(step, printer)));
        if let Some(job) = why.step.as_ref().and_then(|step| step.job.as_ref()) {
            text.push_str(&explain(client, &client.explain_job(job).await?, printer).await?);
        }
    }
    printer.show(&why, |_| text)
}

async fn explain(
    client: &Client,
    why: &Explanation,
    printer: Printer,
) -> Result<String, ClientError> {
    let mut text = details(why, printer);
    if why.child_counts.is_some() {
        return Ok(text + &explain_children(client, why, printer).await?);
    }
    let cause = cause_outside_gates(client, why).await?;
    text.extend(cause.map(|cause| held_because(&cause, printer)));
    Ok(text)
}

/// The progress of a parent's children, and why one of them has not ended.
async fn explain_children(
    client: &Client,
    why: &Explanation,
    printer: Printer,
) -> Result<String, ClientError> {
    let mut text = children::details(&client.get_job(&why.id).await?, printer);
    if why.state.is_final() {
        return Ok(text);
    }
    if let Some(child) = children::unfinished(client, &why.id).await? {
        text.push_str("child ");
        text += &match unless_refused(client.explain_job(&child.id).await)? {
            Some(why) => Box::pin(explain(client, &why, printer)).await?,
            // It is not a job yet.
            None if child.state == JobState::Delayed => view::line(&child, printer),
            None => {
                view::line(&child, printer)
                    + &held_because("it waits for room in its queue", printer)
            }
        };
    }
    Ok(text)
}

/// A delay, or a worker that has gone silent during the attempt.
async fn cause_outside_gates(
    client: &Client,
    why: &Explanation,
) -> Result<Option<String>, ClientError> {
    let worker_wait = why.cause.as_ref().filter(|it| it.code == "servers");
    Ok(match (why.state, &why.server) {
        // Only the pause of its workflow delays it.
        (JobState::Delayed, _) if has_cause(why, "pause") => None,
        (JobState::Delayed, _) => match worker_wait.and_then(|it| it.at) {
            // Its due time only bounds a wait for another worker.
            Some(until) => Some(format!(
                "it takes any worker from {until}, or after `fermata job promote`"
            )),
            None => delay_cause(&client.get_job(&why.id).await?),
        },
        (JobState::Active, Some(id)) => {
            let worker = unless_refused(client.get_server(id).await)?;
            worker.filter(|it| !it.online).map(|_| {
                format!("worker {id} is offline; the job keeps its slot until the lease expires, or until `fermata job cancel --force`")
            })
        }
        _ => None,
    })
}

fn has_cause(why: &Explanation, code: &str) -> bool {
    why.cause.as_ref().is_some_and(|it| it.code == code)
}

fn delay_cause(job: &Job) -> Option<String> {
    let due = job.due_at.filter(|_| job.state == JobState::Delayed)?;
    Some(match job.attempt {
        0 => format!("it was submitted with a delay, until {due}"),
        attempt => format!("attempt {attempt} failed, and its retry is due at {due}"),
    })
}

fn held_because(cause: &str, printer: Printer) -> String {
    let name = printer.paint(Tone::Strong, "held because");
    format!("{name}    {}\n", printable(cause))
}

pub(super) fn details(why: &Explanation, printer: Printer) -> String {
    with_gates(status_line(why, printer), why, printer)
}

/// Like [`details`], for a job that does not exist.
pub(super) fn prediction(why: &Explanation, printer: Printer) -> String {
    let (tone, verdict, more) = match why.state {
        JobState::Delayed => (Tone::Plain, "would be delayed", None),
        JobState::Queued => (Tone::Plain, "would be queued", Some(queue_position(why))),
        JobState::Aborted => (
            Tone::Bad,
            "would be aborted",
            why.reason.as_ref().map(json_name),
        ),
        JobState::Starting | JobState::Active | JobState::Complete => {
            let worker = view::executor(why.server.as_deref(), why.run);
            (Tone::Good, "would start", Some(format!("on {worker}")))
        }
    };
    with_gates(line(why, &printer.paint(tone, verdict), more), why, printer)
}

fn with_gates(mut text: String, why: &Explanation, printer: Printer) -> String {
    if why.gates.is_empty() {
        return text;
    }
    text.push('\n');
    let rows: Vec<_> = why.gates.iter().map(row).collect();
    text.push_str(&table(
        printer,
        ["CONDITION", "STATUS", "OPENS AT", "DETAILS"],
        &rows,
    ));
    text.push('\n');
    // An estimate says more than "unknown".
    if why.earliest_at.is_some() || why.aborts_at.is_some() || why.estimated_at.is_none() {
        let name = printer.paint(Tone::Strong, "earliest start");
        text.push_str(&format!("{name}  {}\n", earliest(why)));
    }
    if let Some(at) = why
        .estimated_at
        .filter(|_| why.earliest_is_exact != Some(true))
    {
        let name = printer.paint(Tone::Strong, "estimated start");
        text.push_str(&format!("{name} {}\n", flow::estimate(at, after_s(0))));
    }
    if let Some(cause) = &why.cause {
        text.push_str(&held_because(&cause.message, printer));
    }
    if let Some(at) = why.times_out_at {
        let name = printer.paint(Tone::Strong, "queue timeout");
        text.push_str(&format!("{name}   {at}\n"));
    }
    text
}

fn earliest(why: &Explanation) -> String {
    let awaits_budget = why.state == JobState::Queued
        && why
            .gates
            .iter()
            .any(|gate| gate.awaits_settlement && gate.period.is_some());
    let mut pauses = why.gates.iter().flat_map(|gate| &gate.pause);
    let awaits_resume = pauses.any(|pause| pause.until.is_none())
        || (has_cause(why, "pause") && why.cause.as_ref().is_some_and(|it| it.at.is_none()));
    match (why.earliest_at, why.aborts_at) {
        _ if awaits_budget => {
            "unknown: running jobs have reserved the rest of the budget".to_owned()
        }
        (Some(at), _) if why.earliest_is_exact == Some(true) => at.to_string(),
        (_, None) if why.reason.is_none() && !awaits_resume && lacks_worker(why) => {
            "unknown: not before a worker is available".to_owned()
        }
        (Some(at), _) => format!("not before {at}"),
        (None, Some(at)) => {
            let reason = why.reason.map_or_default(|reason| json_name(&reason));
            format!("never: it will be aborted at {at} ({reason})")
        }
        (None, None) if why.state == JobState::Aborted => "never: it would be aborted".to_owned(),
        (None, None) if why.reason == Some(AbortReason::EventMissing) => {
            "never: its event was deleted, so it will be aborted at the head of the queue"
                .to_owned()
        }
        (None, None) if awaits_resume => "unknown: not before `fermata resume`".to_owned(),
        (None, None) if why.gates.iter().any(|gate| gate.oversized) => {
            "unknown: not before a limit is raised".to_owned()
        }
        (None, None) => format!("unknown: it waits for {}", awaited(why)),
    }
}

/// Whether no worker could run a queued job, or the one that it waits behind. `cause` alone cannot
/// tell, because it names a closed rate first.
fn lacks_worker(why: &Explanation) -> bool {
    let has_none = |gate: &GateStatus| match &gate.what {
        GateDetail::Server {
            servers: workers, ..
        } => {
            !gate.open
                && !workers
                    .iter()
                    .any(|it| it.online && it.enabled && !it.draining)
        }
        _ => false,
    };
    why.state == JobState::Queued && (has_cause(why, "no_server") || why.gates.iter().any(has_none))
}

fn awaited(why: &Explanation) -> &'static str {
    let closed = why.gates.iter().find(|gate| !gate.open);
    if closed.is_some_and(|gate| gate.reserved_by.is_some()) {
        return "an earlier job to start";
    }
    match closed.map(|gate| &gate.what) {
        Some(GateDetail::Slot {
            amount: Some(0), ..
        }) => "its max to be raised from 0",
        Some(GateDetail::Slot { .. }) => "a running job to end",
        Some(GateDetail::Server { .. }) => "a worker with enough free capacity",
        _ => "the jobs ahead of it, or for a higher rate",
    }
}

fn status_line(why: &Explanation, printer: Printer) -> String {
    let (tone, more) = match why.state {
        JobState::Delayed => (Tone::Plain, None),
        JobState::Queued => (Tone::Plain, Some(queue_position(why))),
        JobState::Starting | JobState::Active => {
            let worker = view::executor(why.server.as_deref(), why.run);
            let attempt = why.attempt.unwrap_or_default();
            (
                Tone::Busy,
                Some(view::activity(attempt, worker, why.child_counts)),
            )
        }
        JobState::Complete => {
            let is_success = why.code == Some(0);
            let tone = if is_success { Tone::Good } else { Tone::Bad };
            (tone, why.code.map(|code| format!("code {code}")))
        }
        JobState::Aborted => (Tone::Bad, why.reason.map(|reason| json_name(&reason))),
    };
    line(why, &printer.paint(tone, &json_name(&why.state)), more)
}

fn line(why: &Explanation, state: &str, more: Option<String>) -> String {
    let pool = why.pool.as_ref().map(|pool| format!("pool {pool}"));
    let tenant = why.tenant.as_ref().map(|it| format!("tenant {it}"));
    let quota = why.quota.as_ref().map(|it| format!("quota {it}"));
    let parts = [more, quota.or(pool), tenant].into_iter().flatten();
    let more: String = parts.map(|part| format!("  {part}")).collect();
    format!("{}  {state}{}\n", why.id, printable(&more))
}

fn queue_position(why: &Explanation) -> String {
    let position = match (why.position, &why.behind) {
        (Some(ahead), Some(head)) => format!("{ahead} ahead, queue head is {head}"),
        _ => "next in queue".to_owned(),
    };
    match why.turn.as_ref().map(|turn| (&turn.job, &turn.tenant)) {
        Some((job, Some(tenant))) => {
            format!("{position}; it is the turn of tenant {tenant} ({job})")
        }
        Some((job, None)) if why.tenant.is_none() => format!("{position}; it is the turn of {job}"),
        Some((job, None)) => format!("{position}; it is the turn of {job}, which has no tenant"),
        None => position,
    }
}

fn row(gate: &GateStatus) -> [Cell; 4] {
    let (name, mut details) = match &gate.what {
        GateDetail::Slot {
            running,
            amount,
            holders,
            r#override,
        } => {
            let mut details = match amount {
                Some(amount) => format!("{running} of {amount} running"),
                None => format!("{running} running, no limit"),
            };
            details.push_str(&list_ids(holders, *running));
            details.push_str(&overridden(r#override.as_ref()));
            details.push_str(&reserve(gate));
            let name = match (&gate.event, &gate.tenant) {
                (Some(event), _) => format!("event {event}"),
                (None, Some(tenant)) => format!("slot of tenant {tenant}"),
                (None, None) => "slot".to_owned(),
            };
            (name, details)
        }
        GateDetail::Rate {
            id,
            mode,
            max,
            window,
            r#override,
            ahead,
        } => {
            let mut details = match window {
                Some(window) => counted(window, gate),
                // Only a backoff or a pause gives a rate gate to a job without a rate.
                None if *max == 0 && r#override.is_none() => "no rate limit".to_owned(),
                None => format!("{} used", part(unit(gate), 0, *max)),
            };
            if window.as_ref().is_some_and(|it| it.max != *max)
                && ids::prefix(id) == Some(ids::RATE)
            {
                details.push_str(&format!("; this job's count is {max}"));
            }
            details.push_str(&quota(gate));
            if let Some(mode) = mode.filter(|_| !gate.open) {
                details.push_str(&format!("; mode {}", json_name(&mode)));
            }
            details.push_str(&overridden(r#override.as_ref()));
            if !ahead.is_empty() {
                details.push_str(&format!("; behind {}", ahead.join(", ")));
            }
            let name = match ids::prefix(id) {
                Some(ids::RATE) => id.clone(),
                _ => format!("rate {id}"),
            };
            (name, details)
        }
        GateDetail::Server {
            weight,
            servers: workers,
        } => {
            let rooms: Vec<_> = workers.iter().map(room).collect();
            let details = if rooms.is_empty() {
                "no worker matches the job's targets and takes its event".to_owned()
            } else if gate.oversized {
                format!("needs capacity {weight}, more than any matching worker has in total")
            } else {
                format!("needs capacity {weight}: {}", rooms.join(", "))
            };
            ("worker".to_owned(), details)
        }
        _ => ("unknown".to_owned(), String::new()),
    };
    if let Some(job) = &gate.reserved_by {
        details.push_str(&format!("; reserved by {job}"));
    }
    if let Some(pause) = &gate.pause {
        details.push_str(&format!("; {}", pauses::job_status(pause)));
    }
    [
        cell(gate.name.clone().unwrap_or(name)),
        gate_status(gate),
        maybe(gate.opens_at),
        cell(details),
    ]
}

/// The cost, backoff and pace of a rate gate.
fn quota(gate: &GateStatus) -> String {
    let parts = [
        gate.cost
            .map(|cost| format!("; needs {}", number(unit(gate), cost))),
        Some(reserve(gate)),
        gate.oversized
            .then(|| "; the cost exceeds the capacity".to_owned()),
        gate.awaits_settlement
            .then(|| "; it opens sooner if running jobs use less than they reserved".to_owned()),
        gate.backoff_until.map(|at| format!("; backoff until {at}")),
        gate.paced_until
            .map(|at| format!("; starts are spread evenly, and its turn is at {at}")),
    ];
    parts.into_iter().flatten().collect()
}

fn reserve(gate: &GateStatus) -> String {
    gate.reserve.map_or_else(String::new, |reserve| {
        let reserve = number(unit(gate), reserve);
        format!("; must leave {reserve} for priority 0 and above")
    })
}

/// What a rate gate counts.
fn unit(gate: &GateStatus) -> &str {
    match (&gate.unit, gate.cost) {
        (Some(unit), _) => unit,
        (None, Some(_)) => "units",
        (None, None) => "starts",
    }
}

fn overridden(it: Option<&Override>) -> String {
    it.map_or_else(String::new, |it| format!("; overridden {}", it.standing()))
}

fn gate_status(gate: &GateStatus) -> Cell {
    match (gate.open, gate.waited_for) {
        (true, _) => Cell::new(Tone::Good, "open"),
        (false, true) if gate.pause.is_some() => Cell::new(Tone::Busy, "paused (waiting)"),
        (false, false) if gate.pause.is_some() => pauses::paused(),
        (false, true) => Cell::new(Tone::Bad, "blocked (waiting)"),
        (false, false) => Cell::new(Tone::Bad, "blocked"),
    }
}

/// Lists `ids` and counts the remainder of `all`.
fn list_ids(ids: &[String], all: u64) -> String {
    if ids.is_empty() {
        return String::new();
    }
    let more = all.saturating_sub(u64::try_from(ids.len()).unwrap_or(u64::MAX));
    let more = if more > 0 {
        format!(" and {more} more")
    } else {
        String::new()
    };
    format!(": {}{more}", ids.join(", "))
}

fn counted(window: &Window, gate: &GateStatus) -> String {
    let (count, window_s) = (limits::counted(window, " of ", unit(gate)), window.window_s);
    let expires = match window.expires_at {
        Some(at) => format!(", until {at}"),
        None => String::new(),
    };
    let style = json_name(&window.style);
    let length = match window.period {
        Some(period) => format!("this {}", period.as_str()),
        None => format!("{window_s} s ({style})"),
    };
    format!("{count} in {length}{expires}")
}

fn room(worker: &ServerRoom) -> String {
    let ServerRoom {
        id, room, missing, ..
    } = worker;
    if !worker.online {
        format!("{id} is offline")
    } else if worker.draining {
        format!("{id} is draining")
    } else if !worker.enabled {
        format!("{id} is disabled")
    } else if worker.busy {
        format!("{id} cannot begin jobs for now")
    } else if *room == Some(0) {
        format!("{id} is full")
    } else if *missing > 0 {
        format!("{id} needs {missing} more")
    } else {
        match room {
            Some(room) => format!("{id} has {room} free"),
            None => format!("{id} has unlimited capacity"),
        }
    }
}

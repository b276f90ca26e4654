//! Formats an event's schedule, its next runs and those that did not happen.

use fermata_api::events::EventDefinition;
use fermata_api::triggers::Case;
use fermata_ids::amount::plural;

use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, Line, cell, maybe, table};
use crate::text::printable;

pub(super) fn expressions(event: &EventDefinition) -> Option<String> {
    Some(event.expressions().join("; ")).filter(|text| !text.is_empty())
}

fn time_zone(event: &EventDefinition) -> &str {
    let name = event.time_zone.as_ref().and_then(Option::as_deref);
    name.unwrap_or("UTC")
}

pub(super) fn next_run(event: &EventDefinition) -> Option<&String> {
    event.schedule_status.as_ref()?.next_runs.first()
}

/// The end of the output of `event set`.
pub(super) fn next_runs(event: &EventDefinition) -> String {
    match &event.schedule_status {
        None => String::new(),
        Some(_) if !event.enabled => "no next run, because the event is disabled\n".to_owned(),
        Some(status) => {
            let heading = format!("next runs in {}:\n", printable(time_zone(event)));
            let times = status.next_runs.iter();
            times.fold(heading, |text, at| text + "  " + &printable(at) + "\n")
        }
    }
}

/// The counts of runs that did not happen, if there are any.
pub(super) fn not_run(event: &EventDefinition) -> Option<Cell> {
    let status = event.schedule_status.as_ref()?;
    let counts = [
        (status.missed, "missed"),
        (status.skipped, "skipped"),
        (status.rejected, "rejected"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let parts = Vec::from_iter(counts.map(|(count, word)| format!("{count} {word}")));
    (!parts.is_empty()).then(|| Cell::new(Tone::Bad, parts.join(", ")))
}

/// The lines of `event show`.
pub(super) fn lines(event: &EventDefinition) -> Vec<Line> {
    let schedule = expressions(event).map(|text| format!("{text} ({})", time_zone(event)));
    let notify = event
        .notify
        .clone()
        .flatten()
        .map(|target| match event.unreported {
            Some(count @ 1..) => {
                let text = format!("{target}, which has {} to report", plural(count, "case"));
                Cell::new(Tone::Busy, text)
            }
            _ => cell(target),
        });
    vec![
        ("schedule", schedule.map(cell)),
        ("next run", next_run(event).map(cell)),
        ("not run", not_run(event)),
        ("notify", notify),
        ("owner", event.owner.clone().flatten().map(cell)),
        ("tenant", event.tenant.clone().flatten().map(cell)),
    ]
}

/// The last runs that did not happen, after an empty line.
pub(super) fn not_run_table(event: &EventDefinition, printer: Printer) -> String {
    let row = |case: &Case| {
        let kind = Cell::new(Tone::Bad, &case.kind);
        [maybe(case.scheduled_at), kind, cell(&case.message)]
    };
    let cases = event.schedule_status.iter().flat_map(|it| &it.not_run);
    let rows = Vec::from_iter(cases.map(row));
    if rows.is_empty() {
        return String::new();
    }
    format!("\n{}", table(printer, ["DUE", "NOT RUN", "DETAILS"], &rows))
}

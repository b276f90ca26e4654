//! Formats the steps of a workflow's job.

use fermata_api::workflows::{Step, StepState};

use super::children;
use crate::config::time::now;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table_of};
use crate::text::{json_name, printable};

pub(super) fn list(steps: &[Step], printer: Printer) -> String {
    const CHILDREN_COLUMN: usize = 5;
    let row = |step: &Step| {
        let always = if step.always { " (always)" } else { "" };
        vec![
            cell(&step.node),
            Cell::new(tone(step), json_name(&step.state)),
            maybe(duration(step)),
            cell(step.after.join(", ") + always),
            maybe(step.job.as_ref()),
            maybe(step.child_counts.map(children::summary)),
            cell(details(step).unwrap_or_default()),
        ]
    };
    let mut heading = vec![
        "STEP", "STATE", "DURATION", "AFTER", "JOB", "CHILDREN", "DETAILS",
    ];
    let mut rows = Vec::from_iter(steps.iter().map(row));
    if steps.iter().all(|step| step.child_counts.is_none()) {
        heading.remove(CHILDREN_COLUMN);
        for row in &mut rows {
            row.remove(CHILDREN_COLUMN);
        }
    }
    table_of(printer, &heading, &rows)
}

/// Such as `step report  failed: no rows`.
pub(super) fn line(step: &Step, printer: Printer) -> String {
    let state = printer.paint(tone(step), &json_name(&step.state));
    let details = details(step).map(|text| format!(": {}", printable(text)));
    format!(
        "step {}  {state}{}\n",
        step.node,
        details.unwrap_or_default()
    )
}

fn details(step: &Step) -> Option<&str> {
    let reused = step.reused.then_some("in an earlier run");
    step.error.as_deref().or(step.cause.as_deref()).or(reused)
}

fn duration(step: &Step) -> Option<String> {
    let end = step.ended_at.unwrap_or_else(now);
    let ms = (end.unix_ms() - step.started_at?.unix_ms()).max(0);
    let seconds = ms / 1_000;
    Some(match seconds {
        ..60 => format!("{seconds}.{}s", ms % 1_000 / 100),
        60..3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        _ => format!("{}h{}m", seconds / 3_600, seconds % 3_600 / 60),
    })
}

fn tone(step: &Step) -> Tone {
    match step.state {
        StepState::Running => Tone::Busy,
        StepState::Succeeded => Tone::Good,
        StepState::Failed | StepState::Cancelled => Tone::Bad,
        StepState::Skipped => Tone::Faint,
        _ => Tone::Plain,
    }
}

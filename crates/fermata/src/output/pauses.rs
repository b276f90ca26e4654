//! Formats pauses (S183).

use fermata_api::pauses::PauseView;

use super::printer::Tone;
use super::table::Cell;
use crate::text::printable;

/// The code of a [`Reason`](fermata_api::condition::Reason) that is a pause.
pub(crate) const REASON_PAUSE: &str = "pause";

/// For example `paused until it is resumed, by oncall (incident 7)`.
pub(crate) fn job_status(pause: &PauseView) -> String {
    let end = pause
        .until
        .map_or("it is resumed".to_owned(), |at| at.to_string());
    let mut text = format!("paused until {end}");
    text.extend(pause.author.as_ref().map(|it| format!(", by {it}")));
    text.extend(pause.note.as_ref().map(|it| format!(" ({it})")));
    printable(&text).into_owned()
}

/// What is paused, such as `event stock`.
pub(crate) fn subject(pause: &PauseView) -> String {
    let subject = match (&pause.event, &pause.quota, &pause.tenant) {
        (Some(event), _, _) => format!("event {event}"),
        (_, Some(quota), Some(tenant)) => format!("tenant {tenant} of quota {quota}"),
        (_, Some(quota), None) if pause.id.starts_with(fermata_ids::CAPACITY) => {
            format!("quota {quota}")
        }
        _ => pause.id.clone(),
    };
    printable(&subject).into_owned()
}

pub(crate) fn sentence(pause: &PauseView) -> String {
    format!("{} is {}", subject(pause), job_status(pause))
}

/// For a table that has no room for the details.
pub(crate) fn paused() -> Cell {
    Cell::new(Tone::Busy, "paused")
}

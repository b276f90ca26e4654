//! Converts and describes pauses (S183).

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_api::pauses::PauseView;
use fermata_pool::ClusterState;
use fermata_pool::id::ScopeId;
use fermata_pool::job::JobNumber;
use fermata_pool::scope::Pause;
use fermata_pool::time::Instant;

use super::names;
use super::quota_controls::author;
use super::to_api::{text, time};
use super::visibility::Visibility;
use super::window_labels::WindowLabel;

/// The pause of a scope that the reader sees, if it has one. A key with `read: "own"` does not see its author.
pub(crate) fn of_scope(
    state: &ClusterState,
    id: &str,
    visibility: &Visibility,
    at: Instant,
) -> Option<PauseView> {
    let pause = state.pause(id, at)?;
    let label = WindowLabel::of(state, id);
    let mut shown = PauseView::default();
    id.clone_into(&mut shown.id);
    (shown.quota, shown.tenant) = (label.quota, label.tenant);
    shown.event = event_of(id).map(str::to_owned);
    shown.note = text(&pause.note);
    shown.author = text(&author(&pause.author)).filter(|_| visibility.is_all());
    (shown.since, shown.until) = (time(pause.since), pause.until.map(time));
    Some(shown)
}

pub(crate) fn event_of(id: &str) -> Option<&str> {
    ScopeId::parse(id)?.event()
}

/// A pause as the reason of a condition.
pub(crate) fn reason(state: &ClusterState, id: &str, pause: &Pause, names_author: bool) -> Reason {
    let label = WindowLabel::of(state, id);
    let mut shown = Reason::default();
    (shown.code, shown.state) = ("pause".to_owned(), ConditionState::Paused);
    shown.severity = match pause.until {
        Some(_) => Severity::Warning,
        None => Severity::Critical,
    };
    (shown.quota, shown.tenant) = (label.quota, label.tenant);
    (shown.scope, shown.at) = (Some(id.to_owned()), pause.until.map(time));
    shown.message = message(state, id, pause, names_author);
    shown
}

/// The pause of a run's workflow, without its author.
pub(super) fn of_workflow(state: &ClusterState, run: JobNumber) -> Option<Reason> {
    let pause = state.pause_of_run(run)?;
    let event = state.job_by_number(run)?.spec.event.as_deref()?;
    Some(reason(state, &ScopeId::Event(event).name(), pause, false))
}

/// Such as `quota "vendor" is paused by ops until it is resumed (note: "incident 7")`.
pub(crate) fn message(state: &ClusterState, id: &str, pause: &Pause, names_author: bool) -> String {
    let by = text(&pause.author)
        .filter(|_| names_author)
        .map(|actor| format!(" by {}", author(&actor)));
    let end = pause
        .until
        .map_or_else(|| "it is resumed".to_owned(), |at| time(at).to_string());
    format!(
        "{} is paused{} until {end}{}",
        subject(state, id),
        by.unwrap_or_default(),
        noted(&pause.note)
    )
}

/// For a job that a pause kept from starting. The pause may have ended since.
pub(super) fn past_message(state: &ClusterState, id: &str, note: &str) -> String {
    format!("{} was paused{}", subject(state, id), noted(note))
}

fn subject(state: &ClusterState, id: &str) -> String {
    event_of(id).map_or_else(
        || names::owner(state, id),
        |event| format!("event \"{event}\""),
    )
}

/// Escapes the note, which is an operator's text.
pub(crate) fn noted(note: &str) -> String {
    if note.is_empty() {
        return String::new();
    }
    format!(" (note: {note:?})")
}

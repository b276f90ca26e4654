//! The audit text that format 1 stores. It enters the digest, so no output here may change.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::audit::change::Change;
use crate::model::command::MemberChange;
use crate::model::definitions::{Category, Event, Override, Settings, WorkerDefinition};
use crate::model::legacy::quote::quote;

pub(super) fn describe(change: &Change<'_>) -> String {
    match *change {
        Change::Event(old, Some((new, _))) => event_change(old.map(|(old, _)| old), new),
        Change::Category(old, Some(new)) => category_change(old, new),
        Change::Worker(ref old, Some((new, _))) => {
            worker_change(old.as_ref().map(|(old, _)| *old), new)
        }
        Change::Settings(old, new) => settings_change(old, new),
        Change::Override(_, Some((new, _)), _) => override_text(new),
        Change::Override(Some((old, _)), None, _) => format!("was: {}", override_text(old)),
        Change::Override(None, None, _) => "none was set".into(),
        Change::Members(MemberChange::Added { peer, .. }) => {
            format!("reached by its peers at {peer}")
        }
        Change::Members(MemberChange::HandedOver { from, .. }) => format!("node {from} led"),
        _ => String::new(),
    }
}

/// Lists the fields that changed.
fn names<const COUNT: usize>(differ: [(&str, bool); COUNT]) -> String {
    let named: Vec<&str> = differ
        .into_iter()
        .filter_map(|(name, differs)| differs.then_some(name))
        .collect();
    if named.is_empty() {
        "nothing changed".into()
    } else {
        format!("changed: {}", named.join(", "))
    }
}

fn event_change(old: Option<&Event>, new: &Event) -> String {
    let Some(old) = old else {
        return "new".into();
    };
    let Event {
        id: _,
        title,
        kind,
        enabled,
        category,
        limits,
        targets,
        algo,
        priority,
        params,
        nodes,
        resolve,
        on_start,
    } = new;
    names([
        ("title", old.title != *title),
        ("type", old.kind != *kind),
        ("enabled", old.enabled != *enabled),
        ("category", old.category != *category),
        ("limits", old.limits != *limits),
        ("targets", old.targets != *targets),
        ("algo", old.algo != *algo),
        ("priority", old.priority != *priority),
        ("params", old.params != *params),
        ("nodes", old.nodes != *nodes),
        ("resolve_limits", old.resolve != *resolve),
        ("on_start", old.on_start != *on_start),
    ])
}

fn category_change(old: Option<&Category>, new: &Category) -> String {
    let Some(old) = old else {
        return "new".into();
    };
    names([
        ("title", old.title != new.title),
        ("limits", old.limits != new.limits),
    ])
}

fn worker_change(old: Option<&WorkerDefinition>, new: &WorkerDefinition) -> String {
    let Some(old) = old else {
        return "new".into();
    };
    names([
        ("groups", old.groups != new.groups),
        ("max_jobs", old.max_jobs != new.max_jobs),
        (
            if new.enabled { "enabled" } else { "disabled" },
            old.enabled != new.enabled,
        ),
    ])
}

fn settings_change(old: &Settings, new: &Settings) -> String {
    let numbers = |of: &Settings| {
        [
            ("start_timeout_s", of.start_timeout_s),
            ("max_start_attempts", of.max_start_attempts),
            ("server_timeout_s", of.server_timeout_s),
            ("job_timeout_s", of.job_timeout_s),
            ("lease_s", of.lease_s),
            ("retention_s", of.retention_s),
            ("finished_max", of.finished_max),
            ("unfinished_max", of.unfinished_max),
            ("max_clock_step_s", of.max_clock_step_s),
            ("params_bytes_max", of.params_bytes_max),
        ]
    };
    let mut changes: Vec<String> = numbers(old)
        .into_iter()
        .zip(numbers(new))
        .filter(|((_, old), (_, new))| old != new)
        .map(|((name, old), (_, new))| format!("{name} from {old} to {new}"))
        .collect();
    let limits = [
        (
            "default",
            old.universal_event_limits != new.universal_event_limits,
        ),
        (
            "workflow",
            old.universal_workflow_limits != new.universal_workflow_limits,
        ),
    ];
    for (of, differs) in limits {
        if differs {
            changes.push(format!("universal_limits.{of}"));
        }
    }
    if changes.is_empty() {
        return "nothing changed".into();
    }
    format!("changed: {}", changes.join(", "))
}

fn override_text(sizes: &Override) -> String {
    let parts = [
        sizes.count.map(|count| format!("count {count}")),
        sizes
            .window_s
            .map(|window_s| format!("window_s {window_s}")),
        sizes.amount.map(|amount| format!("amount {amount}")),
        sizes.expires_at.map(|at| format!("expires_at {at}")),
        Some(&*sizes.note)
            .filter(|note| !note.is_empty())
            .map(|note| format!("note {}", quote(note))),
    ];
    let given: Vec<String> = parts.into_iter().flatten().collect();
    given.join(", ")
}

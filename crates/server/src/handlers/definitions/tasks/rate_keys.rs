//! Keeps the tasks that share a rate's key on one window length (S251).
//!
//! A key has one window. With two lengths, the starts under the shorter one would leave it before the longer has passed.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::limits::RateLimit;
use fermata_pool::ClusterState;
use fermata_pool::limits::LimitKind;

use super::plan::Plan;
use super::{Declared, invalid, of_task};
use crate::protocol::response::ApiError;

/// A task's window that differs from another's.
pub(super) struct Conflict {
    pub(super) task: Box<str>,
    /// Whether the task had the key before. The programs that share one can only change its length in turn.
    pub(super) changes_window: bool,
    text: String,
}

impl Conflict {
    fn new(key: &str, (task, window_s): (&str, u64), (other, other_s): (&str, u64)) -> Self {
        Self {
            task: task.into(),
            changes_window: false,
            text: format!(
                "key {key:?} has a window of {window_s} s here, but of {other_s} s in task {other:?}"
            ),
        }
    }

    pub(super) fn error(&self) -> ApiError {
        let remedy = if self.changes_window {
            "to change the length for all of them, run define_tasks in each program"
        } else {
            "use that length or another key, or a quota for several rates"
        };
        let detail = format!(
            "{}, and the tasks of a key share one window; {remedy}",
            self.text
        );
        of_task(&self.task, invalid(detail))
    }

    pub(super) fn warning(&self) -> String {
        let (task, text) = (&self.task, &self.text);
        format!(
            "task {task:?}: {text}; the longer one is not enforced until that task has the same length"
        )
    }
}

/// Checks the tasks of one program against each other.
pub(super) fn check_declared(tasks: &[Declared]) -> Result<(), ApiError> {
    let mut firsts = BTreeMap::new();
    for task in tasks {
        for rate in task.settings.rates() {
            let own = (&*task.name, rate.per_seconds);
            let first = *firsts.entry(&rate.key).or_insert(own);
            if first.1 != own.1 {
                return Err(Conflict::new(&rate.key, own, first).error());
            }
        }
    }
    Ok(())
}

/// Checks each window that the plans would add or change against those that all other tasks would have.
pub(super) fn conflicts(state: &ClusterState, plans: &[Plan<'_>]) -> Vec<Conflict> {
    let written = Vec::from_iter(plans.iter().flat_map(|plan| {
        plan.new.rates().filter_map(move |rate| {
            let old = plan.old.rates().find(|it| it.key == rate.key);
            let is_written = old.is_none_or(|old| old.per_seconds != rate.per_seconds);
            is_written.then_some((plan, rate, old.is_some()))
        })
    }));
    if written.is_empty() {
        return Vec::new();
    }
    let windows = windows_after(state, plans);
    let conflict = |(plan, rate, changes_window): (&Plan<'_>, &RateLimit, bool)| {
        let mut others = windows.get(&*rate.key)?.iter();
        // A task that only the newer code had must not stand in the way of a rollback.
        let is_rollback = changes_window && plan.is_known;
        let is_in_use = |task| !is_rollback || state.is_task_online(task);
        let other = others.find(|(task, length)| *length != rate.per_seconds && is_in_use(task))?;
        Some(Conflict {
            changes_window,
            ..Conflict::new(&rate.key, (&plan.task.name, rate.per_seconds), *other)
        })
    };
    written.into_iter().filter_map(conflict).collect()
}

/// The tasks of each key, with the length of their windows.
fn windows_after<'a>(
    state: &'a ClusterState,
    plans: &'a [Plan<'_>],
) -> BTreeMap<&'a str, Vec<(&'a str, u64)>> {
    let mut windows = BTreeMap::<_, Vec<_>>::new();
    let mut add = |key, window_s, task| windows.entry(key).or_default().push((task, window_s));
    for plan in plans {
        for rate in plan.new.rates() {
            add(&*rate.key, rate.per_seconds, &*plan.task.name);
        }
    }
    let planned = BTreeSet::from_iter(plans.iter().map(|plan| &*plan.task.name));
    let others = state.declared_events().filter(|id| !planned.contains(id));
    for event in others.filter_map(|id| Some(state.event(id)?.definition)) {
        for limit in event.limits.iter().filter(|limit| limit.enabled) {
            if let LimitKind::Rate(rate) = &limit.kind {
                add(&*rate.key, rate.per_seconds, &*event.id);
            }
        }
    }
    windows
}

//! Finds the limits that xyOps enforces on a job, and what an event needs so that fermata enforces the same.
//!
//! Both systems take a limit from the event, the node or the category, in that order (S7). They differ in
//! these ways:
//!
//! - xyOps enforces every `time` and `day` limit, and fermata only the first of a type.
//! - xyOps's longest wait is part of a `queue` limit. Only an event has a queue timeout.
//! - Without a `retry` limit, xyOps never runs a lost job again. fermata does, unless the limit is 0.
//! - The universal limits cannot go into the settings, since applying those would reset all others.

use serde_json::Value;

use super::convert::{is_set, text};
use super::input::{Input, Object};
use super::limits::{converted, is_daily, number};

/// The types of which one limit decides.
const TYPES: [&str; 4] = ["job", "queue", "time", "retry"];

/// The limits of one job, as xyOps writes them, without those that the import drops.
#[derive(Clone)]
pub(super) struct Levels {
    event: Vec<Object>,
    node: Vec<Object>,
    category: Vec<Object>,
    universal: Vec<Object>,
    /// Whether the converted event has a category, which always has a `retry` limit.
    has_category: bool,
    is_workflow: bool,
}

/// A limit with which a job never runs twice.
pub(super) fn no_retries() -> Object {
    let fields = [
        ("type", Value::from("retry")),
        ("enabled", true.into()),
        ("amount", 0.into()),
        ("duration", 0.into()),
    ];
    Object::from_iter(fields.map(|(name, value)| (name.to_owned(), value)))
}

impl Levels {
    /// `node` has the limits that are wired to the job's node, if it is a step.
    pub(super) fn of(event: &Object, node: &[Object], input: &Input) -> Self {
        let category = input.categories.get(text(event, "category"));
        let is_workflow = text(event, "type") == "workflow";
        let mut levels = Self {
            event: kept(limits_of(event)),
            node: kept(node),
            category: kept(category.into_iter().flat_map(|it| limits_of(&it.fields))),
            universal: kept(input.universal_limits_for(is_workflow)),
            has_category: category.is_some(),
            is_workflow,
        };
        levels.node.extend(levels.node_time_limit());
        levels
    }

    /// The time limit that replaces the node's, which would hide a shorter one below it.
    pub(super) fn node_time_limit(&self) -> Option<Object> {
        decisive(&self.node, "time")?;
        let below_event = [&self.node, &self.category, &self.universal];
        decisive(below_event.into_iter().flatten(), "time").cloned()
    }

    /// The limits that the event needs in addition to its own, or in their place.
    pub(super) fn event_additions(&self) -> Vec<Object> {
        let additions = TYPES.into_iter().filter_map(|kind| {
            let (wanted, inherited) = (self.in_xyops(kind), self.in_fermata(kind));
            // No worker runs a workflow's own job, so none can lose it.
            let may_run_twice =
                kind == "retry" && inherited.is_none() && !self.has_category && !self.is_workflow;
            match wanted {
                Some(wanted) => (Some(wanted) != inherited).then(|| wanted.clone()),
                None => may_run_twice.then(no_retries),
            }
        });
        additions.collect()
    }

    /// Whether the step gets the right limits from the event as it is converted for jobs outside this node.
    pub(super) fn fits_shared_event(&self) -> bool {
        let alone = self.without_node();
        let mut shared = self.clone();
        shared.event.splice(..0, alone.event_additions());
        let is_right = |kind| {
            let wanted = self.in_xyops(kind);
            wanted.is_none() || wanted == shared.in_fermata(kind)
        };
        TYPES.into_iter().all(is_right) && self.queue_timeout_s() == alone.queue_timeout_s()
    }

    pub(super) fn without_node(&self) -> Self {
        Self {
            node: Vec::new(),
            ..self.clone()
        }
    }

    /// Converted `day` limits. xyOps counts them for each event, wherever they are set.
    pub(super) fn inherited_daily_limits(&self) -> impl Iterator<Item = Object> {
        let inherited = self.category.iter().chain(&self.universal);
        inherited.filter(|it| is_daily(it)).filter_map(converted)
    }

    pub(super) fn queue_timeout_s(&self) -> Option<&Value> {
        self.field("queue", "amount")?;
        self.field("queue", "duration")
    }

    pub(super) fn has_retries(&self) -> bool {
        self.field("retry", "amount").is_some()
    }

    pub(super) fn aborts_overlapping_jobs(&self) -> bool {
        self.field("job", "amount").is_some_and(|it| it == 1)
            && self.field("queue", "amount").is_none()
    }

    /// What no definition can express.
    pub(super) fn losses(&self) -> impl Iterator<Item = &'static str> {
        let losses = [
            (
                self.has_retries() && self.queue_timeout_s().is_some(),
                "the queue's duration no longer bounds the wait of a job that has already run, such as a retry",
            ),
            (
                self.has_retries() && self.field("retry", "force").is_some(),
                "dropped the retry limit's force: a job is not retried if it is cancelled, or aborted \
                 for lack of a slot, a rate or a place in the queue",
            ),
            (
                self.field("queue", "amount").is_some() && self.in_xyops("job").is_none(),
                "its jobs now run, whereas xyOps refuses them for having a queue limit and no job limit",
            ),
        ];
        (losses.into_iter()).filter_map(|(is_lost, warning)| is_lost.then_some(warning))
    }

    /// A field of the limit that xyOps enforces, if it is set.
    fn field(&self, kind: &str, name: &str) -> Option<&Value> {
        self.in_xyops(kind)?.get(name).filter(|it| is_set(it))
    }

    fn in_xyops(&self, kind: &str) -> Option<&Object> {
        let levels = [&self.event, &self.node, &self.category, &self.universal];
        decisive(levels.into_iter().flatten(), kind)
    }

    /// The limit that the job would get if each list were converted by itself.
    fn in_fermata(&self, kind: &str) -> Option<&Object> {
        let levels = [&self.event, &self.node, &self.category];
        levels.into_iter().find_map(|it| decisive(it, kind))
    }
}

/// The shortest time limit, or the first limit of another type.
fn decisive<'a>(limits: impl IntoIterator<Item = &'a Object>, kind: &str) -> Option<&'a Object> {
    let mut limits = limits.into_iter().filter(|it| text(it, "type") == kind);
    if kind == "time" {
        limits.min_by(|a, b| number(a, "duration").total_cmp(&number(b, "duration")))
    } else {
        limits.next()
    }
}

/// The conversion of the list's owner reports a malformed list.
fn limits_of(owner: &Object) -> impl Iterator<Item = &Object> {
    let limits = owner.get("limits").and_then(Value::as_array);
    limits.into_iter().flatten().filter_map(Value::as_object)
}

fn kept<'a>(limits: impl IntoIterator<Item = &'a Object>) -> Vec<Object> {
    let limits = limits.into_iter().filter(|it| converted(it).is_some());
    limits.cloned().collect()
}

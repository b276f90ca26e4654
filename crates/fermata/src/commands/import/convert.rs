//! Converts one xyOps event or category. `docs/reference/inline-limits.md` lists the rules.
//!
//! Each step removes the fields that it understands. What remains is reported as dropped unless it is empty or
//! cosmetic, so that a field of a newer xyOps is never lost silently.

use fermata_api::events::Algorithm;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::ProblemDetails;
use serde::Deserialize;
use serde_json::Value;

use super::input::{Input, Object, problem};
use super::limits::{is_daily, replace};
use super::precedence::{Levels, no_retries};
use super::workflow::StepEvent;
use super::{triggers, workflow};

/// The fields that change nothing about how jobs run.
const COSMETIC_FIELDS: [&str; 8] = [
    "color",
    "created",
    "icon",
    "modified",
    "notes",
    "revision",
    "sort_order",
    "username",
];

pub(super) const APPROVAL: &str = "nothing will wait for an approval";

#[derive(Default)]
pub(super) struct Converter {
    pub(super) has_schedules: bool,
    pub(super) runs_in_cluster: bool,
    /// If the event serves only one node of a workflow, the limits that are wired to that node.
    pub(super) node_limits: Vec<Object>,
    pub(super) step_events: Vec<StepEvent>,
    pub(super) warnings: Vec<String>,
    pub(super) dropped: Vec<String>,
}

impl Converter {
    pub(super) fn into_warnings(mut self) -> Vec<String> {
        if !self.dropped.is_empty() {
            self.warnings
                .push(format!("dropped {}", self.dropped.join(", ")));
        }
        self.warnings
    }

    pub(super) fn category(&mut self, mut source: Object) -> Result<Object, ProblemDetails> {
        let mut category = take(&mut source, &["id", "title"]);
        let mut limits = self.limits("", objects(&mut source, "limits")?);
        // xyOps counts a category's daily limit for each event, so the events get it instead.
        limits.retain(|limit| !is_daily(limit));
        // Here it yields to the retry limit of an event or a node.
        if !limits.iter().any(|it| text(it, "type") == "retry") {
            limits.push(no_retries());
        }
        category.insert("limits".into(), limits.into());
        if source.remove("enabled").is_some_and(|it| !is_set(&it)) {
            self.warnings
                .push("it is disabled, so its events are imported as disabled".into());
        }
        self.drop_actions(&mut source)?;
        self.drop_rest("", &source);
        Ok(category)
    }

    pub(super) fn event(
        &mut self,
        mut source: Object,
        input: &Input,
    ) -> Result<Object, ProblemDetails> {
        let levels = Levels::of(&source, &self.node_limits, input);
        let mut event = take(
            &mut source,
            &["id", "title", "targets", "priority", "params"],
        );
        let mut enabled = source.remove("enabled").is_none_or(|it| is_set(&it));
        self.warn_of_overrides("", &event);
        let mut limits = self.limits("", objects(&mut source, "limits")?);
        replace(&mut limits, levels.event_additions());
        limits.extend(levels.inherited_daily_limits());
        let timeout_s = levels.queue_timeout_s().cloned();
        event.extend(timeout_s.map(|it| ("queue_timeout_s".to_owned(), it)));
        (self.warnings).extend(levels.losses().map(str::to_owned));
        if let Some(id) = source.remove("category").filter(is_set) {
            if let Some(category) = id.as_str().and_then(|id| input.categories.get(id)) {
                enabled &= category.fields.get("enabled").is_none_or(is_set);
                event.insert("category".into(), id);
            } else {
                self.warnings.push(format!(
                    "dropped category {} and its limits; add its export with -f to keep them",
                    name(&id)
                ));
            }
        }
        if let Some(algo) = source.remove("algo").filter(is_set) {
            event.insert("algo".into(), self.algorithm(algo));
        }
        let id = text(&event, "id").to_owned();
        event.insert("limits".into(), self.with_daily_rate(&id, limits)?);
        let has_triggers = source.contains_key("triggers");
        let mut sources = objects(&mut source, "triggers")?;
        if enabled && has_triggers {
            let is_step = input.step_events.contains(&id);
            enabled = triggers::stays_enabled(&sources, is_step, &mut self.warnings);
        }
        event.insert("enabled".into(), enabled.into());
        if source.remove("type").is_some_and(|kind| kind == "workflow") {
            event.insert("type".into(), "workflow".into());
            // Every workflow has this built-in plugin.
            source.remove("plugin");
            let graph = object(source.remove("workflow"), "workflow")?;
            triggers::disable_unwired(
                &mut sources,
                &workflow::wired_nodes(&graph),
                &mut self.warnings,
            );
            let params = event.get("params").and_then(Value::as_object).cloned();
            event.extend(self.workflow(&id, graph, &params.unwrap_or_default(), input)?);
            if event.contains_key("run") && levels.has_retries() {
                let warning = "a retry now repeats only the steps that did not succeed, whereas xyOps \
                               repeats them all. It is skipped if such a step ran with a retry limit \
                               of 0, which the import gives to the steps that have none";
                self.warnings.push(warning.to_owned());
            }
        }
        if self.has_schedules {
            let needs_script = event.contains_key("nodes") && !event.contains_key("run");
            event.extend(triggers::convert(
                &sources,
                needs_script,
                &mut self.warnings,
            ));
            if event.contains_key("schedule") && !levels.aborts_overlapping_jobs() {
                let warning = "a scheduled run is now skipped while the previous one runs, whereas xyOps \
                               starts or queues it";
                self.warnings.push(warning.to_owned());
            }
        } else if triggers::has_schedule(&sources) {
            self.warnings
                .push("it is not scheduled; add --schedules to convert its triggers".into());
        } else {
            self.dropped.extend(triggers::others(&sources));
        }
        self.drop_actions(&mut source)?;
        self.drop_rest("", &source);
        Ok(event)
    }

    /// xyOps lets such params replace a job's own fields, such as its targets.
    pub(super) fn warn_of_overrides(&mut self, prefix: &str, owner: &Object) {
        let params = owner.get("params").and_then(Value::as_object);
        for (name, value) in params.into_iter().flatten() {
            if name.starts_with("_xy_override_") && is_used(value) {
                (self.warnings).push(format!(
                    "{prefix}params.{} is now an ordinary param",
                    excerpt(name)
                ));
            }
        }
    }

    fn algorithm(&mut self, algo: Value) -> Value {
        let nearest = match algo.as_str() {
            Some("prefer_first_natural") => "prefer_first",
            Some("prefer_last_natural") => "prefer_last",
            _ if Algorithm::deserialize(&algo).is_ok() => return algo,
            _ => "fewest_jobs",
        };
        self.warnings
            .push(format!("replaced algo {} with {nearest}", name(&algo)));
        nearest.into()
    }

    /// Names each action that is lost. An approval gets a warning of its own, since jobs now run without it.
    fn drop_actions(&mut self, source: &mut Object) -> Result<(), ProblemDetails> {
        for (index, action) in objects(source, "actions")?.iter().enumerate() {
            let (path, kind) = (format!("actions[{index}]"), text(action, "type"));
            if action.get("enabled").is_some_and(|it| !is_set(it)) {
                continue;
            }
            if kind == "suspend" {
                self.warnings
                    .push(format!("dropped {path} (suspend): {APPROVAL}"));
            } else {
                self.dropped.push(format!("{path} ({})", excerpt(kind)));
            }
        }
        Ok(())
    }

    pub(super) fn drop_rest(&mut self, prefix: &str, rest: &Object) {
        let is_loss = |(field, value): &(&String, &Value)| {
            is_used(value) && !COSMETIC_FIELDS.contains(&field.as_str())
        };
        let losses = rest.iter().filter(is_loss);
        (self.dropped).extend(losses.map(|(field, _)| format!("{prefix}{}", excerpt(field))));
    }
}

pub(super) fn is_enabled(item: &Object) -> bool {
    item.get("enabled").is_some_and(is_set)
}

/// Removes the named fields, and returns those that are set.
pub(super) fn take(source: &mut Object, names: &[&str]) -> Object {
    let fields = names.iter().filter_map(|name| source.remove_entry(*name));
    fields.filter(|(_, value)| is_set(value)).collect()
}

/// JavaScript's truthiness, by which xyOps reads its fields.
pub(super) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(_) | Value::Object(_) => true,
    }
}

/// Whether a value is set and not empty.
pub(super) fn is_used(value: &Value) -> bool {
    match value {
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        other => is_set(other),
    }
}

pub(super) fn text<'a>(object: &'a Object, field: &str) -> &'a str {
    object
        .get(field)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

pub(super) fn name(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| excerpt(&value.to_string()), excerpt)
}

pub(super) fn object(value: Option<Value>, field: &str) -> Result<Object, ProblemDetails> {
    match value {
        None | Some(Value::Null) => Ok(Object::new()),
        Some(Value::Object(object)) => Ok(object),
        Some(_) => Err(problem(
            field,
            format!("expected `{field}` to be an object"),
        )),
    }
}

pub(super) fn objects(source: &mut Object, field: &str) -> Result<Vec<Object>, ProblemDetails> {
    serde_json::from_value(source.remove(field).unwrap_or_default())
        .map(Option::<Vec<Object>>::unwrap_or_default)
        .map_err(|_| problem(field, format!("expected `{field}` to be a list of objects")))
}

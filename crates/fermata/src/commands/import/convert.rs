//! Converts one xyOps event or category. `docs/reference/inline-limits.md` lists the rules.
//!
//! Each step removes the fields that it understands. What remains is reported as dropped unless it is empty or
//! cosmetic, so that a field of a newer xyOps is never lost silently.

use fermata_api::events::Algorithm;
use fermata_api::excerpt::excerpt;
use fermata_api::limits::Limit;
use fermata_api::problem::ProblemDetails;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input::{Input, Object, problem};
use super::{triggers, workflow};

const DAY_S: u32 = 86_400;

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
    /// The ID of each job node of a workflow, and the xyOps event that stands for it.
    pub(super) job_nodes: Vec<(String, Object)>,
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
        let mut event = take(
            &mut source,
            &["id", "title", "targets", "priority", "params"],
        );
        let mut enabled = source.remove("enabled").is_none_or(|it| is_set(&it));
        self.warn_of_overrides("", &event);
        let mut own = objects(&mut source, "limits")?;
        let queue = own
            .iter_mut()
            .find(|it| is_enabled(it) && text(it, "type") == "queue");
        let timeout_s = queue.and_then(|it| it.remove("duration")).filter(is_set);
        event.extend(timeout_s.map(|it| ("queue_timeout_s".to_owned(), it)));
        let mut in_effect = own.clone();
        let mut limits = self.limits("", own);
        if let Some(id) = source.remove("category").filter(is_set) {
            if let Some(category) = id.as_str().and_then(|id| input.categories.get(id)) {
                enabled &= category.fields.get("enabled").is_none_or(is_set);
                event.insert("category".into(), id);
                let inherited = objects(&mut category.fields.clone(), "limits")?;
                in_effect.extend(inherited.iter().cloned());
                let daily = inherited.into_iter().filter(is_daily);
                limits.extend(daily.filter_map(|mut source| limit(&mut source).ok()));
            } else {
                self.warnings.push(format!(
                    "dropped category {} and its limits; add its export with -f to keep them",
                    name(&id)
                ));
            }
        }
        event.insert("enabled".into(), enabled.into());
        if let Some(algo) = source.remove("algo").filter(is_set) {
            event.insert("algo".into(), self.algorithm(algo));
        }
        let id = text(&event, "id").to_owned();
        event.insert("limits".into(), self.with_daily_rate(&id, limits)?);
        self.warn_of_retried_time_limit(&in_effect);
        let mut sources = objects(&mut source, "triggers")?;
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
        }
        if self.has_schedules {
            let needs_script = event.contains_key("nodes") && !event.contains_key("run");
            event.extend(triggers::convert(
                &sources,
                needs_script,
                &mut self.warnings,
            ));
            if event.contains_key("schedule") && !aborts_overlapping_jobs(&in_effect) {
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

    fn warn_of_retried_time_limit(&mut self, limits: &[Object]) {
        let has = |limit: &Object, field| limit.get(field).is_some_and(is_set);
        let mut time_limits = limits
            .iter()
            .filter(|it| is_enabled(it) && text(it, "type") == "time");
        if time_limits.any(|it| has(it, "abort") && has(it, "duration"))
            && first_limit(limits, "retry").is_some_and(|it| has(it, "amount") && !has(it, "force"))
        {
            let warning = "a job that reaches its time limit is now retried, whereas xyOps ends it";
            self.warnings.push(warning.to_owned());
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

    pub(super) fn limits(&mut self, prefix: &str, sources: Vec<Object>) -> Vec<Object> {
        let mut limits: Vec<Object> = Vec::new();
        for (index, mut source) in sources.into_iter().enumerate() {
            let (path, kind) = (
                format!("{prefix}limits[{index}]"),
                excerpt(text(&source, "type")),
            );
            let limit = match limit(&mut source) {
                Ok(limit) => limit,
                Err(reason) => {
                    self.warnings
                        .push(format!("dropped {path} ({kind}): {reason}"));
                    continue;
                }
            };
            self.drop_rest(&format!("{path}."), &source);
            let earlier = limits.iter_mut().find(|it| text(it, "type") == kind);
            let Some(earlier) = earlier.filter(|limit| !is_daily(limit)) else {
                limits.push(limit);
                continue;
            };
            // xyOps enforces every time and day limit, but only the first of the other types.
            let duration = |it: &Object| it.get("duration").and_then(Value::as_f64);
            if kind == "time" && duration(&limit) < duration(earlier) {
                *earlier = limit;
            }
            let kept = if kind == "time" { "shortest" } else { "first" };
            self.warnings
                .push(format!("{path}: kept only the {kept} {kind} limit"));
        }
        limits
    }

    /// Replaces the `day` limits with one `rate` limit, which has the lowest of their amounts.
    pub(super) fn with_daily_rate(
        &mut self,
        owner: &str,
        limits: Vec<Object>,
    ) -> Result<Value, ProblemDetails> {
        let (daily, others): (Vec<_>, Vec<_>) = limits.into_iter().partition(is_daily);
        let mut limits: Vec<Value> = others.into_iter().map(Value::Object).collect();
        let amounts = daily.iter().map(|limit| limit.get("amount")?.as_u64());
        let amounts: Vec<u64> = amounts.collect::<Option<_>>().ok_or_else(|| {
            let detail = "expected the `amount` of a day limit to be a whole number, 0 or more";
            problem("limits.amount", detail.to_owned())
        })?;
        if let Some(count) = amounts.into_iter().min() {
            let key = format!("day:{owner}");
            self.warnings.push(format!(
                "the lowest day limit became a rate that aborts jobs after {count} starts since \
                 midnight UTC. If it already counted starts today, a changed amount applies \
                 tomorrow, or at once with `fermata override set rate:{} --count {count} --for 24h`",
                excerpt(&key)
            ));
            limits.push(json!({"type": "rate", "key": key, "count": count, "per_seconds": DAY_S}));
        }
        Ok(limits.into())
    }

    pub(super) fn drop_rest(&mut self, prefix: &str, rest: &Object) {
        let is_loss = |(field, value): &(&String, &Value)| {
            is_used(value) && !COSMETIC_FIELDS.contains(&field.as_str())
        };
        let losses = rest.iter().filter(is_loss);
        (self.dropped).extend(losses.map(|(field, _)| format!("{prefix}{}", excerpt(field))));
    }
}

/// Converts a limit, or says why it is dropped.
fn limit(source: &mut Object) -> Result<Object, &'static str> {
    let kind = text(source, "type").to_owned();
    let fields = match kind.as_str() {
        "day" => &["amount"],
        _ => Limit::fields_of(&kind).ok_or("fermata has no such limit")?,
    };
    if !source.remove("enabled").is_some_and(|it| is_set(&it)) {
        return Err("it is not enabled");
    }
    if kind == "time" {
        let aborts = source.remove("abort").is_some_and(|it| is_set(&it));
        if !aborts || !source.get("duration").is_some_and(is_set) {
            return Err("it stops no job without `abort: true` and a duration");
        }
    }
    if kind == "day" {
        if !source.get("amount").is_some_and(is_set) {
            return Err("an amount of 0 means no limit");
        }
        // A cap on failures is low, so as a cap on starts it would stop healthy jobs.
        if !matches!(
            text(source, "condition"),
            "" | "start" | "complete" | "success"
        ) {
            return Err("only the conditions start, complete and success can be enforced");
        }
        source.remove("condition");
    }
    // xyOps writes 0 or "" for a field that is not in use.
    let mut limit = take(source, fields);
    limit.extend(take(source, &["type"]));
    for field in ["amount", "duration"]
        .into_iter()
        .filter(|it| fields.contains(it))
    {
        limit.entry(field).or_insert(0.into());
    }
    if !limit.contains_key("rate") {
        limit.remove("window");
    }
    Ok(limit)
}

pub(super) fn is_enabled(item: &Object) -> bool {
    item.get("enabled").is_some_and(is_set)
}

/// The one that xyOps enforces.
fn first_limit<'a>(limits: &'a [Object], kind: &str) -> Option<&'a Object> {
    limits
        .iter()
        .find(|it| is_enabled(it) && text(it, "type") == kind)
}

fn aborts_overlapping_jobs(limits: &[Object]) -> bool {
    let amount = |kind| first_limit(limits, kind).and_then(|it| it.get("amount")?.as_u64());
    amount("job") == Some(1) && amount("queue").unwrap_or(0) == 0
}

fn is_daily(limit: &Object) -> bool {
    text(limit, "type") == "day"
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

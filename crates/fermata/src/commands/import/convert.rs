//! Converts one xyOps event or category. `docs/reference/inline-limits.md` lists the rules.
//!
//! Each step removes the fields that it understands. What remains is reported as dropped, so that
//! a field of a newer xyOps is never lost silently.

use fermata_api::events::Algorithm;
use fermata_api::excerpt::excerpt;
use fermata_api::limits::Limit;
use fermata_api::problem::ProblemDetails;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input::{Input, Object, problem};
use super::triggers;

const DAY_S: u32 = 86_400;

#[derive(Default)]
pub(super) struct Converter {
    warnings: Vec<String>,
    dropped: Vec<String>,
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
        self.drop_rest("", &source);
        Ok(category)
    }

    pub(super) fn event(
        &mut self,
        mut source: Object,
        input: &Input,
        has_schedules: bool,
    ) -> Result<Object, ProblemDetails> {
        let mut event = take(
            &mut source,
            &["id", "title", "targets", "priority", "params"],
        );
        let mut enabled = source.remove("enabled").is_none_or(|it| is_set(&it));
        let mut limits = self.limits("", objects(&mut source, "limits")?);
        if let Some(id) = source.remove("category").filter(is_set) {
            if let Some(category) = id.as_str().and_then(|id| input.categories.get(id)) {
                enabled &= category.fields.get("enabled").is_none_or(is_set);
                event.insert("category".into(), id);
                let inherited = objects(&mut category.fields.clone(), "limits")?;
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
        if source.get("type").is_some_and(|kind| kind == "workflow") {
            event.extend(take(&mut source, &["type"]));
            let graph = object(source.remove("workflow"), "workflow")?;
            event.insert("nodes".into(), self.nodes(&id, graph, input)?);
        }
        if has_schedules {
            let is_workflow = event.contains_key("nodes");
            let sources = objects(&mut source, "triggers")?;
            event.extend(triggers::convert(&sources, is_workflow, &mut self.warnings));
        } else if triggers::has_schedule(source.get("triggers")) {
            self.warnings
                .push("it is not scheduled; add --schedules to convert its triggers".into());
        }
        self.drop_rest("", &source);
        Ok(event)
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

    /// Keeps the nodes that launch jobs, with the limit nodes that are connected to them.
    fn nodes(
        &mut self,
        workflow: &str,
        mut graph: Object,
        input: &Input,
    ) -> Result<Value, ProblemDetails> {
        let connections = objects(&mut graph, "connections")?;
        let all = objects(&mut graph, "nodes")?;
        let is_step = |node: &Object| matches!(text(node, "type"), "event" | "job");
        let find = |id: &str| all.iter().find(|node| text(node, "id") == id);
        let attached: Vec<_> = connections
            .iter()
            .filter_map(|link| find(text(link, "source")).zip(find(text(link, "dest"))))
            .filter(|(step, limit)| is_step(step) && text(limit, "type") == "limit")
            .collect();
        let mut nodes = Vec::new();
        for node in &all {
            if is_step(node) {
                let own = attached.iter().filter(|(step, _)| *step == node);
                let limits = own
                    .map(|(_, limit)| data(limit))
                    .collect::<Result<_, _>>()?;
                nodes.push(self.node(workflow, node, limits, input)?);
            } else if !attached.iter().any(|(_, limit)| *limit == node) {
                let (kind, id) = (excerpt(text(node, "type")), excerpt(text(node, "id")));
                self.dropped.push(format!("{kind} node {id}"));
            }
        }
        if connections.len() > attached.len() {
            self.warnings
                .push("dropped the connections; your code must launch the steps".into());
        }
        self.drop_rest("workflow.", &graph);
        Ok(nodes.into())
    }

    fn node(
        &mut self,
        workflow: &str,
        source: &Object,
        limits: Vec<Object>,
        input: &Input,
    ) -> Result<Object, ProblemDetails> {
        let (id, mut data) = (text(source, "id"), data(source)?);
        let prefix = format!("nodes.{}.", excerpt(id));
        let mut node = take(&mut data, &["event"]);
        if let Some(event) = node.get("event")
            && !input.events.contains_key(text(&node, "event"))
        {
            self.warnings
                .push(format!("{prefix}event {} is not in the input", name(event)));
        }
        node.insert("id".into(), id.into());
        if let Some(label) = data.remove("label").filter(is_set) {
            node.insert("title".into(), label);
        }
        if let Some(category) = data.remove("category").filter(is_set) {
            self.warnings.push(format!(
                "dropped {prefix}category {} and its limits; copy them to the node to keep them",
                name(&category)
            ));
        }
        let limits = self.limits(&prefix, limits);
        let owner = format!("{workflow}:{id}");
        node.insert("limits".into(), self.with_daily_rate(&owner, limits)?);
        self.drop_rest(&prefix, &data);
        Ok(node)
    }

    fn limits(&mut self, prefix: &str, sources: Vec<Object>) -> Vec<Object> {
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
    fn with_daily_rate(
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

    fn drop_rest(&mut self, prefix: &str, rest: &Object) {
        self.dropped.extend(
            rest.keys()
                .map(|field| format!("{prefix}{}", excerpt(field))),
        );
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

fn is_daily(limit: &Object) -> bool {
    text(limit, "type") == "day"
}

/// Removes the named fields, and returns those that are set.
fn take(source: &mut Object, names: &[&str]) -> Object {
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

pub(super) fn text<'a>(object: &'a Object, field: &str) -> &'a str {
    object
        .get(field)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn name(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| excerpt(&value.to_string()), excerpt)
}

fn data(node: &Object) -> Result<Object, ProblemDetails> {
    object(node.get("data").cloned(), "workflow.nodes.data")
}

fn object(value: Option<Value>, field: &str) -> Result<Object, ProblemDetails> {
    match value {
        None | Some(Value::Null) => Ok(Object::new()),
        Some(Value::Object(object)) => Ok(object),
        Some(_) => Err(problem(
            field,
            format!("expected `{field}` to be an object"),
        )),
    }
}

fn objects(source: &mut Object, field: &str) -> Result<Vec<Object>, ProblemDetails> {
    serde_json::from_value(source.remove(field).unwrap_or_default())
        .map(Option::<Vec<Object>>::unwrap_or_default)
        .map_err(|_| problem(field, format!("expected `{field}` to be a list of objects")))
}

//! Converts one list of xyOps limits. `precedence` combines the lists that apply to a job.

use fermata_api::excerpt::excerpt;
use fermata_api::limits::Limit;
use fermata_api::problem::ProblemDetails;
use serde_json::{Value, json};

use super::convert::{Converter, is_set, take, text};
use super::input::{Object, problem};

const DAY_S: u32 = 86_400;

impl Converter {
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
            if kind == "time" && number(&limit, "duration") < number(earlier, "duration") {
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
                 midnight UTC, even manual runs, which xyOps exempts. If it already counted starts \
                 today, a changed amount applies tomorrow, or at once with \
                 `fermata override set rate:{} --count {count} --for 24h`",
                excerpt(&key)
            ));
            limits.push(json!({"type": "rate", "key": key, "count": count, "per_seconds": DAY_S}));
        }
        Ok(limits.into())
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
    // These concern the limit in effect for a job, so `Levels` converts or reports them.
    match kind.as_str() {
        "queue" => _ = source.remove("duration"),
        "retry" => _ = source.remove("force"),
        _ => {}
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

/// Returns `None` for a limit that is dropped.
pub(super) fn converted(source: &Object) -> Option<Object> {
    limit(&mut source.clone()).ok()
}

/// Converts the xyOps limits in `sources`, and puts each in the place of the converted limit of its type.
pub(super) fn replace(limits: &mut Vec<Object>, sources: impl IntoIterator<Item = Object>) {
    for limit in sources.into_iter().filter_map(|it| converted(&it)) {
        limits.retain(|it| text(it, "type") != text(&limit, "type"));
        limits.push(limit);
    }
}

pub(super) fn is_daily(limit: &Object) -> bool {
    text(limit, "type") == "day"
}

pub(super) fn number(limit: &Object, field: &str) -> f64 {
    limit.get(field).and_then(Value::as_f64).unwrap_or_default()
}

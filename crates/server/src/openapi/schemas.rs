//! Collects the derived schemas, and adds what only the hand-written parsers know.

use fermata_api::auth::Denial;
use fermata_api::bounds;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

/// Registers a schema and returns a reference to it.
pub(crate) type Source = fn(&mut Schemas) -> Value;

/// Each limit's schema, `type` and required fields. Responses have more fields than requests need.
const LIMITS: [(&str, &str, &[&str]); 5] = [
    ("JobLimit", "job", &["type"]),
    ("QueueLimit", "queue", &["type", "amount"]),
    (
        "RateLimit",
        "rate",
        &["type", "key", "count", "per_seconds"],
    ),
    ("TimeLimit", "time", &["type", "duration"]),
    ("RetryLimit", "retry", &["type", "amount", "duration"]),
];

/// Schema, field, minimum and maximum.
const RANGES: &[(&str, &str, u64, u64)] = &[
    ("JobLimit", "amount", 0, bounds::AMOUNT_MAX),
    ("JobLimit", "rate", 0, bounds::COUNT_MAX),
    ("JobLimit", "weight", 1, bounds::WEIGHT_MAX),
    ("QueueLimit", "amount", 0, bounds::AMOUNT_MAX),
    ("RateLimit", "count", 1, bounds::COUNT_MAX),
    ("RateLimit", "per_seconds", 1, bounds::WINDOW_S_MAX),
    ("RetryLimit", "amount", 0, bounds::RETRIES_MAX),
    ("RetryLimit", "backoff", 1, bounds::BACKOFF_MAX),
    ("LaunchRequest", "delay_s", 0, bounds::DURATION_S_MAX),
    ("LaunchRequest", "lease_s", 1, bounds::DURATION_S_MAX),
    ("Override", "amount", 0, bounds::AMOUNT_MAX),
    ("Override", "count", 0, bounds::COUNT_MAX),
    ("Override", "window_s", 1, bounds::WINDOW_S_MAX),
    ("BackoffRequest", "for_s", 1, bounds::LONG_BACKOFF_S_MAX),
    (
        "LaunchRequest",
        "queue_timeout_s",
        0,
        bounds::DURATION_S_MAX,
    ),
    ("Event", "queue_timeout_s", 0, bounds::DURATION_S_MAX),
    ("Event", "max", 1, bounds::EVENT_JOBS_MAX),
    ("StartAction", "timeout_s", 1, bounds::ACTION_TIMEOUT_S_MAX),
    ("PauseRequest", "for_s", 1, bounds::LONG_BACKOFF_S_MAX),
    ("Quota", "max", 1, bounds::AMOUNT_MAX),
    ("Quota", "queue", 0, bounds::AMOUNT_MAX),
    ("Quota", "reserve_percent", 0, bounds::RESERVE_PERCENT_MAX),
    ("QuotaRate", "burst", 1, bounds::COUNT_MAX),
    ("QuotaRate", "count", 1, bounds::COUNT_MAX),
    ("QuotaRate", "per_seconds", 1, bounds::WINDOW_S_MAX),
    ("TenantLimits", "max", 1, bounds::AMOUNT_MAX),
    ("TenantLimits", "queue", 0, bounds::AMOUNT_MAX),
    ("TakeRequest", "burst", 1, bounds::COUNT_MAX),
    ("TakeRequest", "cost", 1, bounds::COUNT_MAX),
    ("TakeRequest", "count", 1, bounds::COUNT_MAX),
    ("TakeRequest", "per_seconds", 1, bounds::WINDOW_S_MAX),
    ("Retention", "failed_retention_s", 0, bounds::DURATION_S_MAX),
    (
        "VendorRefusal",
        "retry_after_s",
        1,
        bounds::LONG_BACKOFF_S_MAX,
    ),
    ("ServerBody", "max_jobs", 1, bounds::WEIGHT_MAX),
    (
        "MemoryBudget",
        "budget_bytes",
        bounds::BUDGET_BYTES_MIN,
        bounds::BUDGET_BYTES_MAX,
    ),
];

/// Requests with a `cost`.
const COSTS: [&str; 5] = [
    "LaunchRequest",
    "CompletedRequest",
    "Completion",
    "QuotaTake",
    "QuotaCharge",
];

#[derive(Default)]
pub(crate) struct Schemas(Map<String, Value>);

pub(super) fn reference(kind: &str, name: &str) -> Value {
    json!({"$ref": format!("#/components/{kind}/{name}")})
}

pub(crate) fn of<T: ToSchema>(schemas: &mut Schemas) -> Value {
    let schema = inline::<T>(schemas);
    schemas.add(&T::name(), schema)
}

/// Returns the schema itself, and registers only those that it refers to.
pub(crate) fn inline<T: ToSchema>(schemas: &mut Schemas) -> Value {
    let mut nested = Vec::new();
    T::schemas(&mut nested);
    for (name, schema) in nested {
        schemas.add(&name, to_json(&schema));
    }
    to_json(&T::schema())
}

pub(crate) fn page<T: ToSchema>(schemas: &mut Schemas) -> Value {
    let item = of::<T>(schemas);
    schemas.add_page(&T::name(), &item)
}

/// One object with the fields of both types.
pub(crate) fn merged<A: ToSchema, B: ToSchema>(schemas: &mut Schemas) -> Value {
    json!({"allOf": [of::<A>(schemas), of::<B>(schemas)]})
}

impl Schemas {
    fn add(&mut self, name: &str, schema: Value) -> Value {
        debug_assert!(
            self.0.get(name).is_none_or(|it| *it == schema),
            "two types are named {name}"
        );
        self.0.insert(name.to_owned(), schema);
        reference("schemas", name)
    }

    fn add_page(&mut self, name: &str, item: &Value) -> Value {
        let properties = json!({
            "items": {"type": "array", "items": item},
            "after": {"type": "string", "description": "The next page's cursor, if there is one."},
        });
        let page = json!({"type": "object", "required": ["items"], "properties": properties});
        self.add(&format!("{name}Page"), page)
    }

    pub(super) fn finish(mut self) -> Value {
        let denial = of::<Denial>(&mut self);
        let gates = self.0.remove("GateKind").unwrap_or_default();
        let mut all = Value::Object(self.0);
        // Client generators cannot merge an object with a union, so merge it with each variant.
        let common = all["GateView"]["allOf"][1].take();
        let gates = gates["oneOf"].as_array().into_iter().flatten();
        let gates = Vec::from_iter(gates.map(|gate| json!({"allOf": [gate, common]})));
        all["GateView"] = json!({"oneOf": gates});
        let costs = COSTS.map(|name| (name, "cost"));
        for (name, field) in costs.into_iter().chain([("LaunchRequest", "cost_max")]) {
            let cost = &mut all[name]["properties"][field];
            cost["maxProperties"] = json!(bounds::COSTS_MAX);
            set_range(&mut cost["additionalProperties"], 0, bounds::COUNT_MAX);
        }
        for (name, tag, required) in LIMITS {
            all[name]["properties"]["type"] = json!({"type": "string", "enum": [tag]});
            all[name]["required"] = json!(required);
            all[name]["additionalProperties"] = json!(false);
            all["Limit"]["discriminator"]["mapping"][tag] =
                reference("schemas", name)["$ref"].take();
        }
        all["Limit"]["discriminator"]["propertyName"] = json!("type");
        all["Limit"]["oneOf"] = json!(LIMITS.map(|(name, ..)| reference("schemas", name)));
        for &(name, field, minimum, maximum) in RANGES {
            set_range(&mut all[name]["properties"][field], minimum, maximum);
        }
        all["TimeLimit"]["properties"]["abort"] =
            json!({"type": "boolean", "description": "Requests only. False disables the limit."});
        all["Priority"]["minimum"] = json!(fermata_pool::PRIORITY_MIN);
        all["Priority"]["maximum"] = json!(fermata_pool::PRIORITY_MAX);
        let problem = &mut all["Problem"];
        for (field, kind) in [
            ("type", "string"),
            ("title", "string"),
            ("status", "integer"),
        ] {
            problem["properties"][field] = json!({"type": kind});
        }
        problem["properties"]["reason"] = denial;
        problem["properties"]["job_id"] = json!({
            "type": "string",
            "description": "After `unknown_outcome`, the generated id with which to retry.",
        });
        problem["properties"]["job_ids"] = json!({"type": "array", "items": {"type": "string"}});
        problem["required"] = json!(["type", "title", "status", "code", "detail"]);
        all
    }
}

pub(super) fn set_range(schema: &mut Value, minimum: u64, maximum: u64) {
    (schema["minimum"], schema["maximum"]) = (json!(minimum), json!(maximum));
}

fn to_json(schema: &RefOr<Schema>) -> Value {
    let mut schema = json!(schema);
    simplify(&mut schema);
    schema
}

/// Turns rustdoc's links into plain code, or into the value of the constant that they name.
fn without_links(text: &str) -> String {
    let mut text = text.replace("[`crate::", "[`").replace("[`bounds::", "[`");
    for (name, value) in [
        ("[`BATCH_JOBS_MAX`]", bounds::BATCH_JOBS_MAX.to_string()),
        (
            "[`DESCRIPTION_BYTES_MAX`]",
            bounds::DESCRIPTION_BYTES_MAX.to_string(),
        ),
        ("[`GROUPS_MAX`]", bounds::GROUPS_MAX.to_string()),
        ("[`LIMITS_MAX`]", bounds::LIMITS_MAX.to_string()),
        ("[`NODES_MAX`]", bounds::NODES_MAX.to_string()),
        ("[`PAGE_ITEMS_MAX`]", bounds::PAGE_ITEMS_MAX.to_string()),
        ("[`QUOTA_RATES_MAX`]", bounds::QUOTA_RATES_MAX.to_string()),
        ("[`TARGETS_MAX`]", bounds::TARGETS_MAX.to_string()),
        ("[`WAIT_S_MAX`]", bounds::WAIT_S_MAX.to_string()),
    ] {
        text = text.replace(name, &value);
    }
    text.replace("[`", "`").replace("`]", "`")
}

/// Removes rustdoc's links, and defaults that client generators reject.
fn simplify(value: &mut Value) {
    match value {
        Value::String(text) if text.contains("[`") => *text = without_links(text),
        Value::Array(items) => items.iter_mut().for_each(simplify),
        Value::Object(fields) => {
            fields.retain(|name, value| name != "default" || value.is_number());
            for (name, value) in fields {
                match value.as_object_mut().filter(|_| name == "properties") {
                    Some(properties) => properties.values_mut().for_each(simplify),
                    None => simplify(value),
                }
            }
        }
        _ => {}
    }
}

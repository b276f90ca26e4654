//! Finds what the API decoder does not report: unsupported fields after the first, and risky nulls.

use fermata_api::bounds::NODES_MAX;
use fermata_api::decode;
use fermata_api::events::{NodeDefinition, StartAction};
use fermata_api::excerpt::excerpt;
use fermata_api::limits::Limit;
use fermata_api::problem::ErrorCode;
use serde::de::DeserializeOwned;

use super::tree::{Tree, object};

/// Only this many fields of an object are examined, so that a huge one is refused quickly.
const FIELDS_MAX: usize = 100;

const UNLIMITED: &str = "means unlimited";
const INHERITED: &str = "follows per_tenant; list it under `none` to lift it";
const UNSET: &str = "is the same as leaving it out";
const NO_TENANT_LIMITS: &str =
    "means that tenants have no limits of their own; indent their limits further than per_tenant";

/// The paths of all fields and limit types that a `T` does not support.
pub(super) fn unsupported<T: DeserializeOwned>(definition: &Tree) -> Vec<String> {
    let mut found = unknown_fields::<T>("", definition);
    if let Some(action) = definition.get("on_start") {
        found.extend(unknown_fields::<StartAction>("on_start.", action));
    }
    for (path, node) in items("", definition, "nodes") {
        found.extend(unknown_fields::<NodeDefinition>(&path, node));
    }
    for (path, limit) in limits(definition) {
        match limit_type(limit) {
            Some(name) if Limit::fields_of(&name).is_none() => {
                found.push(format!("{path}type \"{}\"", excerpt(&name)));
            }
            _ => found.extend(unknown_fields::<Limit>(&path, limit)),
        }
    }
    found
}

/// The paths of nulls that lift or change a limit, each with its effect. They often come from an
/// unset template variable, or from YAML lines that are indented too little.
///
/// The decoder rejects a null list, such as an empty `rates:` or `limits:`.
pub(super) fn nulls_that_change_limits(definition: &Tree) -> Vec<(String, &'static str)> {
    let mut found = Vec::new();
    let mut check = |path: &str, tree: &Tree, effect_of: &dyn Fn(&str) -> Option<&'static str>| {
        for (field, _) in tree.fields().iter().filter(|(_, value)| value.is_null()) {
            found.extend(effect_of(field).map(|effect| (format!("{path}{field}"), effect)));
        }
    };
    let of_definition = |field: &str| match field {
        "max" | "queue" => Some(UNLIMITED),
        "plan" => Some("removes the tenant's plan"),
        "starts_on" => Some("removes the tenant's billing day"),
        "per_tenant" => Some(NO_TENANT_LIMITS),
        "category" | "event" | "inherit_rates" | "queue_timeout_s" | "quota" => Some(UNSET),
        "schedule" | "time_zone" | "notify" => Some(UNSET),
        _ => None,
    };
    let mut parts = vec![(String::new(), definition)];
    let of_tenants = definition.get("per_tenant");
    parts.extend(of_tenants.map(|tree| ("per_tenant.".to_owned(), tree)));
    let plans = definition.get("plans").into_iter().flat_map(Tree::fields);
    parts.extend(plans.map(|(name, plan)| (format!("plans.{name}."), plan)));
    parts.extend(items("", definition, "nodes"));
    for (path, part) in parts {
        let is_plan = path.starts_with("plans.");
        check(&path, part, &|field| {
            of_definition(field).map(|effect| if is_plan { INHERITED } else { effect })
        });
        for (path, rate) in items(&path, part, "rates") {
            check(&path, rate, &|_| Some(UNSET));
        }
    }
    for (path, limit) in limits(definition) {
        let is_job = limit_type(limit).as_deref() == Some("job");
        check(&path, limit, &|field| match field {
            "amount" | "rate" if is_job => Some(UNLIMITED),
            // The check of keys reports these.
            "cap_key" | "key" => None,
            _ => Some(UNSET),
        });
    }
    found
}

/// Asks the decoder about each field alone, so that no second list of fields is needed.
fn unknown_fields<T: DeserializeOwned>(path: &str, tree: &Tree) -> Vec<String> {
    let kind = tree.get("type").map(Tree::to_json);
    let is_unknown = |key: &str, value: &Tree| {
        let kind = kind.clone().map(|json| ("type", json));
        let json = object([(key, value.to_json())].into_iter().chain(kind));
        decode::parse::<T>(json.as_bytes()).is_err_and(|problem| {
            problem.code == ErrorCode::UnknownField
                && problem.field.as_deref() == Some(&*excerpt(key))
        })
    };
    let unknown = tree
        .fields()
        .iter()
        .take(FIELDS_MAX)
        .filter(|(key, value)| is_unknown(key, value));
    unknown
        .map(|(key, _)| format!("{path}{}", excerpt(key)))
        .collect()
}

fn limit_type(limit: &Tree) -> Option<String> {
    limit.get("type")?.string()
}

pub(super) fn limits(definition: &Tree) -> Vec<(String, &Tree)> {
    let mut found = items("", definition, "limits");
    for (path, node) in items("", definition, "nodes") {
        found.extend(items(&path, node, "limits"));
    }
    if let Some(universal) = definition.get("universal_limits") {
        for list in ["default", "workflow"] {
            found.extend(items("universal_limits.", universal, list));
        }
    }
    found
}

/// The items of a list field, each with the prefix for the paths of its fields.
fn items<'a>(path: &str, tree: &'a Tree, field: &str) -> Vec<(String, &'a Tree)> {
    let items = tree.get(field).map_or_default(Tree::items);
    let prefixes = (0..items.len()).map(|index| format!("{path}{field}[{index}]."));
    // No valid list is longer.
    prefixes.zip(items).take(NODES_MAX).collect()
}

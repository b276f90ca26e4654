//! The section `assignments`, which maps quotas to tenants, and those to plans and billing days.

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use serde::de::Error;
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::tree::{Content, Tree};
use crate::config::arguments;

/// The fields of a tenant that is written as an object.
const FIELDS: [&str; 2] = ["plan", "starts_on"];

/// The plan and billing day of one tenant. With neither, its assignment ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) quota: String,
    pub(crate) tenant: String,
    pub(crate) plan: Option<String>,
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "billing_day"
    )]
    pub(crate) starts_on: Option<u8>,
}

fn billing_day<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u8>, D::Error> {
    let Some(value) = Option::<Value>::deserialize(deserializer)? else {
        return Ok(None);
    };
    let given = value.to_string();
    let day = arguments::number(1..=31)(&given);
    day.map(Some)
        .map_err(|allowed| D::Error::custom(format!("got {}, {allowed}", excerpt(&given))))
}

/// What is assigned to a tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Assigned {
    pub(crate) plan: Option<String>,
    pub(crate) starts_on: Option<u8>,
}

impl Assigned {
    pub(crate) fn is_empty(&self) -> bool {
        self.plan.is_none() && self.starts_on.is_none()
    }
}

/// Without a billing day it is only the plan's name.
impl Serialize for Assigned {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(day) = self.starts_on else {
            return self.plan.serialize(serializer);
        };
        let mut fields = serializer.serialize_map(None)?;
        if let Some(plan) = &self.plan {
            fields.serialize_entry("plan", plan)?;
        }
        fields.serialize_entry("starts_on", &day)?;
        fields.end()
    }
}

impl Assignment {
    pub(crate) fn assigned(&self) -> Assigned {
        Assigned {
            plan: self.plan.clone(),
            starts_on: self.starts_on,
        }
    }

    /// Takes the fields that its file omits from the stored assignment.
    pub(crate) fn keep_omitted(&mut self, stored: &Self, omits: impl Fn(&str) -> bool) {
        if omits("plan") {
            self.plan.clone_from(&stored.plan);
        }
        if omits("starts_on") {
            self.starts_on = stored.starts_on;
        }
    }

    pub(super) fn normalize(mut self) -> Result<Self, ProblemDetails> {
        arguments::key(&self.tenant).map_err(|allowed| {
            let detail = format!("invalid tenant: got {:?}, {allowed}", excerpt(&self.tenant));
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("tenant")
        })?;
        // TOML has no null.
        self.plan.take_if(|plan| plan.is_empty());
        Ok(self)
    }
}

/// Turns the section into one [`Assignment`] object for each tenant.
pub(super) fn flatten(quotas: Vec<(String, Tree)>) -> Result<Vec<Tree>, String> {
    let mut assignments = Vec::new();
    for (quota, Tree { line, content }) in quotas {
        // Checked first, because each tenant gets a copy of the name.
        arguments::key(&quota)
            .map_err(|allowed| format!("invalid quota at line {line}: {allowed}"))?;
        let Content::Map(tenants) = content else {
            return Err(format!(
                "invalid `assignments.{}` at line {line}, expected an object that maps tenants to plans",
                excerpt(&quota)
            ));
        };
        for (tenant, Tree { line, content }) in tenants {
            let field = |name: &str, content| (name.to_owned(), Tree { line, content });
            let mut fields = match content {
                Content::Map(fields) => fields,
                // TOML has no null.
                Content::Json(json) if matches!(&*json, "null" | "\"\"") => {
                    Vec::from(FIELDS.map(|name| field(name, Content::scalar(Value::Null))))
                }
                plan => vec![field("plan", plan)],
            };
            if let Some((name, value)) = fields.iter().find(|it| !FIELDS.contains(&&*it.0)) {
                return Err(format!(
                    "invalid field `{}` of tenant {:?} at line {}, expected `plan` or `starts_on`",
                    excerpt(name),
                    excerpt(&tenant),
                    value.line
                ));
            }
            fields.push(field("quota", Content::scalar(quota.as_str())));
            fields.push(field("tenant", Content::scalar(tenant)));
            assignments.push(Tree {
                line,
                content: Content::Map(fields),
            });
        }
    }
    Ok(assignments)
}

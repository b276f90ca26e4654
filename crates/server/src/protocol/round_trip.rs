//! Lets a `PUT` accept the body that `GET` returned, whose type may have more fields.

use std::collections::BTreeMap;

use axum::extract::{FromRequest, Request};
use fermata_api::decode::parse;
use fermata_api::excerpt::excerpt;
use fermata_api::pools::Override;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::ServerDefinition;
use fermata_api::settings::MemoryBudget;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::extract;
use super::response::ApiError;

/// How a resource's response differs from its request body.
pub(crate) trait Writable: DeserializeOwned {
    /// Response fields that are ignored, except that `id` must match the path.
    const READ_ONLY: &'static [&'static str];
    /// The response field that holds the request body, if it is nested.
    const ENVELOPE: Option<&'static str> = None;
}

impl Writable for ServerDefinition {
    const READ_ONLY: &'static [&'static str] = &[
        "id",
        "online",
        "draining",
        "incarnation",
        "starting",
        "active",
        "weight",
        "seen_at",
        "admin_events",
        "failing",
    ];
}

impl Writable for Override {
    const READ_ONLY: &'static [&'static str] = &["id", "warnings"];
    const ENVELOPE: Option<&'static str> = Some("override");
}

impl Writable for MemoryBudget {
    const READ_ONLY: &'static [&'static str] = &["used_bytes", "unfinished_bytes"];
}

/// A required JSON body, in the form of either the request or the response.
pub(crate) struct PutBody<T>(pub(crate) T);

impl<T: Writable, S: Send + Sync> FromRequest<S> for PutBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let id = request.uri().path().rsplit('/').next().unwrap_or("");
        let id = percent_decode_str(id).decode_utf8_lossy().into_owned();
        let body = extract::body(request).await?;
        let is_extra = |name: &str| T::READ_ONLY.contains(&name) || T::ENVELOPE == Some(name);
        match parse(&body) {
            Err(problem) if problem.field.as_deref().is_some_and(is_extra) => {
                Ok(Self(from_response(&body, &id)?))
            }
            decoded => Ok(Self(decoded?)),
        }
    }
}

fn from_response<T: Writable>(body: &[u8], id: &str) -> Result<T, ProblemDetails> {
    let mut fields: BTreeMap<String, &RawValue> = parse(body)?;
    if let Some(given) = fields.get("id")
        && !serde_json::from_str::<String>(given.get()).is_ok_and(|given| given == id)
    {
        let (given, id) = (excerpt(given.get()), excerpt(id));
        let detail = format!("invalid id: got {given}, expected \"{id}\" as in the path, or no id");
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("id"));
    }
    fields.retain(|name, _| !T::READ_ONLY.contains(&name.as_str()));
    let nested = T::ENVELOPE.and_then(|name| fields.get_key_value(name));
    let (prefix, json) = match nested {
        Some((name, json)) if fields.len() == 1 => (format!("{name}."), json.get().to_owned()),
        _ => (
            String::new(),
            serde_json::to_string(&fields).unwrap_or_default(),
        ),
    };
    parse(json.as_bytes()).map_err(|mut problem| {
        problem.field = problem.field.map(|field| prefix + &field);
        problem
    })
}

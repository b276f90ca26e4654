//! Builds and serves the OpenAPI document.
//!
//! Schemas come from the types of `fermata-api`, roles from the access table, and error responses
//! from the error codes. `docs/openapi.json` is a copy that a test keeps current.

mod operation;
mod operations;
mod schemas;

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use fermata_api::headers::{JSON, PROBLEM_JSON};
use fermata_api::problem::{ErrorCode, Problem};
use http::header::CONTENT_TYPE;
use serde_json::{Value, json};

use self::schemas::{Schemas, of, reference};
use crate::middleware::auth::policy::RULES;

static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

pub(crate) async fn get() -> Response {
    ([(CONTENT_TYPE, JSON)], DOCUMENT.as_str()).into_response()
}

fn document() -> Value {
    let mut document: Value = serde_json::from_str(include_str!("base.json")).unwrap_or_default();
    document["info"]["version"] = json!(env!("CARGO_PKG_VERSION"));
    let mut schemas = Schemas::default();
    let operations = operations::all();
    for &(method, route, access) in RULES {
        if let Some(operation) = operations.iter().find(|it| it.is(method, route)) {
            document["paths"][route][method.to_lowercase()] =
                operation.render(access, &mut schemas);
        }
    }
    let problem = of::<Problem>(&mut schemas);
    for status in ErrorCode::ALL
        .map(ErrorCode::status)
        .into_iter()
        .chain([401, 403])
    {
        document["components"]["responses"][format!("Status{status}")] = error(status, &problem);
    }
    document["components"]["schemas"] = schemas.finish();
    // The order must not depend on serde_json's features.
    document.sort_all_objects();
    document
}

fn error(status: u16, problem: &Value) -> Value {
    let codes = Vec::from_iter(
        ErrorCode::ALL
            .into_iter()
            .filter(|it| it.status() == status),
    );
    let lines = codes
        .iter()
        .map(|code| format!("- `{code}`: {}", code.title()));
    let description = match status {
        401 => "The API key is missing, unknown, revoked or expired.".to_owned(),
        403 => "The key or the origin is not allowed; see `reason`.".to_owned(),
        _ => Vec::from_iter(lines).join("\n"),
    };
    let mut response = json!({"description": description});
    response["content"][PROBLEM_JSON]["schema"] = problem.clone();
    if let Some(&code) = codes.first() {
        response["content"][PROBLEM_JSON]["example"] = json!(Problem::new(code, code.title()));
    }
    if matches!(status, 429 | 503) {
        response["headers"]["Retry-After"] = reference("headers", "Retry-After");
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_is_described_with_its_role() {
        let document = document();
        for (method, route, access) in RULES {
            let operation = &document["paths"][route][method.to_lowercase()];
            assert_eq!(operation["x-role"], access.name(), "{method} {route}");
            if let Some(body) = operation.get("requestBody") {
                assert!(
                    body["content"][JSON]["example"].is_object(),
                    "{method} {route}"
                );
            }
        }
        assert_eq!(operations::all().len(), RULES.len());
    }

    #[test]
    fn every_reference_resolves() {
        let document = document();
        for pointer in DOCUMENT.split('"').filter(|it| it.starts_with("#/")) {
            assert!(document.pointer(&pointer[1..]).is_some(), "{pointer}");
        }
    }
}

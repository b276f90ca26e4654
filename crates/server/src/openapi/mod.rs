//! Builds the OpenAPI document.
//!
//! Schemas come from the types of `fermata-api`, operations from the route declarations, and error
//! responses from the error codes. `docs/openapi.json` is a copy that a test keeps current.

mod operation;
pub(crate) mod schemas;

use fermata_api::headers::PROBLEM_JSON;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use serde_json::{Value, json};

use self::schemas::{Schemas, of, reference};

pub(crate) use operation::Operation;

pub(crate) fn document(operations: Vec<Operation>) -> Value {
    let mut document: Value = serde_json::from_str(include_str!("base.json")).unwrap_or_default();
    document["info"]["version"] = json!(env!("CARGO_PKG_VERSION"));
    let mut schemas = Schemas::default();
    for operation in operations {
        let (path, method) = (operation.rule.path, operation.rule.method.to_lowercase());
        document["paths"][path][method] = operation.render(&mut schemas);
    }
    let problem = of::<ProblemDetails>(&mut schemas);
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
        response["content"][PROBLEM_JSON]["example"] =
            json!(ProblemDetails::new(code, code.title()));
    }
    if matches!(status, 429 | 503) {
        response["headers"]["Retry-After"] = reference("headers", "Retry-After");
    }
    response
}

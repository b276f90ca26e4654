//! Describes one method of one route.

use fermata_api::bounds::{PAGE_ITEMS_MAX, WAIT_S_MAX};
use fermata_api::headers::JSON;
use fermata_api::query::CallQuery;
use serde_json::{Value, json};

use super::schemas::{Schemas, Source, inline, reference, set_range};
use crate::middleware::auth::policy::{Access, Rule};

/// Statuses that the middleware can give any request under `/v1`.
const COMMON_STATUSES: [u16; 9] = [307, 400, 401, 403, 404, 413, 421, 500, 503];

pub(crate) struct Operation {
    pub(super) rule: Rule,
    /// The parts that need no schema.
    fixed: Value,
    /// The schema of `{id}`, and an example.
    path_id: (Value, Value),
    query: Option<Source>,
    body: &'static [Source],
    responses: Vec<(u16, &'static [Source])>,
}

impl Operation {
    pub(crate) fn new(rule: Rule, id: &str, summary: &str) -> Self {
        let resource = rule
            .path
            .strip_prefix("/v1/")
            .and_then(|it| it.split('/').next());
        let tag = resource.unwrap_or("node");
        let operation = Self {
            rule,
            fixed: json!({"operationId": id, "summary": summary, "tags": [tag], "parameters": []}),
            path_id: text_id("^[A-Za-z0-9._:-]{1,64}$", "sync"),
            query: resource.is_some().then_some(inline::<CallQuery>),
            body: &[],
            responses: Vec::new(),
        };
        match (resource, rule.method) {
            (None, _) => operation,
            (_, "GET") => operation.errors(&COMMON_STATUSES),
            _ => operation.errors(&COMMON_STATUSES).errors(&[409, 415]),
        }
    }

    pub(crate) fn integer_id(mut self, example: u64) -> Self {
        self.path_id = (json!({"type": "integer", "minimum": 0}), json!(example));
        self
    }

    pub(crate) fn id_pattern(mut self, pattern: &str, example: &str) -> Self {
        self.path_id = text_id(pattern, example);
        self
    }

    /// The id is that of a pool or window.
    pub(crate) fn scope_id(self) -> Self {
        self.id_pattern("^(cap|event|node|job|rate|quota):.+$", "cap:salesforce")
    }

    /// Omits the parameters that other routes under `/v1` share.
    pub(crate) fn no_query(mut self) -> Self {
        self.query = None;
        self
    }

    pub(crate) fn query(mut self, query: Source) -> Self {
        self.query = Some(query);
        self
    }

    /// A JSON body with one of these schemas.
    pub(crate) fn body(mut self, schemas: &'static [Source], example: &str) -> Self {
        self.body = schemas;
        let body = &mut self.fixed["requestBody"];
        body["required"] = json!(true);
        body["content"][JSON]["example"] = serde_json::from_str(example).unwrap_or_default();
        self
    }

    pub(crate) fn optional_body(mut self, schemas: &'static [Source], example: &str) -> Self {
        self = self.body(schemas, example);
        self.fixed["requestBody"]["required"] = json!(false);
        self
    }

    /// A response with one of these schemas, or without a body.
    pub(crate) fn response(mut self, status: u16, text: &str, schemas: &'static [Source]) -> Self {
        self.fixed["responses"][status.to_string()]["description"] = json!(text);
        if !schemas.is_empty() {
            self.responses.push((status, schemas));
        }
        self
    }

    pub(crate) fn ok(self, schemas: &'static [Source]) -> Self {
        self.response(200, "Success.", schemas)
    }

    pub(crate) fn no_content(self) -> Self {
        self.response(204, "Success.", &[])
    }

    /// A response that has no Rust type.
    pub(crate) fn ok_as(mut self, media_type: &str) -> Self {
        self.fixed["responses"]["200"]["content"][media_type]["schema"] = match media_type {
            JSON => json!({"type": "object"}),
            "application/octet-stream" => json!({"type": "string", "format": "binary"}),
            _ => json!({"type": "string"}),
        };
        self.ok(&[])
    }

    pub(crate) fn errors(mut self, statuses: &[u16]) -> Self {
        for status in statuses {
            self.fixed["responses"][status.to_string()] =
                reference("responses", &format!("Status{status}"));
        }
        self
    }

    /// Sets the request headers, and those of the responses that were added before.
    pub(crate) fn headers(mut self, request: &[&str], response: &[&str]) -> Self {
        self.fixed["parameters"] = request
            .iter()
            .map(|it| reference("parameters", it))
            .collect();
        for (status, _) in &self.responses {
            for name in response {
                self.fixed["responses"][status.to_string()]["headers"][name] =
                    reference("headers", name);
            }
        }
        self
    }

    pub(crate) fn with_revision(self) -> Self {
        match self.rule.method {
            "GET" => self.headers(&[], &["ETag"]),
            _ => self
                .headers(&["If-Match", "If-None-Match"], &["ETag"])
                .errors(&[412]),
        }
    }

    pub(super) fn render(self, schemas: &mut Schemas) -> Value {
        let Rule {
            method,
            path,
            access,
            ..
        } = self.rule;
        let mut operation = self.fixed;
        operation["x-role"] = json!(access.name());
        let billing = if self.rule.admits_billing {
            ", or billing"
        } else {
            ""
        };
        operation["description"] = json!(format!("Role: {}{billing}.", access.name()));
        operation["security"] = match access {
            Access::Asset | Access::Public => json!([]),
            Access::Identified => json!([{"apiKey": []}, {}]),
            _ => json!([{"apiKey": []}]),
        };
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            if path.contains("{id}") {
                parameters.push(path_parameter(&self.path_id));
            }
            if path.ends_with("{tenant}") {
                let mut tenant = path_parameter(&(self.path_id.0.clone(), json!("acme")));
                tenant["name"] = json!("tenant");
                parameters.push(tenant);
            }
            let query = self.query.map_or_default(|query| query(schemas));
            let fields = query["properties"].as_object().into_iter().flatten();
            let fields = fields.filter(|(name, _)| method == "GET" || *name != "consistency");
            parameters.extend(fields.map(|(name, schema)| query_parameter(name, schema)));
        }
        if !self.body.is_empty() {
            operation["requestBody"]["content"][JSON]["schema"] = any_of(self.body, schemas);
        }
        for (status, sources) in &self.responses {
            operation["responses"][status.to_string()]["content"][JSON]["schema"] =
                any_of(sources, schemas);
        }
        operation
    }
}

fn any_of(sources: &[Source], schemas: &mut Schemas) -> Value {
    match sources {
        [only] => only(schemas),
        _ => json!({"anyOf": Vec::from_iter(sources.iter().map(|source| source(schemas)))}),
    }
}

fn text_id(pattern: &str, example: &str) -> (Value, Value) {
    (
        json!({"type": "string", "pattern": pattern}),
        json!(example),
    )
}

fn path_parameter((schema, example): &(Value, Value)) -> Value {
    json!({"name": "id", "in": "path", "required": true, "schema": schema, "example": example})
}

/// A query cannot express null, so an optional field keeps only its other type.
fn query_parameter(name: &str, field: &Value) -> Value {
    let mut choices = field["oneOf"].as_array().into_iter().flatten();
    let mut schema = choices
        .find(|it| it["type"] != "null")
        .unwrap_or(field)
        .clone();
    if let Some(kind) = schema["type"].get(0).cloned() {
        schema["type"] = kind;
    }
    match name {
        "limit" if schema.get("maximum").is_none() => {
            set_range(&mut schema, 1, PAGE_ITEMS_MAX.into());
        }
        "timeout_s" => set_range(&mut schema, 0, WAIT_S_MAX),
        _ => {}
    }
    let description = schema
        .as_object_mut()
        .and_then(|it| it.remove("description"));
    let description = description.or_else(|| field.get("description").cloned());
    let mut parameter = json!({"name": name, "in": "query", "schema": schema});
    if let Some(description) = description {
        parameter["description"] = description;
    }
    parameter
}

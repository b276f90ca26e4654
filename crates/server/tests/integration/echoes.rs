//! No route repeats unbounded input, which a client could leave unread on the node.
//!
//! The walk puts a huge string in each field, map key and parameter of the served OpenAPI document,
//! one at a time. A new route or field joins it by itself.

use std::net::{Ipv4Addr, TcpListener};

use axum::body::Body;
use fermata_server::member::Start;
use fermata_server::{Auth, AuthMode, Options};
use http::Request;
use http_body_util::BodyExt;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::harness::{self, HttpClient, JSON, Node, TIMEOUT};

const ROOT: &str = "bootstrap-key-0123456789abcdef0123456789";
/// Stands for the huge string until a request is sent.
const MARK: &str = "@@";
/// Longer than any valid field.
const BODY_INPUT_BYTES: usize = 128 << 10;
/// Fits in the head of a request.
const HEAD_INPUT_BYTES: usize = 32 << 10;
/// Has room for a job with a truncated description.
const RESPONSE_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Debug)]
struct Case {
    method: String,
    target: String,
    header: Option<String>,
    body: Value,
}

struct Walk {
    document: Value,
    /// A socket of this test, for the fields that hold an address.
    address: String,
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn with_field(object: &Value, name: &str, value: Value) -> Value {
    let mut object = object.clone();
    object[name] = value;
    object
}

/// Merges the parts of each `allOf`, which is how the document describes a flattened struct.
fn flatten(document: &Value) -> Value {
    let mut flat = document.clone();
    let schemas = flat["components"]["schemas"]
        .as_object_mut()
        .expect("schemas");
    for schema in schemas.values_mut().filter(|it| it["allOf"].is_array()) {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        for part in items(&schema["allOf"]) {
            let target = part["$ref"]
                .as_str()
                .and_then(|it| document.pointer(&it[1..]));
            let part = target.unwrap_or(part);
            properties.extend(part["properties"].as_object().cloned().unwrap_or_default());
            required.extend(items(&part["required"]).cloned());
        }
        *schema = json!({"type": "object", "properties": properties, "required": required});
    }
    flat
}

impl Walk {
    fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        let target = schema["$ref"].as_str();
        let target = target.and_then(|it| self.document.pointer(&it[1..]));
        target.map_or(schema, |it| self.resolve(it))
    }

    fn alternatives<'a>(&'a self, schema: &'a Value) -> Vec<&'a Value> {
        let schema = self.resolve(schema);
        assert!(schema.get("allOf").is_none(), "the walk lacks allOf");
        let choices = items(&schema["anyOf"]).chain(items(&schema["oneOf"]));
        let choices: Vec<_> = choices.flat_map(|it| self.alternatives(it)).collect();
        if choices.is_empty() {
            return vec![schema];
        }
        let choices = choices.into_iter();
        choices.filter(|it| it["type"] != "null").collect()
    }

    /// A valid value with only the required fields, so that the huge string is the only error.
    fn minimal(&self, name: &str, schema: &Value) -> Value {
        let schema = self.alternatives(schema)[0];
        if let Some(first) = items(&schema["enum"]).next() {
            return first.clone();
        }
        let kind = items(&schema["type"]).next().unwrap_or(&schema["type"]);
        match (kind.as_str(), name) {
            (_, "url" | "client_url") => json!(format!("http://{}", self.address)),
            (_, "peer_address") => json!(self.address),
            (Some("string"), _) => json!("sync"),
            (Some("integer" | "number"), _) => json!(1),
            (Some("boolean"), _) => json!(true),
            (Some("array"), _) => json!([]),
            _ => {
                let names = items(&schema["required"]).filter_map(Value::as_str);
                let field = |it: &str| (it.to_owned(), self.minimal(it, &schema["properties"][it]));
                Value::Object(names.map(field).collect::<Map<_, _>>())
            }
        }
    }

    /// One value for each place in the schema, with [`MARK`] there. `example` has the other fields.
    fn marked(&self, schema: &Value, example: &Value) -> Vec<Value> {
        let mut values = vec![json!(MARK)];
        for schema in self.alternatives(schema) {
            if let Some(item) = schema.get("items") {
                let marked = self.marked(item, &Value::Null);
                values.extend(marked.into_iter().map(|it| json!([it])));
            }
            if let Some(entry) = schema
                .get("additionalProperties")
                .filter(|it| it.is_object())
            {
                values.push(json!({MARK: self.minimal("", entry)}));
                let marked = self.marked(entry, &Value::Null);
                values.extend(marked.into_iter().map(|it| json!({"tokens": it})));
            }
            let Some(fields) = schema["properties"].as_object() else {
                continue;
            };
            let mut base = self.minimal("", schema);
            for (name, value) in example.as_object().into_iter().flatten() {
                // The examples' addresses are not this test's.
                if fields.contains_key(name) && !name.ends_with("url") && name != "peer_address" {
                    base[name] = value.clone();
                }
            }
            values.push(with_field(&base, MARK, json!(1)));
            for (name, field) in fields {
                let mut marked = self.marked(field, &Value::Null);
                if name.ends_with("url") {
                    marked.push(json!(format!("http://{}/{MARK}", self.address)));
                }
                values.extend(marked.into_iter().map(|it| with_field(&base, name, it)));
            }
        }
        values
    }

    fn cases_of(&self, method: &str, path: &str, spec: &Value) -> Vec<Case> {
        let content = &spec["requestBody"]["content"][JSON.1];
        let mut example = content["example"].clone();
        if let Some(wait_ms) = example.get_mut("wait_ms") {
            *wait_ms = json!(0);
        }
        let parameters = Vec::from_iter(items(&spec["parameters"]).map(|it| self.resolve(it)));
        let id = parameters.iter().find(|it| it["in"] == "path");
        let id = id.map(|it| it["example"].to_string().replace('"', ""));
        let id = id.unwrap_or_default();
        let valid = Case {
            method: method.to_uppercase(),
            target: path.replace("{id}", &id),
            header: None,
            body: match example.get("peer_address") {
                Some(_) => self.minimal("", &content["schema"]),
                None => example.clone(),
            },
        };
        let mut cases = Vec::new();
        let mut add = |change: &dyn Fn(&mut Case)| {
            let mut case = valid.clone();
            change(&mut case);
            cases.push(case);
        };
        for parameter in parameters {
            let name = parameter["name"].as_str().expect("a name");
            match parameter["in"].as_str().expect("a place") {
                "path" => {
                    add(&|it| it.target = path.replace("{id}", MARK));
                    add(&|it| it.target = path.replace("{id}", &format!("{id}{MARK}")));
                }
                "query" => add(&|it| it.target = format!("{}?{name}={MARK}", it.target)),
                _ => add(&|it| it.header = Some(name.to_owned())),
            }
        }
        if let Some(schema) = content.get("schema") {
            for body in self.marked(schema, &example) {
                add(&|it| it.body = body.clone());
            }
        }
        cases
    }

    fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for (path, item) in self.document["paths"].as_object().expect("paths") {
            for (method, spec) in item.as_object().expect("methods") {
                cases.extend(self.cases_of(method, path, spec));
            }
        }
        // A batch parses and answers its items with code of its own.
        let posts = cases.iter().filter(|it| it.method == "POST");
        let batched = Vec::from_iter(posts.filter(|it| it.header.is_none()).map(|it| Case {
            target: "/v1/batch".to_owned(),
            body: json!({"requests": [{"path": it.target, "body": it.body}]}),
            ..it.clone()
        }));
        cases.extend(batched);
        cases
    }
}

fn request(url: &str, case: &Case) -> Request<Body> {
    let head_input = "z".repeat(HEAD_INPUT_BYTES);
    let mut request = Request::builder()
        .method(case.method.as_str())
        .uri(format!("{url}{}", case.target.replace(MARK, &head_input)))
        .header("authorization", format!("Bearer {ROOT}"))
        .header(JSON.0, JSON.1);
    if let Some(name) = &case.header {
        request = request.header(name, &head_input);
    }
    let body = match &case.body {
        Value::Null => Body::empty(),
        body => Body::from(
            body.to_string()
                .replace(MARK, &"z".repeat(BODY_INPUT_BYTES)),
        ),
    };
    request.body(body).expect("a request")
}

/// Returns the status, and the headers and body. Of a stream it reads the first frame.
async fn send(client: &HttpClient, url: &str, case: &Case) -> (u16, String) {
    let response = client.request(request(url, case)).await;
    let response = response.unwrap_or_else(|error| panic!("{case:?}: {error:?}"));
    let (parts, mut frames) = response.into_parts();
    let mut text = format!("{:?}", parts.headers);
    let is_stream = text.contains("text/event-stream");
    while let Some(frame) = frames.frame().await {
        let data = frame.expect("a frame").into_data().expect("data");
        text.push_str(&String::from_utf8_lossy(&data));
        if is_stream {
            break;
        }
    }
    (parts.status.as_u16(), text)
}

/// Creates what the document's examples name, so that requests get past their lookups.
async fn populate(client: &HttpClient, url: &str) {
    let rates = json!([{"count": 1_000_000, "per_seconds": 60, "unit": "tokens"}]);
    let permit = json!({
        "id": "sync", "quota": "openai", "executor": "caller", "lease_s": 600, "confirm": true,
    });
    for (method, target, body) in [
        ("PUT", "/v1/quotas/openai", json!({"rates": rates})),
        ("PUT", "/v1/quotas/salesforce", json!({"max": 100})),
        ("PUT", "/v1/categories/sync", json!({})),
        ("PUT", "/v1/events/sync", json!({"quota": "salesforce"})),
        ("PUT", "/v1/servers/sync", json!({})),
        ("POST", "/v1/jobs", permit),
    ] {
        let case = Case {
            method: method.to_owned(),
            target: target.to_owned(),
            header: None,
            body,
        };
        let (status, text) = send(client, url, &case).await;
        assert!(status < 300, "{target}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_echoes_a_huge_string() {
    let options = Options {
        auth: Some(Auth::new(ROOT, AuthMode::Required).expect("a valid key")),
        ..Options::default()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let walk = Walk {
        document: flatten(&node.get("/openapi.json").await.json()),
        address: socket.local_addr().unwrap().to_string(),
    };
    let client = harness::client();
    populate(&client, &node.url).await;

    let cases = walk.cases();
    let reaches = |pointer| {
        let mut values = cases.iter().filter_map(|it| it.body.pointer(pointer));
        values.any(|it| it.to_string().contains(MARK))
    };
    assert!(reaches("/end/0") && reaches("/completed/0/cost") && reaches("/nodes/0/limits/0/key"));
    let mut echoes = Vec::new();
    for case in &cases {
        let response = timeout(TIMEOUT, send(&client, &node.url, case)).await;
        let (status, text) = response.unwrap_or_else(|_| panic!("no response to {case:?}"));
        if status == 500 || text.len() > RESPONSE_BYTES_MAX {
            let Case { method, target, .. } = case;
            let (body, bytes) = (&case.body, text.len());
            echoes.push(format!("{method} {target} {body}: {status}, {bytes} bytes"));
        }
    }
    assert!(echoes.is_empty(), "\n{}", echoes.join("\n"));
}

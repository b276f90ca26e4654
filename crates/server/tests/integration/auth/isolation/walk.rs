//! Sends every operation of the served OpenAPI document as team A, with team B's names in it.
//!
//! Each request that names something of B is repeated with a name that does not exist, and both must
//! get the same response. A new route, query parameter or body field joins the walk by itself.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use super::teams::{
    A, B, NOBODY, add_parent, add_run, names, populate, scopes, state_of_b, submitter, worker,
};
use super::*;

/// Reads in which not even an admin finds a team's name. For any other, the fixture must have one.
const WITHOUT_NAMES: [&str; 16] = [
    "/",
    "/assets/{id}",
    "/livez",
    "/openapi.json",
    "/readyz",
    "/v1/cluster",
    "/v1/cluster/format",
    "/v1/cluster/leader",
    "/v1/session",
    "/v1/settings",
    "/v1/settings/auth",
    "/v1/settings/memory",
    "/v1/settings/retention",
    "/v1/stats",
    "/v1/pools/{id}/impact",
    "/v1/quotas/{id}/overrides",
];
/// The routes that a viewer may read, but not with `read: "own"`.
const DENIED: [&str; 4] = [
    "/v1/quotas/{id}/check",
    "/v1/quotas/{id}/overrides",
    "/v1/stats",
    "/v1/pools/{id}/impact",
];
/// Turns the document's example bodies into valid requests of team A.
const EXAMPLE_NAMES: [(&str, &str); 5] = [
    (r#""id":"sync-43","#, ""),
    ("sync", "alpha-private"),
    ("acme", "alpha-tenant"),
    ("main", "alpha-group"),
    ("tokens", "requests"),
];

/// `METHOD /path?query` and a body.
type Call = (String, Value);

struct Operation<'a> {
    document: &'a Value,
    method: &'static str,
    path: &'a str,
    spec: &'a Value,
}

/// Reads come first and deletions last, because A's writes change its own resources.
fn operations(document: &Value) -> Vec<Operation<'_>> {
    let paths = document["paths"].as_object().expect("paths");
    let mut operations = Vec::new();
    for method in ["GET", "POST", "PUT", "DELETE"] {
        operations.extend(paths.iter().filter_map(|(path, item)| {
            let spec = item.get(method.to_lowercase())?;
            Some(Operation {
                document,
                method,
                path,
                spec,
            })
        }));
    }
    let methods = paths.values().filter_map(Value::as_object).flatten();
    assert_eq!(operations.len(), methods.count(), "a method is missing");
    operations
}

/// B's names that a query parameter or body field of this name could hold.
fn names_for(field: &str) -> Vec<String> {
    match field {
        "event" | "quota" | "tenant" | "server" | "category" => vec![format!("{B}-{field}")],
        "targets" | "groups" => vec![format!("{B}-group"), format!("{B}-server")],
        "job" => vec![format!("{B}-running")],
        "start" | "explain" | "end" => vec![format!("{B}-running"), format!("{B}-failed")],
        "owner" => vec![B.to_owned()],
        "pool" | "window" => scopes(B),
        _ => Vec::new(),
    }
}

impl<'a> Operation<'a> {
    fn resolve(&self, schema: &'a Value) -> &'a Value {
        let mut choices = ["anyOf", "oneOf"]
            .iter()
            .filter_map(|it| schema[it].as_array())
            .flatten();
        if let Some(first) = choices.find(|it| it["type"] != "null" && it.get("enum").is_none()) {
            return self.resolve(first);
        }
        let target = schema["$ref"]
            .as_str()
            .and_then(|it| self.document.pointer(&it[1..]));
        target.map_or(schema, |it| self.resolve(it))
    }

    fn parameters(&self, place: &str) -> Vec<&'a Value> {
        let all = self.spec["parameters"].as_array().into_iter().flatten();
        all.filter(|it| it["in"] == place).collect()
    }

    /// The path ids of a team and the shared ones, or one empty id if the path has none.
    fn ids(&self, team: &str) -> Vec<String> {
        let Some(id) = self.parameters("path").pop() else {
            return vec![String::new()];
        };
        let is_scope = id["example"].as_str().is_some_and(|it| it.contains(':'));
        let (own, shared) = match is_scope {
            true => (scopes(team), vec!["cap:shared", "cap:plain"]),
            false => (
                [
                    names(team),
                    vec![format!("{team}-parent"), format!("{team}-run")],
                ]
                .concat(),
                vec!["shared"],
            ),
        };
        let shared = shared.into_iter().filter(|_| team == A).map(Into::into);
        own.into_iter().chain(shared).collect()
    }

    fn example(&self, key: &str) -> Value {
        // A team's key may declare only limits that already apply.
        if self.path == "/v1/quotas/{id}/declare" {
            return json!({});
        }
        if self.path == "/v1/tasks/declare" {
            return json!({"tasks": []});
        }
        let example = &self.spec["requestBody"]["content"][JSON.1]["example"];
        let mut text = example.to_string().replace("API_KEY", key);
        for (name, own) in EXAMPLE_NAMES {
            text = text.replace(name, own);
        }
        let mut example: Value = serde_json::from_str(&text).expect("JSON");
        if let Some(wait_ms) = example.get_mut("wait_ms") {
            *wait_ms = json!(0);
        }
        example
    }

    fn call(&self, id: &str, query: &str, body: Value) -> Call {
        let mut query = Vec::from_iter((!query.is_empty()).then_some(query));
        if self.path == "/v1/stream" {
            let has_pool = query.iter().any(|it| it.starts_with("pool="));
            query.push(if has_pool {
                "topics=pools,pool,jobs"
            } else {
                "topics=pools,jobs"
            });
        } else if self.path.ends_with("/output") {
            query.retain(|it| !it.starts_with("wait_ms="));
            query.push("wait_ms=0");
        } else if query.iter().any(|it| it.starts_with("wait=")) {
            query.push("timeout_s=0");
        }
        let path = self.path.replace("{tenant}", "alpha-tenant");
        let (path, query) = (path.replace("{id}", id), query.join("&"));
        let request = format!("{} {path}?{query}", self.method);
        (request.trim_end_matches('?').to_owned(), body)
    }

    /// One query for each choice of a parameter, and for each name that it could hold.
    fn queries(&self) -> Vec<String> {
        let mut queries = Vec::new();
        for parameter in self.parameters("query") {
            let name = parameter["name"].as_str().expect("a name");
            let schema = self.resolve(&parameter["schema"]);
            let mut values = names_for(name);
            let choices = schema["enum"].as_array().into_iter().flatten();
            values.extend(choices.filter_map(Value::as_str).map(Into::into));
            match name {
                "redirect" | "topics" => continue,
                "pool" => values.extend(["cap:shared", "cap:plain"].map(Into::into)),
                "limit" => values.push("1".to_owned()),
                _ if schema["type"] == "boolean" => values.push("true".to_owned()),
                _ if schema["type"] == "string" && values.is_empty() => values.push(B.to_owned()),
                _ => {}
            }
            queries.extend(values.iter().map(|value| format!("{name}={value}")));
        }
        queries
    }

    /// One body for each name that a field could hold.
    fn bodies(&self, example: &Value) -> Vec<Value> {
        let schema = self.resolve(&self.spec["requestBody"]["content"][JSON.1]["schema"]);
        let mut bodies = Vec::new();
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            for name in names_for(field) {
                let is_list = schema["type"].to_string().contains("array");
                let mut body = example.clone();
                body[field] = if is_list { json!([name]) } else { json!(name) };
                bodies.push(body);
            }
        }
        bodies
    }

    /// Sends the example request for each of A's ids, and returns them with the statuses.
    async fn send_own(&self, sender: &Sender) -> Vec<(String, u16)> {
        let mut statuses = Vec::new();
        for id in self.ids(A) {
            if self.creates_worker() && !id.ends_with("server") {
                continue;
            }
            let status = check(sender, &self.call(&id, "", self.example(&sender.key))).await;
            statuses.push((id, status));
        }
        statuses
    }

    /// Such a request for a name that does not exist succeeds. `views.rs` sends it with B's.
    fn creates_worker(&self) -> bool {
        (self.method, self.path) == ("PUT", "/v1/servers/{id}") || self.path.ends_with("/register")
    }

    /// Sends B's counterpart of each of `ids`. The first and the shared ones get every query and body.
    async fn send_others(&self, sender: &Sender, ids: &BTreeSet<&str>) {
        let example = self.example(&sender.key);
        for (position, own) in ids.iter().enumerate() {
            let of_b = Some(own.replace(A, B)).filter(|it| it != own && !self.creates_worker());
            if let Some(id) = &of_b {
                check(sender, &self.call(id, "", example.clone())).await;
            }
            if position > 0 && of_b.is_some() {
                continue;
            }
            for id in std::iter::once(*own).chain(of_b.as_deref()) {
                for query in self.queries() {
                    check(sender, &self.call(id, &query, example.clone())).await;
                }
                for body in self.bodies(&example) {
                    check(sender, &self.call(id, "", body)).await;
                }
            }
        }
    }

    /// Whether an admin finds B with the requests that A has sent.
    async fn shows_b_to(&self, admin: &Sender) -> bool {
        for id in self.ids(B) {
            let (request, body) = self.call(&id, "", Value::Null);
            let reply = admin.send(&request, &body).await;
            if reply.status == 200 && reply.body.contains(B) {
                return true;
            }
        }
        let (request, body) = self.call(&self.ids(A).pop().expect("an id"), "", Value::Null);
        admin.send(&request, &body).await.body.contains(B)
    }
}

/// Sends a request, and fails if its response reveals anything of B. Returns the status.
pub(super) async fn check(sender: &Sender, (request, body): &Call) -> u16 {
    let other_body = serde_json::from_str(&body.to_string().replace(B, NOBODY)).expect("JSON");
    let other_request = request.replace(B, NOBODY);
    // Times, counts and generated IDs differ between two requests.
    let shape = |text: &str| {
        text.replace(B, NOBODY)
            .replace(|it: char| it.is_ascii_hexdigit() || it == '.', "")
    };
    let mut replies = Vec::new();
    // An optional field can appear between two reads, but not every time.
    for _ in 0..3 {
        let absent = sender.send(&other_request, &other_body).await;
        let text = format!("{} {}", absent.headers, absent.body);
        assert!(
            !text.contains(B),
            "{other_request} {other_body}: {absent:?}"
        );
        assert_ne!(absent.status, 500, "{other_request}: {absent:?}");
        if (&other_request, &other_body) == (request, body) {
            return absent.status;
        }
        let reply = sender.send(request, body).await;
        assert!(!reply.headers.contains(B), "{request} {body}: {reply:?}");
        if (reply.status, shape(&reply.body)) == (absent.status, shape(&absent.body)) {
            return reply.status;
        }
        replies = vec![reply, absent];
    }
    panic!("{request} {body} differs from a request for an absent name: {replies:#?}");
}

async fn check_item(sender: &Sender, path: &str, body: Value) {
    let batch = json!({"requests": [crate::batch::item(path, body)]});
    let call = ("POST /v1/batch".to_owned(), batch);
    assert_eq!(check(sender, &call).await, 200, "{call:?}");
}

/// B's names in nested fields and in hints, which the document's examples do not reach.
async fn check_nested_fields(submitter: &Sender, worker: &Sender) {
    let (job, quota) = (format!("{B}-running"), format!("{B}-quota"));
    let rate = json!({"type": "rate", "key": format!("{B}-rate"), "count": 1, "per_seconds": 1});
    for request in [
        json!({"workflow": {"job": job, "node": "n"}}),
        json!({"event": format!("{B}-event")}),
        json!({"event": "alpha-solo", "limits": [{"type": "job", "amount": 1, "cap_key": quota}]}),
        json!({"event": "alpha-solo", "limits": [rate]}),
        json!({"event": "alpha-event"}),
        json!({"event": "alpha-plain"}),
    ] {
        check_item(submitter, "jobs", request.clone()).await;
        for query in ["", "?dry_run=true", "?wait=start&timeout_s=0"] {
            for body in [request.clone(), json!({"jobs": [request]})] {
                let call = (format!("POST /v1/jobs{query}"), body);
                assert_ne!(check(submitter, &call).await, 400, "{call:?}");
            }
        }
    }
    let rate = json!({"count": 1, "per_seconds": 1});
    for (path, body) in [
        (format!("jobs/{job}/heartbeat"), json!({})),
        (
            format!("jobs/{job}/completed"),
            json!({"attempt": 1, "code": 0}),
        ),
        (format!("jobs/{job}/cancel"), json!({})),
        (format!("jobs/{job}/withdraw"), json!({})),
        (format!("quotas/{quota}/take"), json!({})),
        (format!("quotas/{quota}/charge"), json!({})),
        (format!("rates/{B}-rate/take"), rate),
        ("quotas/shared/take".to_owned(), json!({})),
    ] {
        check_item(submitter, &path, body.clone()).await;
        check_item(worker, &path, body).await;
    }
    let call = (
        format!("GET /v1/quotas/shared/tenants/{B}-tenant"),
        Value::Null,
    );
    assert_eq!(check(submitter, &call).await, 404);
    for resource in ["pools", "usage"] {
        let call = (format!("GET /v1/{resource}/event:{B}-event"), Value::Null);
        assert_eq!(check(submitter, &call).await, 404);
    }
    let attempts =
        json!([{"job": job, "attempt": 1}, {"job": format!("{B}-failed"), "attempt": 1}]);
    let mut completed = attempts.clone();
    (completed[0]["code"], completed[1]["code"]) = (json!(0), json!(0));
    let poll = json!({
        "incarnation": 1, "wait_ms": 0, "holds": attempts, "started": attempts, "completed": completed,
    });
    let call = ("POST /v1/servers/alpha-server/poll".to_owned(), poll);
    assert_eq!(check(worker, &call).await, 200);
}

/// Sends every operation that needs no admin with A's and B's names, as one sender.
pub(super) async fn walk_as(sender: &Sender, document: &Value) {
    let operations = operations(document).into_iter();
    for operation in operations.filter(|it| it.spec["x-role"] != "admin") {
        let statuses = operation.send_own(sender).await;
        let handled = statuses.iter().filter(|(_, status)| is_handled(*status));
        let ids = handled.map(|(id, _)| id.as_str()).collect();
        operation.send_others(sender, &ids).await;
    }
}

/// Whether a request got past validation and authorization.
fn is_handled(status: u16) -> bool {
    matches!(status, 200..300 | 409 | 429)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_reveals_or_changes_anything_of_another_team() {
    let mut options = required();
    options.metrics_pools = 100;
    let nodes = pair(options.clone(), options).await;
    populate(&nodes[0]).await;
    for team in [A, B] {
        add_parent(&nodes[0], team).await;
        add_run(&nodes[0], team).await;
    }
    let before = state_of_b(&nodes[0]).await;
    let index = *nodes[0].replica.applied().borrow();
    let mut applied = nodes[1].replica.applied();
    drop(
        timeout(TIMEOUT, applied.wait_for(|it| *it >= index))
            .await
            .unwrap(),
    );

    let document = nodes[0].get("/openapi.json").await.json();
    let admin = Sender::new(&nodes[0], ROOT);
    let teams = nodes
        .each_ref()
        .map(|node| [submitter(A), worker(A)].map(|key| Sender::new(node, &key)));
    let mut has_written = false;
    for operation in operations(&document) {
        let (method, path) = (operation.method, operation.path);
        if method != "GET" && !std::mem::replace(&mut has_written, true) {
            for [submitter, worker] in &teams {
                check_nested_fields(submitter, worker).await;
            }
        }
        let senders = || teams.iter().flatten();
        if operation.spec["x-role"] == "admin" || DENIED.contains(&path) {
            let call = operation.call(&operation.ids(B)[0], "", operation.example(""));
            let statuses = join_all(senders().map(|sender| check(sender, &call))).await;
            assert_eq!(statuses, [403; 4], "{method} {path}");
            continue;
        }
        let statuses = join_all(senders().map(|sender| operation.send_own(sender)))
            .await
            .concat();
        let handled = statuses.iter().filter(|(_, status)| is_handled(*status));
        let ids: BTreeSet<&str> = handled.map(|(id, _)| id.as_str()).collect();
        if path == "/v1/watches/{id}" {
            // A key has one watch of each name, so concurrent requests would get each other's reports.
            for sender in senders() {
                operation.send_others(sender, &ids).await;
            }
        } else {
            join_all(senders().map(|sender| operation.send_others(sender, &ids))).await;
        }
        assert!(
            !ids.is_empty() || path == "/assets/{id}",
            "{method} {path} never got past validation: {statuses:?}"
        );
        if method == "GET" && !WITHOUT_NAMES.contains(&path) {
            assert!(
                operation.shows_b_to(&admin).await,
                "the fixture has nothing of B for {path}"
            );
        }
    }
    assert_eq!(state_of_b(&nodes[0]).await, before);
}

//! Two isolated teams that share the quota `shared` and the pool `cap:plain`.
//!
//! Every name, parameter and output of a team contains the team's own name.

use super::*;

pub(super) const A: &str = "alpha";
pub(super) const B: &str = "zulu1";
/// A team that does not exist. It sorts like B, and is as similar to any other name.
pub(super) const NOBODY: &str = "zulu2";

const JOBS: [&str; 5] = ["failed", "running", "queued", "plain-job", "permit"];

pub(super) fn submitter(team: &str) -> String {
    secret(&format!("{team}-submitter"))
}

pub(super) fn worker(team: &str) -> String {
    secret(&format!("{team}-worker"))
}

/// A team's ids of jobs, definitions, workers and keys.
pub(super) fn names(team: &str) -> Vec<String> {
    let others = [
        "event",
        "private",
        "category",
        "quota",
        "rate",
        "server",
        "submitter",
    ];
    let suffixes = JOBS.iter().chain(&others);
    suffixes.map(|it| format!("{team}-{it}")).collect()
}

/// A team's ids of pools and buckets.
pub(super) fn scopes(team: &str) -> Vec<String> {
    vec![
        format!("cap:{team}-quota"),
        format!("rate:{team}-rate"),
        format!("event:{team}-solo"),
        format!("event:{team}-event"),
        format!("job:{team}-running"),
        format!("quota:shared%2Frequests%2F86400s%2F{team}-tenant"),
    ]
}

/// Sends a request whose text has `TEAM` for the team's name.
async fn send(node: &Node, team: &str, key: &str, request: &str, body: Value) {
    let request = request.replace("TEAM", team);
    let body: Value = serde_json::from_str(&body.to_string().replace("TEAM", team)).expect("JSON");
    let response = node.send_as(key, &request, body).await;
    assert!(response.status < 300, "{request}: {}", response.json());
}

/// B holds the head of both shared queues, a backoff and a pause, and the queue of `shared` is full.
pub(super) async fn populate(node: &Node) {
    let settings = json!({"server_timeout_s": 3600, "start_timeout_s": 3600});
    node.expect(200, ROOT, "PUT /v1/settings", settings).await;
    let rates = json!([{"count": 1_000_000, "per_seconds": 86400, "style": "sliding"}]);
    let shared = json!({"max": 2, "queue": 3, "rates": rates, "per_tenant": {"rates": rates}});
    node.expect(200, ROOT, "PUT /v1/quotas/shared", shared)
        .await;
    for (team, amount) in [(B, 1), (A, 2)] {
        define(node, team, amount, &rates).await;
        start_jobs(node, team).await;
    }
    for (team, id, event) in [
        (B, "TEAM-queued", "TEAM-event"),
        (B, "TEAM-queued2", "TEAM-event"),
        (A, "TEAM-queued", "TEAM-event"),
        (B, "TEAM-plain-job", "TEAM-plain"),
        (B, "TEAM-plain-job2", "TEAM-plain"),
        (A, "TEAM-plain-job", "TEAM-plain"),
    ] {
        let job_request = json!({"id": id, "event": event});
        send(node, team, &submitter(team), "POST /v1/jobs", job_request).await;
    }
    let (started, attempt) = (
        "POST /v1/jobs/TEAM-plain-job/started",
        json!({"attempt": 1}),
    );
    send(node, B, &worker(B), started, attempt).await;
    for pool in ["cap:shared", "cap:TEAM-quota"] {
        let request = format!("POST /v1/windows/{pool}/backoff");
        send(node, B, &submitter(B), &request, json!({"for_s": 3600})).await;
    }
    let note = json!({"note": "TEAM-note"});
    send(node, B, ROOT, "PUT /v1/pauses/TEAM-private", note).await;
}

async fn define(node: &Node, team: &str, amount: u32, rates: &Value) {
    let event = |more: Value| {
        let mut event = json!({"category": "TEAM-category", "params": {"secret": "TEAM-params"}});
        for (field, value) in more.as_object().expect("an object") {
            event[field] = value.clone();
        }
        event
    };
    let plain = json!([
        {"type": "job", "amount": amount, "cap_key": "plain"},
        {"type": "queue", "amount": 10},
        {"type": "rate", "key": "TEAM-rate", "count": 1000, "per_seconds": 86400, "style": "sliding"},
    ]);
    let solo =
        json!([{"type": "job", "amount": 9, "rate": 1000, "window": 86400, "style": "sliding"}]);
    for (path, body) in [
        ("quotas/TEAM-quota", json!({"rates": rates})),
        ("categories/TEAM-category", json!({"title": "TEAM-title"})),
        ("events/TEAM-event", event(json!({"quota": "shared"}))),
        ("events/TEAM-private", event(json!({"quota": "TEAM-quota"}))),
        ("events/TEAM-plain", event(json!({"limits": plain}))),
        ("events/TEAM-solo", event(json!({"limits": solo}))),
        (
            "overrides/cap:TEAM-quota",
            json!({"amount": 500, "note": "TEAM-note"}),
        ),
    ] {
        send(node, team, ROOT, &format!("PUT /v1/{path}"), body).await;
    }
    let submitter_key = json!({
        "id": "TEAM-submitter", "secret": submitter(team), "role": "submitter", "owner": "TEAM",
        "read": "own", "limits": true, "targets": ["TEAM-group"], "tenants": ["TEAM-tenant"],
        "events": ["TEAM-event", "TEAM-private", "TEAM-plain", "TEAM-solo"],
        "capacity_keys": ["shared", "TEAM-quota", "TEAM-rate"],
    });
    let worker_key = json!({
        "id": "TEAM-worker", "secret": worker(team), "role": "worker", "owner": "TEAM",
        "read": "own", "groups": ["TEAM-group"],
    });
    for key in [submitter_key, worker_key] {
        send(node, team, ROOT, "POST /v1/keys", key).await;
    }
}

async fn start_jobs(node: &Node, team: &str) {
    let (submitter, worker) = (&submitter(team), &worker(team));
    let submit = |id: &str, event: &str| json!({"id": id, "event": event});
    let attempt = || json!({"attempt": 1});
    let failure = json!({"attempt": 1, "code": 1, "description": "TEAM-output"});
    let permit = json!({
        "id": "TEAM-permit", "event": "TEAM-solo", "executor": "caller", "lease_s": 600,
        "confirm": true,
    });
    let worker_id = json!({"groups": ["TEAM-group"], "max_jobs": 8});
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    for (key, request, body) in [
        (worker, "PUT /v1/servers/TEAM-server", worker_id),
        (worker, "POST /v1/servers/TEAM-server/poll", poll),
        (
            submitter,
            "POST /v1/jobs",
            submit("TEAM-failed", "TEAM-private"),
        ),
        (worker, "POST /v1/jobs/TEAM-failed/started", attempt()),
        (worker, "POST /v1/jobs/TEAM-failed/completed", failure),
        (
            submitter,
            "POST /v1/jobs",
            submit("TEAM-running", "TEAM-event"),
        ),
        (worker, "POST /v1/jobs/TEAM-running/started", attempt()),
        (submitter, "POST /v1/jobs", permit),
    ] {
        send(node, team, key, request, body).await;
    }
}

/// Adds `TEAM-parent`, which waits for a delayed child.
pub(super) async fn add_parent(node: &Node, team: &str) {
    let job = json!({"id": "TEAM-parent", "event": "TEAM-solo"});
    send(node, team, &submitter(team), "POST /v1/jobs", job).await;
    let child = json!({"event": "TEAM-solo", "params": {"n": "TEAM-child"}, "delay_s": 3600});
    for (action, body) in [
        ("started", json!({"attempt": 1})),
        (
            "children",
            json!({"attempt": 1, "offset": 0, "children": [child]}),
        ),
        ("completed", json!({"attempt": 1, "code": 0, "children": 1})),
    ] {
        let request = format!("POST /v1/jobs/TEAM-parent/{action}");
        send(node, team, &worker(team), &request, body).await;
    }
}

/// Adds `TEAM-run`, with a key of the team that is not bound to events.
pub(super) async fn add_run(node: &Node, team: &str) {
    let nodes = json!([{"id": "TEAM-step", "event": "TEAM-solo"}]);
    let workflow = json!({"type": "workflow", "run": "cluster", "nodes": nodes});
    send(node, team, ROOT, "PUT /v1/events/TEAM-flow", workflow).await;
    let unbound = secret(&format!("{team}-unbound"));
    let key =
        json!({"id": "TEAM-unbound", "secret": unbound, "role": "submitter", "owner": "TEAM"});
    send(node, team, ROOT, "POST /v1/keys", key).await;
    let run = json!({"id": "TEAM-run", "event": "TEAM-flow"});
    send(node, team, &unbound, "POST /v1/jobs", run).await;
}

/// What an admin reads of team B, without the fields that change with time or with others' jobs.
pub(super) async fn state_of_b(node: &Node) -> Vec<Value> {
    let jobs = JOBS.iter().map(|id| format!("jobs/{B}-{id}"));
    let others = [
        format!("jobs?tenant={B}-tenant"),
        format!("events/{B}-event"),
        format!("categories/{B}-category"),
        format!("quotas/{B}-quota"),
        format!("servers/{B}-server"),
        format!("overrides/cap:{B}-quota"),
        "keys".to_owned(),
    ];
    let mut state = Vec::new();
    for path in jobs.chain(others) {
        let request = format!("GET /v1/{path}");
        let mut view = node.expect(200, ROOT, &request, json!({})).await;
        let fields = view.as_object_mut().expect("an object");
        fields.remove("seen_at");
        state.extend(fields.remove("usage").map(|usage| usage["rates"].clone()));
        state.push(view);
    }
    state
}

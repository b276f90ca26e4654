//! The client against a newer server.

use fermata_api::auth::{KeyRequest, Role};
use fermata_api::events::{Category, EventDefinition};
use fermata_api::problem::ErrorCode;
use fermata_api::settings::Settings;
use fermata_client::worker::{Ending, Run, Stop, WorkerOptions};
use fermata_client::{Client, ClientError};
use serde::Serialize;
use serde_json::{Value, json};

use crate::fake_node::{DEADLINE, connect, within_deadline};

/// Runs a call that sends exactly one request.
pub(crate) async fn respond<T>(status: u16, body: &str, call: impl AsyncFnOnce(Client) -> T) -> T {
    let (mut node, client) = connect().await;
    let serve = async { node.next_request().await.respond_text(status, body) };
    let (result, ()) = tokio::join!(Box::pin(call(client)), serve);
    assert!(node.is_idle());
    result
}

/// Returns the decoded response of this kind, as JSON.
async fn read(kind: &str, body: &Value) -> Result<Value, ClientError> {
    fn json(value: impl Serialize) -> Value {
        serde_json::to_value(value).expect("JSON")
    }
    let call = async |client: Client| match kind {
        "job" => client.get_job("j").await.map(json),
        "jobs" => client.list_jobs().send().await.map(json),
        "batch" => client.submit_batch(Vec::new()).send().await.map(json),
        "attempt" => client.confirm_job("j", 1).await.map(json),
        "poll" => client
            .poll("s", &Default::default(), DEADLINE)
            .await
            .map(json),
        "server" => client.get_server("s").await.map(json),
        "pool" => client.get_pool("p").await.map(json),
        "window" => client.get_window("w").await.map(json),
        "why" => client.explain_job("j").await.map(json),
        "dry_run" => client.submit_batch(Vec::new()).dry_run().await.map(json),
        "cluster" => client.cluster().await.map(json),
        "network" => client.cluster_status().await.map(json),
        "memory" => client.memory().await.map(json),
        "audit" => client.audit(&Default::default()).await.map(json),
        "key" => client
            .create_key(KeyRequest::new("k", Role::Viewer))
            .await
            .map(json),
        "session" => client.session().await.map(json),
        "stats" => client.stats().await.map(json),
        "event" | "scheduled_event" => client.get_event("e").await.map(json),
        "category" => client.category("c").await.map(json),
        "settings" => client.settings().await.map(json),
        "quota" => client.get_quota("q").await.map(json),
        "ledger_quota" => client.get_quota("q").await.map(json),
        "credit" => client.credit_quota("q").send().await.map(json),
        "assignment" => client
            .assign_tenant("q", "t", &Default::default())
            .await
            .map(json),
        "usage" => client.usage("cap:q", &Default::default()).await.map(json),
        "override" => client.override_of("p").await.map(json),
        _ => panic!("no call returns {kind}"),
    };
    respond(200, &body.to_string(), call).await
}

/// Sample responses by kind.
pub(crate) fn samples() -> Value {
    let parse = |text| serde_json::from_str::<Value>(text).expect("JSON");
    let mut samples = parse(include_str!("../../../api/tests/data/answers.json"));
    let requests = parse(include_str!("../../../api/tests/data/requests.json"));
    let limits = &requests["event"][1]["limits"];
    samples["event"] = requests["event"].clone();
    samples["category"] = json!([{"limits": limits}]);
    samples["settings"] = json!([{"universal_limits": {"default": limits, "workflow": limits}}]);
    samples["override"] = json!([{"id": "p", "override": requests["override"][1]}]);
    samples["jobs"] = json!([{"items": samples["job"], "after": "x"}]);
    samples["attempt"] = json!([{"state": "active", "attempt": 1, "cancel": true}]);
    let mut status = samples["cluster"][0].clone();
    status["network"] = samples["network"][0].take();
    samples["network"] = json!([status]);
    remove(&mut samples, "/problem");
    remove(&mut samples, "/quotas");
    samples["quota"] = samples["named_quotas"]["quota"].take();
    remove(&mut samples, "/named_quotas");
    samples["ledger_quota"] = samples["ledger"]["quota"].take();
    for kind in ["credit", "assignment", "usage"] {
        samples[kind] = samples["ledger"][kind].take();
    }
    remove(&mut samples, "/ledger");
    // The client never asks for minimal responses.
    remove(&mut samples, "/minimal_batch");
    samples
}

fn remove(value: &mut Value, pointer: &str) {
    let (parent, last) = pointer.rsplit_once('/').expect("a pointer");
    match value.pointer_mut(parent).expect(pointer) {
        Value::Array(items) => items.remove(last.parse().expect(pointer)),
        object => object
            .as_object_mut()
            .and_then(|it| it.remove(last))
            .expect(pointer),
    };
}

pub(crate) fn with(value: &Value, pointer: &str, word: &str) -> Value {
    let mut value = value.clone();
    *value.pointer_mut(pointer).expect(pointer) = word.into();
    value
}

pub(crate) fn add_fields(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(add_fields),
        Value::Object(fields) => {
            for (name, field) in &mut *fields {
                // These hold user data, where every key is valid.
                if !["params", "headers", "units"].contains(&name.as_str()) {
                    add_fields(field);
                }
            }
            fields.insert("novel".to_owned(), json!({"a": [1, null]}));
        }
        _ => {}
    }
}

#[tokio::test]
async fn unknown_fields_are_ignored_at_every_depth() {
    for (kind, bodies) in samples().as_object().expect("an object") {
        for body in bodies.as_array().expect("a list") {
            let mut newer = body.clone();
            add_fields(&mut newer);
            let expected = read(kind, body).await.expect(kind);
            assert_eq!(read(kind, &newer).await.expect(kind), expected);
        }
    }
}

#[tokio::test]
async fn a_limit_may_gain_a_field_that_another_type_has() {
    let body = json!({"limits": [{"type": "queue", "amount": 2, "mode": "novel", "key": 7}]});
    let category = read("category", &body).await.expect("a category");
    assert_eq!(
        category["limits"],
        json!([{"type": "queue", "enabled": true, "amount": 2}])
    );
}

#[tokio::test]
async fn params_keep_their_bytes() {
    let params = r#"{"z":  1.50, "a": [1e999, "\u0041"], "z": {"limits": [{"type": "novel"}]}}"#;
    let body = format!(r#"{{"items": [{{"novel": 1, "algo": "novel", "params": {params} }}]}}"#);
    let page = respond(200, &body, async |client| {
        client.list_events(&Default::default()).await
    })
    .await;
    let event = page.expect("a page").items.remove(0);
    assert_eq!(event.params.expect("params").as_json(), params);
}

#[tokio::test]
async fn an_unknown_value_omits_only_its_entry() {
    let samples = samples();
    for (kind, index, entry, field) in [
        ("job", 1, "/limits/0", "/limit/type"),
        ("job", 1, "/limits/0", "/source"),
        ("event", 1, "/type", ""),
        ("event", 1, "/algo", ""),
        ("event", 1, "/resolve_limits", ""),
        ("event", 1, "/limits/0", "/style"),
        ("event", 1, "/limits/1", "/align"),
        ("event", 1, "/limits/2", "/mode"),
        ("event", 2, "/on_start/on_failure", ""),
        ("event", 3, "/nodes/0/limits/0", "/type"),
        ("category", 0, "/limits/3", "/type"),
        ("settings", 0, "/universal_limits/default/0", "/type"),
        ("settings", 0, "/universal_limits/workflow/4", "/type"),
        ("poll", 0, "/started/0/state", ""),
        ("pool", 1, "/waits_for", "/gate"),
        ("pool", 1, "/window", "/style"),
        ("pool", 1, "/limits/rate", "/style"),
        ("pool", 1, "/limits/rate/align", ""),
        ("why", 2, "/reason", ""),
        ("why", 3, "/gates/0", "/gate"),
        ("why", 3, "/gates/2/mode", ""),
        ("why", 3, "/gates/2/window", "/style"),
        ("cluster", 0, "/warnings/0", "/code"),
        ("audit", 0, "/items/0", "/action"),
    ] {
        let mut body = with(&samples[kind][index], &format!("{entry}{field}"), "novel");
        let decoded = read(kind, &body).await.expect(entry);
        remove(&mut body, entry);
        assert_eq!(decoded, read(kind, &body).await.expect(entry), "{entry}");
    }
}

#[tokio::test]
async fn required_values_have_safe_fallbacks() {
    let samples = samples();
    for (kind, index, pointer, fallback) in [
        ("job", 0, "/state", "queued"),
        ("job", 1, "/state", "aborted"),
        ("job", 0, "/executor", "server"),
        ("job", 1, "/executor", "caller"),
        ("attempt", 0, "/state", "queued"),
        ("poll", 0, "/stop/0/reason", "cancelled"),
        ("poll", 0, "/completed/0/error", "unknown_outcome"),
        ("batch", 0, "/results/1/problem/code", "not_found"),
        ("cluster", 0, "/nodes/1/role", "follower"),
        ("usage", 0, "/incomplete/0", "expired"),
    ] {
        let body = with(&samples[kind][index], pointer, "novel");
        let decoded = read(kind, &body).await.expect(pointer);
        assert_eq!(decoded.pointer(pointer).expect(pointer), fallback);
    }
}

#[tokio::test]
async fn malformed_data_and_values_without_a_fallback_are_errors() {
    let samples = samples();
    for (kind, pointer) in [
        ("window", "/style"),
        ("why", "/state"),
        ("audit", "/items/0/number"),
        ("category", "/limits/0/amount"),
    ] {
        let result = read(kind, &with(&samples[kind][0], pointer, "novel")).await;
        let Err(ClientError::Unexpected { detail, .. }) = result else {
            panic!("{pointer}: {result:?}");
        };
        assert!(detail.contains("novel"), "{detail}");
    }
}

#[tokio::test]
async fn unknown_4xx_code_is_a_rejection_with_server_detail() {
    let job = with(&samples()["job"][1], "/reason", "preempted");
    let body = json!({"code": "novel", "detail": "no", "retry_with": "novel", "job": job});
    for (status, code) in [
        (403, ErrorCode::InvalidRequest),
        (404, ErrorCode::NotFound),
        (412, ErrorCode::InvalidRequest),
        (429, ErrorCode::RateLimited),
    ] {
        let submit = async |client: Client| client.submit_ad_hoc().send().await;
        let result = respond(status, &body.to_string(), submit).await;
        let problem = result
            .expect_err("an error")
            .into_problem()
            .expect("a rejection");
        assert_eq!((problem.code, problem.retry_with), (code, None));
        assert_eq!(problem.detail, r#"server code "novel": no"#);
        let job = problem.job.expect("a job");
        assert_eq!(job.reason, None);
        assert_eq!(
            job.description.expect("text"),
            r#"server reason "preempted": end"#
        );
    }
}

#[tokio::test]
async fn an_unknown_5xx_code_is_an_unknown_outcome() {
    let problem = json!({"code": "novel", "detail": "no", "status": 503});
    let reset = async |client: Client| client.reset_windows().await;
    let error = respond(503, &problem.to_string(), reset)
        .await
        .expect_err("a 503");
    assert!(matches!(error, ClientError::Unknown { .. }), "{error}");
    assert!(error.to_string().contains("novel"), "{error}");

    let batch = json!({"results": [{"status": 503, "problem": problem}]});
    let batch = read("batch", &batch).await.expect("a batch");
    assert_eq!(batch["results"][0]["problem"]["code"], "unknown_outcome");
}

#[tokio::test]
async fn a_worker_survives_an_unknown_code_and_obeys_an_unknown_stop_reason() {
    let (mut node, client) = connect().await;
    let worker = client.worker(WorkerOptions::new("s"));
    let worker = tokio::spawn(worker.run(|mut run: Run| async move {
        assert_eq!(run.stop.requested().await, Stop::Cancelled);
        Ending {
            code: 143,
            description: None,
        }
    }));
    node.next_request()
        .await
        .respond(429, &json!({"code": "novel", "detail": "no"}));
    let offers = samples()["poll"][0]["launches"].clone();
    let serve = async {
        loop {
            let poll = node.next_request().await;
            let mut body = json!({"lease_ms": 600_000, "server_timeout_ms": 600_000});
            if poll.body["completed"] != json!([]) {
                return poll.body["completed"].clone();
            } else if poll.body["started"] != json!([]) {
                body["started"] = json!([{"job": "j", "attempt": 1, "state": "active"}]);
            } else if poll.body["holds"] != json!([]) {
                body["stop"] = json!([{"job": "j", "attempt": 1, "reason": "novel"}]);
            } else {
                body["launches"] = offers.clone();
            }
            poll.respond(200, &body);
        }
    };
    let completed = within_deadline("the job stops", serve).await;
    assert_eq!(completed[0]["code"], 143);
    worker.abort();
}

#[tokio::test]
async fn a_conditional_write_does_not_erase_unknown_data() {
    let revision = Some(3);
    let mut event = EventDefinition::default();
    event.revision = revision;
    let category = Category {
        revision,
        ..Category::default()
    };
    let settings = Settings {
        revision,
        ..Settings::default()
    };
    let field = r#"{"revision": 3, "novel": 1}"#;
    let limit = r#"{"revision": 3, "limits": [{"type": "novel"}]}"#;
    for error in [
        respond(200, field, async |it| {
            it.save_event("e", &event).await.err()
        })
        .await,
        respond(200, limit, async |it| {
            it.put_category("c", &category).await.err()
        })
        .await,
        respond(200, field, async |it| {
            it.put_settings(&settings).await.err()
        })
        .await,
    ] {
        let Some(ClientError::InvalidRequest(text)) = error else {
            panic!("{error:?}");
        };
        assert!(text.contains("`novel`"), "{text}");
    }
}

//! Tests of conversion round trips and validation errors.

use fermata_api::events::EventDefinition;
use fermata_api::jobs::Launch;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::ServerDefinition;
use fermata_api::settings::Settings;
use fermata_pool::query::Stored;
use serde_json::{Value, json};

use super::{from_api, to_api};

fn submit(
    body: Value,
) -> Result<fermata_pool::command::JobRequest, fermata_api::problem::ProblemDetails> {
    let request: Launch = serde_json::from_value(body).expect("a well-formed launch");
    from_api::job_request(request, "j", 7)
}

#[test]
fn event_round_trips() {
    let whole = json!({
        "id": "e", "title": "Mail", "type": "workflow", "enabled": false, "category": "c",
        "limits": [
            {"type": "job", "enabled": true, "amount": 5, "rate": 100, "window": 60,
             "cap_key": "a/b @ 🎼", "style": "fixed", "align": "utc", "mode": "skip", "weight": 2},
            {"type": "queue", "enabled": false, "amount": 7},
            {"type": "rate", "enabled": true, "key": "k", "count": 3, "per_seconds": 9,
             "style": "token_bucket", "burst": 4, "mode": "wait"},
            {"type": "time", "enabled": true, "duration": 60},
            {"type": "retry", "enabled": true, "amount": 2, "duration": 5, "backoff": 3}
        ],
        "targets": ["s1", "group.a"], "algo": "prefer_last", "priority": -3,
        "params": {"a": [1]},
        "nodes": [{"id": "n", "title": "Node", "event": "f",
                   "limits": [{"type": "job", "enabled": true, "amount": 0, "rate": 0}]}],
        "resolve_limits": "first_start"
    });
    let body: EventDefinition = serde_json::from_value(whole.clone()).expect("a well-formed event");
    let definition = from_api::event(body, "e").expect("a valid event");
    let stored = Stored {
        definition: &definition,
        revision: 4,
    };
    let mut shown = serde_json::to_value(to_api::event_fields(&stored)).expect("JSON");
    assert_eq!(shown["revision"].take(), json!(4));
    shown.as_object_mut().expect("an object").remove("revision");
    assert_eq!(shown, whole);
}

#[test]
fn settings_round_trip() {
    let body = Settings {
        start_timeout_s: 31,
        lease_s: 7,
        ..Settings::default()
    };
    let settings = from_api::settings(body.clone()).expect("settings in range");
    let stored = Stored {
        definition: &settings,
        revision: 4,
    };
    let shown = Settings {
        revision: Some(4),
        ..body
    };
    assert_eq!(to_api::settings(&stored), shown);
}

#[test]
fn submission_conversion_applies_no_defaults() {
    let bare = submit(json!({})).expect("a bare launch");
    let expected = fermata_pool::command::JobRequest {
        id: "j".into(),
        request_hash: Some(7),
        ..fermata_pool::command::JobRequest::default()
    };
    assert_eq!(bare, expected, "S40 compares before defaults");
    let given = submit(json!({"params": {"b":  1}, "priority": true, "targets": ["t"]}))
        .expect("a valid launch");
    assert_eq!(given.priority, Some(1));
    assert_eq!(given.targets.map(|targets| targets.len()), Some(1));
}

#[test]
fn params_are_preserved_verbatim() {
    let request: Launch =
        serde_json::from_str(r#"{"params": {"b":  1.0, "a": 1e2}}"#).expect("a launch");
    let job_request = from_api::job_request(request, "j", 7).expect("a valid launch");
    assert_eq!(
        job_request.params.as_deref(),
        Some(br#"{"b":  1.0, "a": 1e2}"#.as_slice())
    );
}

#[test]
fn invalid_submissions_name_the_field() {
    let long = "x".repeat(65);
    let cases = [
        (json!({"event": "a b"}), "event"),
        (json!({"event": long}), "event"),
        (json!({"targets": ["ok", "é"]}), "targets[1]"),
        (json!({"targets": ["s1"], "executor": "caller"}), "targets"),
        (
            json!({"workflow": {"job": "", "node": "n"}}),
            "workflow.job",
        ),
        (
            json!({"workflow": {"job": "w", "node": "/"}}),
            "workflow.node",
        ),
        (json!({"params": "x".repeat(65_535)}), "params"),
        (
            json!({"limits": [{"type": "queue", "amount": 1}, {"type": "job", "rate": 1}]}),
            "limits[1].window",
        ),
        (
            json!({"limits": [{"type": "rate", "key": "\u{0}", "count": 1, "per_seconds": 1}]}),
            "limits[0].key",
        ),
    ];
    for (body, field) in cases {
        let problem = submit(body.clone()).expect_err(field);
        assert_eq!(problem.code, ErrorCode::InvalidRequest, "{body}");
        assert_eq!(problem.field.as_deref(), Some(field), "{body}");
    }
}

#[test]
fn invalid_definitions_name_the_field() {
    let event = |body: Value| from_api::event(serde_json::from_value(body).expect("an event"), "e");
    let cases = [
        (json!({"id": "f"}), "id"),
        (json!({"category": "a/b"}), "category"),
        (json!({"title": "x".repeat(257)}), "title"),
        (json!({"nodes": [{"id": "n"}]}), "nodes"),
        (
            json!({"type": "workflow", "nodes": [{"id": "n"}, {"id": "n n"}]}),
            "nodes[1].id",
        ),
        (
            json!({"type": "workflow", "nodes": [{"id": "n", "limits": [{"type": "job", "amount": 10_000_001}]}]}),
            "nodes[0].limits[0].amount",
        ),
    ];
    for (body, field) in cases {
        let problem = event(body.clone()).expect_err(field);
        assert_eq!(problem.field.as_deref(), Some(field), "{body}");
    }
    let worker = |body: Value| {
        let body: ServerDefinition = serde_json::from_value(body).expect("a server");
        from_api::worker(body, "s").map_err(|problem| problem.field)
    };
    assert_eq!(
        worker(json!({"groups": ["a", ""]})),
        Err(Some("groups[1]".to_owned()))
    );
}

#[test]
fn incarnations_sort_as_text() {
    let text = |incarnation| from_api::holder("s", incarnation).incarnation;
    assert!(text(9) < text(10));
    assert!(text(10) < text(u64::MAX));
    assert!(fermata_pool::id::check_id("incarnation", &text(u64::MAX)).is_ok());
}

/// API errors quote these bounds, so they must match the pool's.
#[test]
fn api_bounds_match_the_pool() {
    use fermata_api::bounds;
    use fermata_pool::limits as rules;
    assert_eq!(bounds::AMOUNT_MAX, rules::AMOUNT_MAX);
    assert_eq!(bounds::COUNT_MAX, rules::COUNT_MAX);
    assert_eq!(bounds::COSTS_MAX, fermata_pool::quota::COSTS_MAX);
    assert_eq!(
        i32::from(fermata_api::quotas::CODE_THROTTLED),
        fermata_pool::quota::CODE_THROTTLED
    );
    assert_eq!(
        bounds::LONG_BACKOFF_S_MAX,
        fermata_pool::quota::LONG_BACKOFF_S_MAX
    );
    assert_eq!(
        bounds::TAKE_COUNT_MAX,
        u64::from(fermata_pool::named_quota::TAKE_COUNT_MAX)
    );
    assert_eq!(
        bounds::QUOTA_RATES_MAX,
        fermata_pool::named_quota::RATES_MAX
    );
    assert_eq!(
        fermata_api::named_quotas::QUEUE_DEFAULT,
        fermata_pool::named_quota::QUEUE_DEFAULT
    );
    assert_eq!(
        fermata_api::named_quotas::UNIT_DEFAULT,
        fermata_pool::named_quota::UNIT_DEFAULT
    );
    assert_eq!(bounds::WINDOW_S_MAX, rules::WINDOW_S_MAX);
    assert_eq!(bounds::WEIGHT_MAX, rules::WEIGHT_MAX);
    assert_eq!(bounds::DURATION_S_MAX, rules::DURATION_S_MAX);
    assert_eq!(bounds::RETRIES_MAX, rules::RETRIES_MAX);
    assert_eq!(bounds::BACKOFF_MAX, rules::BACKOFF_MAX);
    let most = fermata_pool::command::Settings {
        finished_max: u32::try_from(bounds::JOBS_KEPT_MAX).expect("32 bits"),
        max_start_attempts: u32::try_from(bounds::START_ATTEMPTS_MAX).expect("32 bits"),
        ..fermata_pool::command::Settings::default()
    };
    assert!(most.check().is_ok());
    for beyond in [
        fermata_pool::command::Settings {
            finished_max: most.finished_max + 1,
            ..most.clone()
        },
        fermata_pool::command::Settings {
            max_start_attempts: most.max_start_attempts + 1,
            ..most
        },
    ] {
        assert!(beyond.check().is_err());
    }
}

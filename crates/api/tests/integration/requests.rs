//! Parsing of valid and invalid requests.

use fermata_api::bounds::{BATCH_JOBS_MAX, LIMITS_MAX, PARAMS_DEPTH_MAX};
use fermata_api::decode::parse;
use fermata_api::events::EventDefinition;
use fermata_api::jobs::{Batch, CompletionReport, Launch, LaunchBody, Priority, StartedRequest};
use fermata_api::limits::{JobLimit, Limit, QueueLimit, RateLimit, RetryLimit, TimeLimit};
use fermata_api::pools::Override;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::{ServerDefinition, WorkerPoll};
use fermata_api::settings::Settings;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[derive(serde::Deserialize)]
struct InvalidRequest {
    call: String,
    body: String,
    code: ErrorCode,
    field: Option<String>,
    says: Vec<String>,
}

fn error_of<T: DeserializeOwned>(body: &[u8]) -> Option<ProblemDetails> {
    parse::<T>(body).err()
}

#[test]
fn invalid_bodies_name_the_field() {
    let cases: Vec<InvalidRequest> = serde_json::from_str(include_str!("../data/refusals.json"))
        .expect("the table is well-formed");
    assert!(cases.len() > 40, "the table is truncated");
    let mut wrong = Vec::new();
    for case in cases {
        let body = case.body.as_bytes();
        let problem = match case.call.as_str() {
            "launch" => match LaunchBody::decode(body) {
                Ok(LaunchBody::Batch(items)) => {
                    items.into_iter().find_map(|item| item.request.err())
                }
                Ok(LaunchBody::One(_)) => None,
                Err(problem) => Some(problem),
            },
            "event" => error_of::<EventDefinition>(body),
            "started" => error_of::<StartedRequest>(body),
            "completed" => error_of::<CompletionReport>(body),
            "server" => error_of::<ServerDefinition>(body),
            "poll" => error_of::<WorkerPoll>(body),
            "override" => error_of::<Override>(body),
            "settings" => error_of::<Settings>(body),
            other => panic!("unknown request {other}"),
        };
        let body = case.body;
        match problem {
            None => wrong.push(format!("{body}: accepted")),
            Some(problem)
                if problem.code != case.code
                    || problem.field != case.field
                    || !case.says.iter().all(|text| problem.detail.contains(text)) =>
            {
                wrong.push(format!("{body}: {problem} (field {:?})", problem.field));
            }
            Some(_) => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Asserts that serializing a parsed document keeps its fields and parses to the same value.
fn round_trip<T>(documents: &Value)
where
    T: DeserializeOwned + serde::Serialize + PartialEq + std::fmt::Debug,
{
    for document in documents.as_array().expect("a list of documents") {
        let read: T = parse(document.to_string().as_bytes())
            .unwrap_or_else(|problem| panic!("{document}: {problem}"));
        let written = serde_json::to_value(&read).expect("JSON");
        contains(&written, document);
        let again: T = parse(written.to_string().as_bytes()).expect("the output parses");
        assert_eq!(read, again);
    }
}

fn contains(written: &Value, given: &Value) {
    match (written, given) {
        (Value::Object(written), Value::Object(given)) => {
            for (key, value) in given {
                let found = written
                    .get(key)
                    .unwrap_or_else(|| panic!("{key} is not in {written:?}"));
                contains(found, value);
            }
        }
        (Value::Array(written), Value::Array(given)) => {
            assert_eq!(written.len(), given.len());
            for (written, given) in written.iter().zip(given) {
                contains(written, given);
            }
        }
        // S19: `true` is 1.
        (Value::Number(number), Value::Bool(is_raised)) => {
            assert_eq!(number.as_u64(), Some(u64::from(*is_raised)));
        }
        _ => assert_eq!(written, given),
    }
}

#[test]
fn valid_bodies_round_trip() {
    let documents: Value =
        serde_json::from_str(include_str!("../data/requests.json")).expect("JSON");
    round_trip::<EventDefinition>(&documents["event"]);
    round_trip::<Launch>(&documents["launch"]);
    round_trip::<Batch>(&documents["batch"]);
    round_trip::<ServerDefinition>(&documents["server"]);
    round_trip::<WorkerPoll>(&documents["poll"]);
    round_trip::<CompletionReport>(&documents["completed"]);
    round_trip::<Override>(&documents["override"]);
    round_trip::<Settings>(&documents["settings"]);
}

#[test]
fn reference_limits_are_accepted_verbatim() {
    let examples: Vec<EventDefinition> =
        serde_json::from_str(include_str!("../data/reference_limits.json")).expect("accepted");
    let Limit::Job(salesforce) = &examples[2].limits[0] else {
        panic!("the first limit of the third example is a job limit");
    };
    assert_eq!(salesforce.cap_key.as_deref(), Some("salesforce"));
    assert_eq!(
        (salesforce.amount, salesforce.rate, salesforce.window),
        (5, 100, Some(60))
    );
    assert!(salesforce.enabled && salesforce.style.is_none() && salesforce.weight.is_none());
}

#[test]
fn limit_builders_match_json() {
    let read: Vec<Limit> = serde_json::from_value(json!([
        {"type": "job", "amount": 5, "rate": 100, "window": 60, "cap_key": "salesforce"},
        {"type": "queue", "amount": 1000},
        {"type": "rate", "key": "sendgrid", "count": 10, "per_seconds": 60},
        {"type": "time", "duration": 3600},
        {"type": "retry", "amount": 3, "duration": 60},
    ]))
    .expect("accepted");
    let job = JobLimit::new(5)
        .with_rate(100, 60)
        .with_cap_key("salesforce");
    let made: [Limit; 5] = [
        job.into(),
        QueueLimit::new(1_000).into(),
        RateLimit::new("sendgrid", 10, 60).into(),
        TimeLimit::new(3_600).into(),
        RetryLimit::new(3, 60).into(),
    ];
    assert_eq!(read, made);
}

#[test]
fn limits_are_enabled_by_default() {
    let limits: Vec<Limit> = serde_json::from_value(json!([
        {"type": "queue", "amount": 7},
        {"amount": 7, "enabled": false, "type": "queue"},
    ]))
    .expect("accepted");
    let enabled: Vec<bool> = limits
        .iter()
        .map(|limit| matches!(limit, Limit::Queue(queue) if queue.enabled && queue.amount == 7))
        .collect();
    assert_eq!(enabled, [true, false]);
}

#[test]
fn top_level_jobs_key_selects_a_batch() {
    let batch = |body: &str| {
        matches!(
            LaunchBody::decode(body.as_bytes()),
            Ok(LaunchBody::Batch(_))
        )
    };
    assert!(batch(r#"{"jobs": []}"#));
    assert!(batch(r#"{"jobs": [{"event": "e"}, {}]}"#));
    assert!(!batch(r#"{"event": "jobs", "params": {"jobs": []}}"#));
    // An escape in the key changes nothing.
    assert!(batch(r#"{"\u006aobs": []}"#));
    let problem = LaunchBody::decode(br#"{"id": "a", "jobs": []}"#).expect_err("both are given");
    assert_eq!(
        (problem.code, problem.field.as_deref()),
        (ErrorCode::UnknownField, Some("id"))
    );
}

#[test]
fn list_lengths_are_limited_during_parsing() {
    let jobs = |count| json!({"jobs": vec![json!({}); count]}).to_string();
    assert!(LaunchBody::decode(jobs(BATCH_JOBS_MAX).as_bytes()).is_ok());
    let problem = LaunchBody::decode(jobs(BATCH_JOBS_MAX + 1).as_bytes()).expect_err("too many");
    assert_eq!(problem.field.as_deref(), Some("jobs"));
    assert!(problem.detail.contains("at most 1000"), "{problem}");

    let limits = |count| json!({"limits": vec![json!({"type": "job"}); count]}).to_string();
    assert!(parse::<EventDefinition>(limits(LIMITS_MAX).as_bytes()).is_ok());
    assert!(parse::<EventDefinition>(limits(LIMITS_MAX + 1).as_bytes()).is_err());
}

#[test]
fn params_are_preserved_verbatim() {
    let text = "{ \"b\":1.50,  \"a\":[1e2, \"\\u00e9\" ], \"b\":null}";
    let body = format!(r#"{{"event": "e", "params":  {text}  }}"#);
    let request: Launch = parse(body.as_bytes()).expect("accepted");
    let params = request.params.as_ref().expect("given");
    assert_eq!(params.as_json(), text);
    assert!(
        serde_json::to_string(&request)
            .expect("JSON")
            .contains(text),
        "params are serialized verbatim"
    );
    assert!(
        !format!("{request:?}").contains("1.50"),
        "Debug hides params"
    );
}

#[test]
fn params_depth_is_limited() {
    let nested = |depth| {
        let value = format!("{}\"[[\\\"[\"{}", "[".repeat(depth), "]".repeat(depth));
        parse::<Launch>(format!(r#"{{"params": {value}}}"#).as_bytes())
    };
    assert!(nested(PARAMS_DEPTH_MAX).is_ok());
    let problem = nested(PARAMS_DEPTH_MAX + 1).expect_err("too deep");
    assert_eq!(problem.field.as_deref(), Some("params"));
    assert!(nested(200_000).is_err(), "no stack overflow");
    let array = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert!(parse::<Vec<Value>>(array(200_000).as_bytes()).is_err());
}

#[test]
fn priorities_are_integers_or_booleans() {
    let read = |text: &str| {
        serde_json::from_str::<Priority>(text)
            .ok()
            .map(Priority::get)
    };
    assert_eq!(read("true"), Some(1));
    assert_eq!(read("false"), Some(0));
    assert_eq!(read("-100"), Some(-100));
    assert_eq!(read("100"), Some(100));
    for invalid in [
        "101",
        "-101",
        "1.0",
        "\"1\"",
        "null",
        "18446744073709551615",
    ] {
        assert_eq!(read(invalid), None, "{invalid}");
    }
}

#[test]
fn empty_settings_take_the_defaults() {
    let settings: Settings = parse(b"{}").expect("accepted");
    assert_eq!(settings, Settings::default());
    assert_eq!(
        (settings.start_timeout_s, settings.max_start_attempts),
        (30, 3)
    );
}

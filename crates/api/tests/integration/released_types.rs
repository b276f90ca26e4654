//! A current type and its released twins read and write the same JSON, and convert to each other.

use std::fmt::Debug;

use fermata_api::decode::{decode, parse};
use fermata_api::events::{Event, EventDefinition};
use fermata_api::extended::{
    ExtendedBatch, ExtendedBatchAnswer, ExtendedCompletedRequest, ExtendedDryRunAnswer,
    ExtendedEvent, ExtendedJob, ExtendedLaunch, ExtendedLaunches, ExtendedPollAnswer,
    ExtendedPollRequest, ExtendedPool, ExtendedWhy, ExtendedWindow,
};
use fermata_api::jobs::{
    Batch, BatchAnswer, BatchResponse, CompletedRequest, CompletionReport, Job, JobView, Launch,
    LaunchBatch, LaunchBody, LaunchRequest, Launches, MinimalBatch, MinimalBatchResponse,
};
use fermata_api::pools::{Pool, PoolView, Window, WindowView};
use fermata_api::problem::{ErrorCode, Problem, ProblemDetails};
use fermata_api::servers::{
    PollAnswer, PollRequest, PollResponse, StartNotice, StartNotification, WorkerPoll,
};
use fermata_api::why::{DryRunAnswer, DryRunResponse, Explanation, WhyView};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn responses() -> Value {
    serde_json::from_str(include_str!("../data/answers.json")).expect("JSON")
}

fn read<T: DeserializeOwned>(document: &Value) -> T {
    parse(document.to_string().as_bytes()).unwrap_or_else(|error| panic!("{document}: {error}"))
}

fn write(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("JSON")
}

fn assert_twins<Current, Released>(documents: &Value)
where
    Current: DeserializeOwned + Serialize + PartialEq + Debug + From<Released>,
    Released: DeserializeOwned + Serialize + PartialEq + Debug + From<Current>,
{
    for document in documents.as_array().expect("a list of documents") {
        let (current, released): (Current, Released) = (read(document), read(document));
        assert_eq!(write(&current), write(&released));
        assert_eq!(Current::from(read::<Released>(document)), current);
        assert_eq!(Released::from(current), released);
    }
}

#[test]
fn responses_match_their_twins() {
    let samples = responses();
    assert_twins::<Job, JobView>(&samples["job"]);
    assert_twins::<BatchResponse, BatchAnswer>(&samples["batch"]);
    assert_twins::<BatchResponse, ExtendedBatchAnswer>(&samples["batch"]);
    assert_twins::<MinimalBatchResponse, MinimalBatch>(&samples["minimal_batch"]);
    assert_twins::<PollResponse, PollAnswer>(&samples["poll"]);
    assert_twins::<Pool, PoolView>(&samples["pool"]);
    assert_twins::<Window, WindowView>(&samples["window"]);
    assert_twins::<Explanation, WhyView>(&samples["why"]);
    assert_twins::<DryRunResponse, DryRunAnswer>(&samples["dry_run"]);
    assert_twins::<DryRunResponse, ExtendedDryRunAnswer>(&samples["dry_run"]);
    assert_twins::<ProblemDetails, Problem>(&samples["problem"]);
    for samples in [&samples, &samples["quotas"]] {
        assert_twins::<Job, ExtendedJob>(&samples["job"]);
        assert_twins::<PollResponse, ExtendedPollAnswer>(&samples["poll"]);
        assert_twins::<Pool, ExtendedPool>(&samples["pool"]);
        assert_twins::<Explanation, ExtendedWhy>(&samples["why"]);
    }
    let mut windows = samples["window"].clone();
    windows[0]["backoff_until"] = json!("2026-03-02T12:00:30.000Z");
    assert_twins::<Window, ExtendedWindow>(&windows);
    let mut notices = samples["quotas"]["poll"][0]["launches"].clone();
    notices[0]["server"] = json!("s1");
    assert_eq!(write(&read::<StartNotification>(&notices[0])), notices[0]);
    let notice = StartNotice::from(read::<StartNotification>(&notices[0]));
    assert_twins::<StartNotification, StartNotice>(&json!([notice]));
}

#[test]
fn requests_match_their_twins() {
    let samples: Value = serde_json::from_str(include_str!("../data/requests.json")).expect("JSON");
    assert_twins::<EventDefinition, Event>(&samples["event"]);
    assert_twins::<Launch, LaunchRequest>(&samples["launch"]);
    assert_twins::<Batch, LaunchBatch>(&samples["batch"]);
    assert_twins::<WorkerPoll, PollRequest>(&samples["poll"]);
    assert_twins::<CompletionReport, CompletedRequest>(&samples["completed"]);

    assert_twins::<EventDefinition, ExtendedEvent>(&json!([{"id": "e", "inherit_rates": false}]));
    let launch = json!({"id": "j", "cost": {"rate:k": 2}, "tenant": "a", "inherit_rates": false});
    assert_twins::<Launch, ExtendedLaunch>(&json!([launch]));
    let batch = json!({"jobs": [launch]});
    let extended = ExtendedBatch::from(read::<Batch>(&batch));
    assert_eq!(write(&extended), batch);
    assert_eq!(write(&Batch::from(extended)), batch);
    let mut report = json!({"attempt": 1, "code": 0, "cost": {"rate:k": 0}});
    report["throttled"] = json!({"retry_after_s": 30});
    assert_twins::<CompletionReport, ExtendedCompletedRequest>(&json!([report]));
    report["job"] = json!("j");
    let polls = json!([{"incarnation": 1, "completed": [report]}]);
    assert_twins::<WorkerPoll, ExtendedPollRequest>(&polls);
}

/// The errors of the current type, the extended type and the base type.
type Errors = (Option<ProblemDetails>, Option<Problem>, Option<Problem>);

fn errors<Current, Extended, Base>(body: &[u8]) -> Errors
where
    Current: DeserializeOwned,
    Extended: DeserializeOwned,
    Base: DeserializeOwned,
{
    (
        parse::<Current>(body).err(),
        decode::<Extended>(body).err(),
        decode::<Base>(body).err(),
    )
}

fn launch_errors(body: &[u8]) -> Errors {
    let current = LaunchBody::decode(body).map_or_else(Some, |body| match body {
        LaunchBody::Batch(items) => items.into_iter().find_map(|item| item.request.err()),
        LaunchBody::One(_) => None,
    });
    let extended = ExtendedLaunches::decode(body).map_or_else(Some, |body| match body {
        ExtendedLaunches::Batch(items) => items.into_iter().find_map(|item| item.request.err()),
        ExtendedLaunches::One(_) => None,
    });
    let base = Launches::decode(body).map_or_else(Some, |body| match body {
        Launches::Batch(items) => items.into_iter().find_map(|item| item.request.err()),
        Launches::One(_) => None,
    });
    (current, extended, base)
}

fn errors_of(request: &str, body: &str) -> Option<Errors> {
    let body = body.as_bytes();
    Some(match request {
        "launch" => launch_errors(body),
        "event" => errors::<EventDefinition, ExtendedEvent, Event>(body),
        "completed" => errors::<CompletionReport, ExtendedCompletedRequest, CompletedRequest>(body),
        "poll" => errors::<WorkerPoll, ExtendedPollRequest, PollRequest>(body),
        _ => return None,
    })
}

fn assert_same_error(current: &ProblemDetails, released: &Problem) {
    assert_eq!(
        (current.code, &current.field),
        (released.code, &released.field)
    );
    // The list of expected fields grows with the current type.
    if current.code != ErrorCode::UnknownField {
        assert_eq!(current.detail, released.detail);
    }
}

#[test]
fn invalid_requests_get_the_same_errors() {
    let cases: Vec<Value> =
        serde_json::from_str(include_str!("../data/refusals.json")).expect("JSON");
    for case in cases {
        let text = |name: &str| case[name].as_str().expect(name);
        let body = text("body");
        let Some((current, extended, base)) = errors_of(text("call"), body) else {
            continue;
        };
        let current = current.expect(body);
        for released in [extended, base] {
            let released = released.expect(body);
            assert_same_error(&current, &released);
            for part in case["says"].as_array().expect("a list") {
                let part = part.as_str().expect("a string");
                assert!(released.detail.contains(part), "{released}");
            }
        }
    }
}

#[test]
fn invalid_added_fields_get_the_same_errors() {
    for (request, body) in [
        ("launch", r#"{"tenant": "a", "tenant": "b"}"#),
        ("launch", r#"{"tenant": 1}"#),
        ("launch", r#"{"tennant": "a"}"#),
        ("launch", r#"{"cost": null}"#),
        ("launch", r#"{"cost": {"rate:k": 1, "rate:k": 2}}"#),
        ("launch", r#"{"jobs": [{"cost": {"rate:k": 0}}]}"#),
        ("event", r#"{"inherit_rates": "no"}"#),
        (
            "completed",
            r#"{"attempt": 1, "code": 0, "throttled": [30]}"#,
        ),
        ("poll", r#"{"completed": [{"cost": {"rate:k": -1}}]}"#),
        ("poll", r#"{"completed": [{"throttled": {}}]}"#),
    ] {
        let (current, extended, _) = errors_of(request, body).expect(request);
        assert_same_error(&current.expect(body), &extended.expect(body));
    }
}

#[test]
fn rejected_launch_carries_the_whole_job() {
    let mut job = responses()["quotas"]["job"][0].clone();
    job["state"] = json!("aborted");
    job["reason"] = json!("rate_limited");
    let problem = *read::<Job>(&job)
        .launched()
        .expect_err("the job was aborted");
    assert_eq!(write(&problem)["job"], job);

    let released = *read::<JobView>(&job)
        .launched()
        .expect_err("the job was aborted");
    assert_eq!(released.to_string(), problem.to_string());
    assert_eq!(released.job.as_deref(), Some(&read::<JobView>(&job)));
    assert_eq!(Problem::from(problem), released);
}

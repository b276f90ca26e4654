//! Responses, problems, timestamps and paths.

use std::collections::BTreeSet;

use fermata_api::audit::AuditRecord;
use fermata_api::auth::{CreatedKey, SessionView};
use fermata_api::cluster::{ClusterView, NetworkView};
use fermata_api::credits::CreditView;
use fermata_api::events::EventResults;
use fermata_api::jobs::{BatchResponse, Job, MinimalBatchResponse};
use fermata_api::named_quotas::{Quota, QuotaReceipt, TenantUsage};
use fermata_api::pauses::{PauseView, ResumeView};
use fermata_api::pools::{Pool, Window};
use fermata_api::problem::{DETAIL_BYTES_MAX, ErrorCode, ProblemDetails};
use fermata_api::query::Page;
use fermata_api::quotas::{BackoffView, TakeView, TenantView};
use fermata_api::routes;
use fermata_api::servers::{PollResponse, Server};
use fermata_api::settings::MemoryView;
use fermata_api::stats::StatsView;
use fermata_api::time::Timestamp;
use fermata_api::usage::UsageHistory;
use fermata_api::why::{DryRunResponse, Explanation};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Asserts that each document is unchanged after parsing and serializing it.
fn round_trip<T: DeserializeOwned + serde::Serialize>(documents: &Value) {
    for document in documents.as_array().expect("a list of documents") {
        let read: T = serde_json::from_str(&document.to_string())
            .unwrap_or_else(|error| panic!("{document}: {error}"));
        assert_eq!(&serde_json::to_value(&read).expect("JSON"), document);
    }
}

#[test]
fn responses_round_trip() {
    let documents: Value =
        serde_json::from_str(include_str!("../data/answers.json")).expect("JSON");
    round_trip::<Job>(&documents["job"]);
    round_trip::<BatchResponse>(&documents["batch"]);
    round_trip::<MinimalBatchResponse>(&documents["minimal_batch"]);
    round_trip::<Page<Job>>(&documents["jobs"]);
    round_trip::<PollResponse>(&documents["poll"]);
    round_trip::<Server>(&documents["server"]);
    round_trip::<Pool>(&documents["pool"]);
    round_trip::<Window>(&documents["window"]);
    round_trip::<Explanation>(&documents["why"]);
    round_trip::<fermata_api::events::EventDefinition>(&documents["scheduled_event"]);
    round_trip::<DryRunResponse>(&documents["dry_run"]);
    round_trip::<ClusterView>(&documents["cluster"]);
    round_trip::<Page<AuditRecord>>(&documents["audit"]);
    round_trip::<CreatedKey>(&documents["key"]);
    round_trip::<SessionView>(&documents["session"]);
    round_trip::<MemoryView>(&documents["memory"]);
    round_trip::<NetworkView>(&documents["network"]);
    round_trip::<StatsView>(&documents["stats"]);
    round_trip::<ProblemDetails>(&documents["problem"]);
    round_trip::<Job>(&documents["quotas"]["job"]);
    round_trip::<PollResponse>(&documents["quotas"]["poll"]);
    round_trip::<Pool>(&documents["quotas"]["pool"]);
    round_trip::<Explanation>(&documents["quotas"]["why"]);
    round_trip::<BackoffView>(&documents["quotas"]["backoff"]);
    round_trip::<TakeView>(&documents["quotas"]["take"]);
    round_trip::<TenantView>(&documents["quotas"]["tenant"]);
    let named = &documents["named_quotas"];
    round_trip::<Quota>(&named["quota"]);
    round_trip::<TenantUsage>(&named["tenant"]);
    round_trip::<QuotaReceipt>(&named["receipt"]);
    round_trip::<Job>(&named["job"]);
    round_trip::<Pool>(&named["pool"]);
    round_trip::<Explanation>(&named["why"]);
    let ledger = &documents["ledger"];
    round_trip::<Quota>(&ledger["quota"]);
    round_trip::<CreditView>(&ledger["credit"]);
    round_trip::<TenantUsage>(&ledger["assignment"]);
    round_trip::<UsageHistory>(&ledger["usage"]);
    let controls: Value =
        serde_json::from_str(include_str!("../data/event_controls.json")).expect("JSON");
    round_trip::<PauseView>(&controls["pause"]);
    round_trip::<ResumeView>(&controls["resume"]);
    round_trip::<EventResults>(&controls["results"]);
    round_trip::<Server>(&controls["server"]);
    round_trip::<Server>(&documents["server"]);
}

#[test]
fn tenant_csv_has_each_range_and_the_gaps() {
    let documents: Value =
        serde_json::from_str(include_str!("../data/answers.json")).expect("JSON");
    let history: UsageHistory =
        serde_json::from_value(documents["ledger"]["usage"][0].clone()).expect("a history");
    let expected = [
        "tenant,kind,starts,units:microusd,failures,throttles,backoffs,wait_mean_ms,wait_max_ms,denials,since,until,incomplete",
        "\"acme\",tenant,1,70,0,0,0,0,0,98,2026-11-17T00:00:00.000Z,2026-12-17T00:00:00.000Z,ledger_full limit",
        ",other,0,0,0,0,0,0,0,0,2026-11-01T00:00:00.000Z,2026-12-01T00:00:00.000Z,ledger_full limit",
    ];
    assert_eq!(Vec::from_iter(history.to_csv().lines()), expected);
}

#[test]
fn unknown_response_fields_are_ignored() {
    let worker = json!({"id": "s", "groups": [], "enabled": true, "revision": 1, "online": true, "draining": false, "starting": 0,
        "active": 0, "weight": 0, "added_in_a_later_version": 1});
    assert!(serde_json::from_value::<Server>(worker).is_ok());
}

#[test]
fn error_codes_are_distinct_and_have_error_statuses() {
    let names: BTreeSet<&str> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!(names.len(), ErrorCode::ALL.len());
    for code in ErrorCode::ALL {
        assert_eq!(serde_json::to_value(code).expect("JSON"), code.as_str());
        assert!((400..600).contains(&code.status()), "{code}");
    }
}

#[test]
fn problem_detail_is_truncated() {
    let problem = ProblemDetails::new(ErrorCode::InvalidRequest, "é".repeat(DETAIL_BYTES_MAX));
    assert!(problem.detail.len() <= DETAIL_BYTES_MAX);
    assert!(problem.detail.ends_with("é…"));
    assert_eq!(
        ProblemDetails::new(ErrorCode::Final, "short").detail,
        "short"
    );
}

#[test]
fn timestamps_are_utc_with_milliseconds() {
    for (given, written) in [
        ("2026-03-02T12:00:17.000Z", "2026-03-02T12:00:17.000Z"),
        ("2026-03-02T12:00:17Z", "2026-03-02T12:00:17.000Z"),
        ("2026-03-02T13:30:17.5+01:30", "2026-03-02T12:00:17.500Z"),
        ("2026-03-02t12:00:17.000000001z", "2026-03-02T12:00:17.001Z"),
        ("2024-02-29T23:59:59.9999Z", "2024-03-01T00:00:00.000Z"),
        ("1970-01-01T00:00:00Z", "1970-01-01T00:00:00.000Z"),
        ("9999-12-31T23:59:59.999Z", "9999-12-31T23:59:59.999Z"),
    ] {
        let timestamp = Timestamp::parse(given).unwrap_or_else(|| panic!("{given} is rejected"));
        assert_eq!(timestamp.to_string(), written);
        assert_eq!(Timestamp::parse(written), Some(timestamp));
    }
    for invalid in [
        "",
        "2026-03-02",
        "2026-03-02T12:00:17",
        "2026-02-30T12:00:17Z",
        "2026-03-02T24:00:00Z",
        "1969-12-31T23:59:59Z",
        "9999-12-31T23:59:59.9999Z",
        "1772452817",
    ] {
        assert_eq!(Timestamp::parse(invalid), None, "{invalid}");
    }
}

#[test]
fn timestamps_are_rounded_up() {
    assert_eq!(Timestamp::from_unix_us_rounded_up(1_000).unix_ms(), 1);
    assert_eq!(Timestamp::from_unix_us_rounded_up(1_001).unix_ms(), 2);
    assert_eq!(Timestamp::from_unix_us_rounded_up(-5).unix_ms(), 0);
    let last = Timestamp::from_unix_us_rounded_up(i64::MAX);
    assert_eq!(last.to_string(), "9999-12-31T23:59:59.999Z");
}

#[test]
fn different_keys_have_different_paths() {
    let keys = [
        "cap:a/b",
        "cap:a%2Fb",
        "cap:a b",
        "cap:a+b",
        "cap:a?b#c",
        "cap:ключ",
        "cap:🎼",
        "..",
        ".",
        "cap:{id}",
    ];
    let paths: BTreeSet<String> = keys
        .iter()
        .map(|key| routes::path(routes::WINDOW, key))
        .collect();
    assert_eq!(paths.len(), keys.len());
    for path in &paths {
        let segment = path
            .strip_prefix("/v1/windows/")
            .expect("the template's path");
        assert!(
            segment.bytes().all(|byte| byte.is_ascii_graphic())
                && !segment.contains(['/', '?', '#', '+', ' ', '{'])
                && !matches!(segment, "." | ".."),
            "{path}"
        );
    }
    assert_eq!(
        routes::path(routes::JOB_STARTED, "j.1"),
        "/v1/jobs/j.1/started"
    );
}

//! Freezes what released clients parse strictly. See `docs/development/http-api.md`.
//!
//! `tests/data/released.json` describes commit 19237e4 and must not change.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use fermata_api::{audit, cluster, events, jobs, limits, pools, problem, servers, settings, why};
use serde::de::DeserializeOwned;

const VALUE: &str = r#""?""#;
const FIELD: &str = r#"{"?": 0}"#;

fn assert_released<'a>(name: &str, current: impl Iterator<Item = &'a str>) {
    let released: BTreeMap<&str, BTreeSet<&str>> =
        serde_json::from_str(include_str!("../data/released.json")).expect("JSON");
    assert_eq!(
        current.collect::<BTreeSet<_>>(),
        released[name],
        "released clients cannot parse this {name}; see docs/development/http-api.md"
    );
}

fn frozen<T: DeserializeOwned>(probe: &str) {
    let name = type_name::<T>().rsplit("::").next().expect("a name");
    frozen_as::<T>(name, probe);
}

/// Compares the names that serde lists as expected when it rejects `probe`.
fn frozen_as<T: DeserializeOwned>(name: &str, probe: &str) {
    let error = serde_json::from_str::<T>(probe)
        .err()
        .expect(name)
        .to_string();
    let (_, expected) = error.split_once("`?`, expected").expect(&error);
    assert_released(name, expected.split('`').skip(1).step_by(2));
}

#[test]
fn response_enums_have_only_released_values() {
    frozen::<audit::AuditAction>(VALUE);
    frozen::<cluster::WarningCode>(VALUE);
    frozen::<cluster::Role>(VALUE);
    frozen::<events::OnFailure>(VALUE);
    frozen::<events::EventType>(VALUE);
    frozen::<events::Algorithm>(VALUE);
    frozen::<events::ResolveLimits>(VALUE);
    frozen::<jobs::Executor>(VALUE);
    frozen::<jobs::JobState>(VALUE);
    frozen::<jobs::AbortReason>(VALUE);
    frozen::<limits::Style>(VALUE);
    frozen::<limits::Align>(VALUE);
    frozen::<limits::Mode>(VALUE);
    frozen::<limits::LimitSource>(VALUE);
    frozen::<problem::ErrorCode>(VALUE);
    frozen::<problem::RetryWith>(VALUE);
    frozen::<servers::StopReason>(VALUE);
    frozen::<limits::Limit>(r#"{"type": "?"}"#);
    frozen::<pools::Gate>(r#"{"gate": "?"}"#);
    frozen::<why::GateKind>(r#"{"gate": "?"}"#);
    frozen_as::<why::GateDetail>("GateKind", r#"{"gate": "?"}"#);
}

#[test]
fn strict_response_types_have_only_released_fields() {
    frozen::<events::Event>(FIELD);
    frozen::<events::Node>(FIELD);
    frozen::<events::Category>(FIELD);
    frozen::<events::StartAction>(FIELD);
    frozen::<jobs::WorkflowNode>(FIELD);
    frozen::<pools::Override>(FIELD);
    frozen::<settings::Settings>(FIELD);
    frozen::<settings::UniversalLimits>(FIELD);
}

#[test]
fn limits_have_only_released_fields() {
    for name in ["job", "queue", "rate", "time", "retry"] {
        let fields = limits::Limit::fields_of(name).expect(name);
        assert_released(&format!("{name} limit"), fields.iter().copied());
    }
}

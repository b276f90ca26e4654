//! Extended types keep the parsing rules of their bases.

use fermata_api::decode::decode;
use fermata_api::extended::{ExtendedLaunch, ExtendedPollRequest};
use fermata_api::jobs::LaunchRequest;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::PollRequest;

fn text(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("JSON")
}

#[test]
fn params_keep_their_bytes_between_added_fields() {
    let body = br#"{"ten\u0061nt": "a", "params": {"b":  1.50}, "cost": {"rate:k": 2}}"#;
    let launch: ExtendedLaunch = decode(body).expect("a launch");
    assert_eq!(
        text(&launch),
        r#"{"params":{"b":  1.50},"cost":{"rate:k":2},"tenant":"a"}"#
    );
}

#[test]
fn launch_without_added_fields_serializes_as_its_base() {
    let base: LaunchRequest = decode(br#"{"id": "j", "priority": 3}"#).expect("a launch");
    assert_eq!(text(&ExtendedLaunch::from(base.clone())), text(&base));
}

#[test]
fn a_replaced_list_is_written_once_and_converts_both_ways() {
    let body = br#"{"incarnation": 1, "completed": [{"job": "j", "attempt": 1, "code": 0}]}"#;
    let base: PollRequest = decode(body).expect("a poll");
    let extended = ExtendedPollRequest::from(base.clone());
    assert_eq!(decode(body).as_ref(), Ok(&extended));
    assert_eq!(decode(text(&extended).as_bytes()).as_ref(), Ok(&base));
    assert_eq!(extended.into_base(), base);
}

#[test]
fn errors_name_the_field() {
    let reject = |body: &str| decode::<ExtendedLaunch>(body.as_bytes()).expect_err(body);
    for (body, field) in [
        (r#"{"tenant": "a", "tenant": "b"}"#, "tenant"),
        (r#"{"cost": {"rate:k": 1, "rate:k": 2}}"#, "cost"),
        (r#"{"cost": {"rate:k": 1000000000001}}"#, "cost.rate:k"),
        (
            r#"{"tenant": "a", "limits": [{"type": "queue"}]}"#,
            "limits[0].amount",
        ),
    ] {
        assert_eq!(reject(body).field.as_deref(), Some(field), "{body}");
    }
    assert_eq!(reject("[]").code, ErrorCode::InvalidRequest);
    let typo = reject(r#"{"tennant": "a"}"#);
    assert_eq!(
        (typo.code, typo.field.as_deref()),
        (ErrorCode::UnknownField, Some("tennant"))
    );
    assert!(
        typo.detail.contains("`lease_s`, `cost`, `tenant`"),
        "{typo}"
    );
}

//! Commands accept the name of a capacity key, event or rate key in place of its ID.

use crate::harness::{Cluster, words};

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "
events:
  - {id: sync, limits: [{type: job, amount: 5, rate: 9, window: 60, cap_key: salesforce}]}
  - {id: report, limits: [{type: job, amount: 1}, {type: queue, amount: 9}]}
  - {id: digest, limits: [{type: rate, key: mail, count: 9, per_seconds: 3600, style: sliding}]}
  - {id: sms, limits: [{type: job, amount: 2}, {type: rate, key: sms, count: 9, per_seconds: 60}]}",
    );
    cluster
}

#[test]
fn unambiguous_names_work() {
    let cluster = cluster();
    cluster.json(&words("job submit digest --executor caller"));
    cluster.json(&words("job submit report --executor caller --count 1"));
    for (line, output) in [
        (
            "override set salesforce --max 2",
            "cap:salesforce overridden",
        ),
        (
            "override clear salesforce",
            "cap:salesforce is no longer overridden",
        ),
        ("override set report --max 2", "event:report overridden"),
        ("backoff set mail --for 1h", "rate:mail backs off"),
        ("backoff clear mail", "rate:mail no longer backs off"),
        ("pool show mail", "rate:mail"),
        ("pool reset mail", "rate:mail reset: discarded 1 start"),
        ("job list --pool report", "event:report"),
        // Only one of the two has what the flags change, and then the override.
        ("override set sms --count 3", "rate:sms overridden"),
        ("override clear sms", "rate:sms is no longer overridden"),
        ("override set sms --max 1", "event:sms overridden"),
    ] {
        cluster.run_line(line).assert_exit(0, output);
    }
}

#[test]
fn other_names_get_the_ids() {
    let cluster = cluster();
    cluster
        .run_line("backoff set sms --for 1h")
        .assert_exit(2, "give one of these IDs: event:sms, rate:sms");
    cluster.json(&words("quota set llm --max 3"));
    for (name, hint) in [
        ("sync", "it uses cap:salesforce"),
        ("salesforse", "did you mean \"salesforce\"?"),
        ("llmm", "did you mean \"llm\"?"),
        ("unrelated", "see `fermata pool list`"),
    ] {
        cluster
            .run_line(&format!("override set {name} --max 1"))
            .assert_exit(3, hint);
    }
    cluster
        .run_line("override set sms --max 1 --count 1")
        .assert_exit(2, "ambiguous");
    assert_eq!(
        cluster.json(&["override", "list"])["items"],
        serde_json::json!([])
    );
}

#[test]
fn quota_keeps_its_name() {
    let cluster = cluster();
    cluster.json(&words("quota set report --max 3"));
    cluster.json(&words("override set report --max 2"));
    assert_eq!(
        cluster.json(&["override", "list"])["items"][0]["id"],
        "cap:report"
    );
}

#[test]
fn override_of_an_idle_key_is_cleared_by_name() {
    let cluster = Cluster::start();
    cluster.json(&words("override set cap:idle --max 0"));
    cluster
        .run_line("override clear idle")
        .assert_exit(0, "cap:idle is no longer overridden");
}

#[test]
fn overrides_that_would_surprise_are_warned_of() {
    let cluster = cluster();
    cluster
        .run_line("override set digest --count 50")
        .assert_exit(0, "no effect; override rate:mail");
    let limits = r#"[{"type":"rate","key":"week","count":5,"per_seconds":604800}]"#;
    cluster.json(&["job", "submit", "--executor", "caller", "--limits", limits]);
    assert_eq!(cluster.run_line("override set week --count 4").stderr, "");
    cluster
        .run_line("override set week --rate 1/10s")
        .assert_exit(0, "early and discards its count of 1");
}

//! What `apply` says about changes that may be unintended.

use serde_json::json;

use super::{COMMANDS, apply};
use crate::compatibility::proxy;
use crate::harness::Cluster;

fn with_key(id: &str, key: &str) -> String {
    format!("- {{id: {id}, limits: [{{type: job, amount: 1, cap_key: {key}}}]}}\n")
}

#[test]
fn empty_and_lookalike_keys_get_a_warning() {
    let cluster = Cluster::start();
    let stored = with_key("a", "salesforce") + &with_key("b", "caf\u{e9}");
    let output = apply(&cluster, "stored.yaml", &stored).assert_exit(0, "created");
    assert_eq!(output.stderr, "");
    let twin = r#"looks like "salesforce" of event a in the cluster"#;
    for (key, warning) in [
        ("'salesforce '", twin),
        ("Salesforce", twin),
        ("sales\u{200b}force", twin),
        ("cafe\u{301}", r#""cafe\u{301}" looks like "caf\u{e9}""#),
        ("' other'", "has whitespace or invisible characters"),
        ("''", "line 1: limits[0].cap_key is empty"),
        ("null", "line 1: limits[0].cap_key is empty"),
    ] {
        let file = cluster.file("new.yaml", &with_key("new", key));
        for command in COMMANDS {
            let output = cluster.run(&[command, &["-f", &file]].concat());
            output.assert_exit(0, warning);
        }
    }
    apply(&cluster, "typo.yaml", &with_key("new", "'salesforce '")).assert_exit(0, twin);
    let corrected = apply(&cluster, "fix.yaml", &with_key("new", "salesforce"));
    assert_eq!(corrected.assert_exit(0, "updated").stderr, "");
}

#[test]
fn rate_keys_are_compared_within_the_files() {
    let cluster = Cluster::start();
    let rate = |key| json!([{"type": "rate", "key": key, "count": 1, "per_seconds": 1}]);
    let file = json!({
        "categories": [{"id": "c", "limits": rate("mail")}],
        "events": [
            {"id": "w", "type": "workflow", "nodes": [{"id": "n", "limits": rate("Mail")}]},
            {"id": "pool", "limits": [{"type": "job", "cap_key": "MAIL"}]},
        ],
    });
    let warning = r#"nodes[0].limits[0].key "Mail" looks like "mail" of category c"#;
    let output = apply(&cluster, "file", &file.to_string()).assert_exit(0, warning);
    assert!(!output.stderr.contains("MAIL"), "{output:?}");
}

#[test]
fn apply_names_changed_fields_and_warns_when_it_enables() {
    let cluster = Cluster::start();
    let file = cluster.file("e.yaml", "id: e\ntitle: one\nenabled: true");
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "created");
    let commands: [(&[&str], _); 3] = [
        (
            &["apply", "--dry-run"],
            "event e would be updated: enabled\n",
        ),
        (&["apply"], "event e updated: enabled\n"),
        (&["event", "apply"], "e applied"),
    ];
    for (command, result) in commands {
        cluster.json(&["event", "disable", "e"]);
        cluster
            .run(&[command, &["-f", &file]].concat())
            .assert_exit(0, result)
            .assert_exit(0, "event e is disabled, and this file enables it");
    }
    let file = cluster.file("e.yaml", "id: e\npriority: 1");
    let report = cluster.json(&["apply", "-f", &file]);
    assert_eq!(report["changed_fields"], json!(["priority", "title"]));
}

#[test]
fn file_without_enabled_leaves_it_alone() {
    let cluster = Cluster::start();
    let is_enabled = || cluster.json(&["event", "show", "e"])["enabled"] == true;
    cluster.apply_yaml("{id: e, params: {enabled: true}}");
    assert!(is_enabled());
    let export = cluster.run(&["export"]);
    assert_eq!(export.json()["events"][0].get("enabled"), None);
    assert_eq!(export.json()["events"][0]["params"]["enabled"], true);
    let export = cluster.file("export.json", &export.stdout);
    let edited = |title| cluster.file(title, &format!("id: e\ntitle: {title}"));
    let (one, two) = (edited("one"), edited("two"));
    cluster.json(&["event", "disable", "e"]);
    for (command, file, result) in [
        (&["apply", "--check"][..], &export, "event e unchanged"),
        (&["apply"], &export, "event e unchanged"),
        (&["apply", "--dry-run"], &one, "updated: params, title\n"),
        (&["apply"], &one, "updated: params, title\n"),
        (&["event", "apply"], &two, "e applied"),
    ] {
        let outcome = cluster.run(&[command, &["-f", file]].concat());
        assert_eq!(outcome.assert_exit(0, result).stderr, "");
        assert!(!is_enabled(), "{command:?}");
    }
    assert_eq!(
        cluster.run(&["export"]).json()["events"][0]["enabled"],
        false
    );
}

#[test]
fn apply_keeps_a_disable_that_came_after_its_read() {
    let cluster = Cluster::start();
    cluster.apply_yaml("{id: e, enabled: false}");
    let stale = proxy(&cluster, |body| {
        body.replace(r#""enabled":false"#, r#""enabled":true"#)
    });
    let file = cluster.file("e.yaml", "id: e\ntitle: one");
    let applied = cluster.run(&["apply", "--url", &stale, "-f", &file]);
    applied.assert_exit(0, "updated: title\n");
    assert_eq!(cluster.json(&["event", "show", "e"])["enabled"], false);
}

#[test]
fn empty_keys_that_change_a_limit_are_reported() {
    let cluster = Cluster::start();
    let quota = |lines: &str| format!("quotas:\n- name: q\n  {lines}\n");
    let event = |lines: &str| format!("id: e\n{lines}\n");
    let rate = "[{count: 9, per_seconds: 1, style: token_bucket, burst: }]";
    #[rustfmt::skip]
    let cases = [
        (quota("per_tenant:\n  max: 2"), 0, "per_tenant is null, which means that tenants"),
        (quota("per_tenant:\n    queue:"), 0, "per_tenant.queue is null, which means unlimited"),
        (quota(&format!("rates: {rate}")), 0, " rates[0].burst is null"),
        (quota(&format!("per_tenant: {{rates: {rate}}}")), 0, "per_tenant.rates[0].burst is null"),
        (quota("plans: {gold: {max: }}"), 0, "plans.gold.max is null, which follows per_tenant"),
        (event("quota:"), 0, "quota is null"),
        (event("category:"), 0, "category is null"),
        (event("queue_timeout_s:"), 0, "queue_timeout_s is null"),
        (event("limits: [{type: job, amount: 2, weight: }]"), 0, "limits[0].weight is null"),
        (event("type: workflow\nnodes: [{id: a, quota: }]"), 0, "nodes[0].quota is null"),
        (quota("rates:"), 2, "rates"),
        (quota("queue:"), 2, "queue"),
        (quota("per_tenant:\n    rates:"), 2, "per_tenant.rates"),
        (event("limits:"), 2, "limits"),
        ("settings:\n  universal_limits:\n".to_owned(), 2, "universal_limits"),
        ("settings:\n  universal_limits:\n    default:\n".to_owned(), 2, "default"),
    ];
    for (text, code, message) in cases {
        apply(&cluster, "empty.yaml", &text).assert_exit(code, message);
    }
    let harmless = apply(&cluster, "title.yaml", &event("title:\nparams: {max: }"));
    assert_eq!(harmless.assert_exit(0, "updated").stderr, "");
}

#[test]
fn exports_get_no_warning() {
    let cluster = Cluster::start();
    let rates = json!([{"count": 9, "per_seconds": 1}, {"count": 9, "period": "day"}]);
    let file = json!({
        "quotas": [
            {"name": "plain"},
            {"name": "empty", "per_tenant": {}},
            {"name": "rated", "rates": rates, "per_tenant": {"rates": rates}},
        ],
        "categories": [{"id": "c"}],
        "events": [
            {"id": "e", "limits": [{"type": "job"}, {"type": "retry", "amount": 1, "duration": 1}]},
            {"id": "w", "type": "workflow", "nodes": [{"id": "n"}]},
        ],
    });
    apply(&cluster, "all.json", &file.to_string()).assert_exit(0, "created");
    for syntax in ["json", "toml", "yaml"] {
        let export = cluster.run(&["export", "--format", syntax]);
        let output = apply(&cluster, "export", &export.assert_exit(0, "").stdout);
        assert_eq!(output.assert_exit(0, "unchanged").stderr, "");
    }
}

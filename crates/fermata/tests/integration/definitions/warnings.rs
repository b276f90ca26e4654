//! What `apply` says about changes that may be unintended.

use serde_json::json;

use super::{COMMANDS, apply};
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
    let file = cluster.file("e.yaml", "id: e\ntitle: one");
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

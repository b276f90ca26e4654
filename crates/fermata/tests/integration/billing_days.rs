//! Assignments with a billing day, on the command line and in files.

use serde_json::{Value, json};

use crate::harness::{Cluster, Outcome, capture, isolated, run, words};
use crate::quota_controls::ok;
use crate::usage::output;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set org --tenant-rate microusd=100/month",
        "",
    );
    ok(
        &cluster,
        "quota set org --plan gold --tenant-rate microusd=900/month",
        "",
    );
    cluster
}

fn apply(cluster: &Cluster, text: &str) -> Outcome {
    cluster.run(&["apply", "-f", &cluster.file("file.yaml", text)])
}

fn assignment(cluster: &Cluster) -> Value {
    cluster.json(&["export", "--assignments"])["assignments"]["org"]["acme"].clone()
}

#[test]
fn assign_changes_only_what_its_flags_name() {
    let cluster = cluster();
    for (flags, text, stored) in [
        (
            "--starts-on 17",
            "has no plan, and billing day 17",
            json!({"starts_on": 17}),
        ),
        (
            "--plan gold",
            "has plan gold and billing day 17",
            json!({"plan": "gold", "starts_on": 17}),
        ),
        (
            "--starts-on 1",
            "has plan gold and billing day 1",
            json!({"plan": "gold", "starts_on": 1}),
        ),
        ("--plan gold --replace", "has plan gold\n", json!("gold")),
        (
            "--no-plan --starts-on 31",
            "has no plan, and billing day 31",
            json!({"starts_on": 31}),
        ),
        (
            "--no-plan",
            "has no plan, and billing day 31",
            json!({"starts_on": 31}),
        ),
        (
            "--no-plan --replace",
            "no billing day of its own",
            Value::Null,
        ),
    ] {
        ok(&cluster, &format!("quota assign org acme {flags}"), text);
        assert_eq!(assignment(&cluster), stored, "{flags}");
    }
}

#[test]
fn billing_day_is_shown_and_audited() {
    let cluster = cluster();
    let assigned = cluster.json(&words("quota assign org acme --starts-on 17"));
    assert_eq!(
        assigned,
        json!({"quota": "org", "tenant": "acme", "plan": null, "starts_on": 17})
    );
    let shown = output(&cluster, "quota show org");
    assert!(
        shown.contains("BILLING DAY  STATUS\n") && shown.ends_with(" 17           -\n"),
        "{shown}"
    );
    ok(&cluster, "audit --values", "starts_on: null -> 17");
}

#[test]
fn rejected_replacement_removes_nothing() {
    let cluster = cluster();
    ok(&cluster, "quota assign org acme --starts-on 17", "");
    cluster
        .run_line("quota assign org acme --plan tin --replace")
        .assert_exit(4, "tin");
    assert_eq!(assignment(&cluster), json!({"starts_on": 17}));
}

#[test]
fn masking_override_is_named_with_the_command_that_clears_it() {
    let cluster = cluster();
    let tenant = "o'neil & co";
    cluster.json(&[
        "override",
        "set",
        "org",
        "--tenant",
        tenant,
        "--rate",
        "microusd=150/month",
    ]);
    let assign = || cluster.run(&["quota", "assign", "org", tenant, "--plan", "gold"]);
    let warning = assign()
        .assert_exit(0, "is $0.00015 until the override is cleared")
        .stderr;
    let command = warning.split('`').nth(1).expect("a command");
    let script = command.replacen("fermata", "\"$0\"", 1);
    let mut shell = isolated("sh");
    shell.env("FERMATA_URL", &cluster.node.url);
    capture(shell.args(["-c", &script, env!("CARGO_BIN_EXE_fermata")])).assert_exit(0, "");
    assert_eq!(assign().assert_exit(0, "has plan gold").stderr, "");
}

#[test]
fn apply_changes_only_what_an_assignment_names() {
    let cluster = cluster();
    let gold = |day: u8| json!({"plan": "gold", "starts_on": day});
    for (value, result, stored) in [
        (json!("gold"), "created", json!("gold")),
        (json!({"starts_on": 17}), "updated: starts_on", gold(17)),
        (json!("gold"), "unchanged", gold(17)),
        (
            json!({"plan": null}),
            "updated: plan",
            json!({"starts_on": 17}),
        ),
        (gold(3), "updated: plan, starts_on", gold(3)),
        (Value::Null, "updated: plan, starts_on", Value::Null),
    ] {
        let file = json!({"assignments": {"org": {"acme": value}}}).to_string();
        apply(&cluster, &file).assert_exit(0, &format!("assignment org acme {result}\n"));
        assert_eq!(assignment(&cluster), stored);
        apply(&cluster, &file).assert_exit(0, "assignment org acme unchanged");
    }
}

#[test]
fn billing_days_survive_export_and_apply() {
    let source = cluster();
    for line in [
        "quota assign org a --plan gold --starts-on 17",
        "quota assign org b plan --plan gold",
        "quota assign org starts_on --starts-on 31",
        "quota set bare --tenant-rate 5/month",
        "quota assign bare a --starts-on 9",
    ] {
        ok(&source, line, "");
    }
    for format in ["json", "toml", "yaml"] {
        let copy = Cluster::start();
        let text = source
            .run(&["export", "--assignments", "--format", format])
            .stdout;
        let file = copy.file(&format!("all.{format}"), &text);
        for result in ["created", "unchanged"] {
            copy.run(&["apply", "-f", &file])
                .assert_exit(0, &format!("assignment bare a {result}"));
        }
        assert_eq!(
            copy.json(&["export", "--assignments"]),
            source.json(&["export", "--assignments"])
        );
    }
}

#[test]
fn invalid_billing_days_change_nothing() {
    let cluster = cluster();
    let before = cluster.json(&["export", "--assignments"]);
    for (value, error) in [
        ("{starts_on: 32}", "from 1 to 31"),
        ("{starts_on: 0}", "starts_on"),
        ("{starts_on: 17th}", "from 1 to 31"),
        ("{start_on: 17}", "expected `plan` or `starts_on`"),
        ("{quota: other}", "expected `plan` or `starts_on`"),
    ] {
        let file = format!("assignments: {{org: {{a: gold, b: {value}}}}}");
        apply(&cluster, &file).assert_exit(2, error);
        assert_eq!(cluster.json(&["export", "--assignments"]), before);
    }
    run(&words("quota assign org a --starts-on 32")).assert_exit(2, "from 1 to 31");
    run(&words("quota assign org a --replace")).assert_exit(2, "--starts-on");
}

#[test]
fn tenant_budget_with_other_months_than_the_reports_gets_a_warning() {
    let cluster = Cluster::start();
    let set = |day: u8| {
        let rates = "--rate 9/month,starts_on=15 --tenant-rate 5/month";
        let outcome = cluster.run_line(&format!("quota set org {rates},starts_on={day}"));
        outcome.assert_exit(0, "org").stderr
    };
    assert!(set(1).contains("give it time_zone=UTC,starts_on=15"));
    assert_eq!(set(15), "");
}

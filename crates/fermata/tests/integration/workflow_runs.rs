//! Workflows with `run: cluster` from the command line, with real workers.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{Cluster, ok, wait_for, words};

const NIGHTLY: &str = "
events:
  - id: nightly
    type: workflow
    run: cluster
    schedule: '0 2 29 2 *'
    params: {day: 7, format: csv}
    nodes:
      - {id: report, event: report, after: [stock, invoices], params: {format: pdf, none: null}}
      - {id: stock, event: stock}
      - {id: invoices, event: invoices, params: [1]}
  - {id: stock}
  - {id: invoices}
  - {id: report, params: {day: 0, big: 1234567890123456789}}";

fn states(cluster: &Cluster, run: &str) -> Value {
    let job = cluster.json(&["job", "show", run]);
    let steps = job["steps"].as_array().expect("steps").iter();
    steps.map(|it| json!([it["node"], it["state"]])).collect()
}

#[test]
fn failed_step_is_named_and_its_rerun_repeats_only_the_rest() {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    let (log, fixed) = (cluster.path("log"), cluster.path("fixed"));
    let script = format!(
        "echo $FERMATA_EVENT >> {}; test $FERMATA_EVENT != stock -o -e {} || {{ echo no stock >&2; exit 3; }}",
        log.display(),
        fixed.display()
    );
    ok(
        &cluster,
        "job submit nightly --id n1 --tenant acme",
        "on the cluster",
    );
    wait_for("a step that waits", || {
        let why = cluster.run_line("job why n1").stdout;
        (why.contains("step stock  waiting") && why.contains("no worker")).then_some(())
    });
    ok(&cluster, "job show n1", "waiting for stock, invoices");

    let _worker = cluster.worker("w", &[], &script);
    let run = cluster.wait_for_state("n1", "complete");
    assert_eq!(run["error"], "step stock failed: no stock");
    assert_eq!(
        states(&cluster, "n1"),
        json!([
            ["stock", "failed"],
            ["invoices", "succeeded"],
            ["report", "skipped"]
        ])
    );

    fs::write(fixed, "").unwrap();
    ok(
        &cluster,
        "job rerun --failed --dry-run",
        "1 job would be rerun",
    );
    let rerun = cluster.json(&["job", "retry", run["steps"][0]["job"].as_str().unwrap()]);
    assert_eq!(rerun["retry_of"], "n1");
    let rerun = cluster.wait_for_state(rerun["id"].as_str().unwrap(), "complete");
    assert_eq!(
        json!([rerun["code"], rerun["steps"][1]["reused"]]),
        json!([0, true])
    );
    let log = fs::read_to_string(log).unwrap();
    let counts = ["stock", "invoices", "report"].map(|event| log.matches(event).count());
    assert_eq!(counts, [2, 1, 1]);
    assert_eq!(
        cluster.json(&words("job list --failed --not-retried"))["items"],
        json!([])
    );

    let step =
        |at: usize| cluster.json(&["job", "show", rerun["steps"][at]["job"].as_str().unwrap()]);
    let merged =
        json!({"big": 1_234_567_890_123_456_789_u64, "day": 7, "format": "pdf", "none": null});
    assert_eq!(
        json!([step(1)["params"], step(2)["params"]]),
        json!([[1], merged])
    );
    assert_eq!(step(2)["tenant"], "acme");
}

#[test]
fn failed_step_and_its_run_count_and_are_dismissed_as_one() {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    let _worker = cluster.worker("w", &[], "test $FERMATA_EVENT != stock");
    let groups = |filter: &str| {
        let failures = cluster.json(&words(&format!("job failures{filter}")));
        Value::from_iter(
            failures["groups"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| json!([it["error"], it["jobs"]])),
        )
    };
    for event in ["stock", "nightly"] {
        cluster
            .run_line("job submit nightly --wait end")
            .assert_exit(1, "");
        assert_eq!(groups(""), json!([["exit code 1", 1]]));
        assert_eq!(
            groups(" --event nightly"),
            json!([["step stock failed: exit code 1", 1]])
        );
        ok(
            &cluster,
            &format!("job dismiss --failed --event {event}"),
            "1 ",
        );
        assert_eq!(
            [groups(""), groups(" --event nightly")],
            [json!([]), json!([])]
        );
    }
}

#[test]
fn graph_survives_an_export_in_every_format() {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    for format in ["json", "yaml", "toml"] {
        let exported = ok(&cluster, &format!("export --format {format}"), "cluster").stdout;
        let file = cluster.file(&format!("export.{format}"), &exported);
        cluster
            .run(&["apply", "--check", "-f", &file])
            .assert_exit(0, "");
    }
    ok(&cluster, "event show nightly", "after stock, invoices");
    ok(&cluster, "event set nightly --max 1", "");
    cluster.apply_yaml(&NIGHTLY.replace("[stock, invoices]", "[stock]"));
    ok(&cluster, "audit --values", "report: stock, invoices");
}

#[test]
fn invalid_workflow_is_refused_with_its_cause() {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    for (fields, cause) in [
        (
            "run: cluster, nodes: [{id: a, event: e, after: [b]}, {id: b, event: e, after: [a]}]",
            "a after b after a",
        ),
        (
            "run: cluster, nodes: [{id: a, event: e, after: [typo]}]",
            "unknown node \"typo\"",
        ),
        ("run: cluster, nodes: [{id: a}]", "nodes[0].event"),
        (
            "run: cluster, nodes: [{id: a, event: nightly}]",
            "is a workflow",
        ),
        (
            "run: cluster, nodes: [{id: a, event: e}], on_start: {url: 'http://localhost/'}",
            "on_start",
        ),
        ("nodes: [{id: a}, {id: b, after: [a]}]", "run: cluster"),
        ("nodes: [{id: a}], schedule: '@daily'", "run: cluster"),
    ] {
        let text = format!("events: [{{id: other}}, {{id: w, type: workflow, {fields}}}]");
        let file = cluster.file("bad.yaml", &text);
        cluster.run(&["apply", "-f", &file]).assert_exit(4, cause);
    }
    cluster.run_line("event show other").assert_exit(3, "");
    let file = cluster.file(
        "typo.yaml",
        "{id: w, type: workflow, run: cluster, nodes: [{id: a, event: e}]}",
    );
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "event \"e\" does not exist");
}

#[test]
fn caller_is_told_why_it_cannot_drive_a_run() {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    ok(&cluster, "job submit nightly --dry-run", "on the cluster");
    ok(&cluster, "job submit nightly --id n1", "");
    cluster
        .run_line("job submit --node stock --parent n1")
        .assert_exit(4, "the cluster submits");
    cluster
        .run_line("exec --event nightly -- true")
        .assert_exit(125, "run: cluster");
    ok(&cluster, "job cancel n1", "");
    cluster.wait_for_state("n1", "aborted");
}

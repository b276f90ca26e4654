//! `fermata event import --from xyops`.

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::harness::{Cluster, Outcome, capture, fermata, wait_for};

pub(crate) fn import(input: &impl ToString) -> Outcome {
    import_with(input, &[])
}

pub(crate) fn import_with(input: &impl ToString, flags: &[&str]) -> Outcome {
    let file = NamedTempFile::new().expect("a file");
    std::fs::write(&file, input.to_string()).expect("a write");
    capture(
        fermata()
            .args(["event", "import", "--from", "xyops", "-f"])
            .arg(file.path())
            .args(flags),
    )
}

fn nightly() -> Value {
    json!({"id": "nightly", "title": "Nightly export", "enabled": true, "plugin": "shell",
        "triggers": [], "actions": [], "notes": "", "limits": [
        {"type": "job", "enabled": true, "amount": 3, "rate": 20, "window": 60},
        {"type": "time", "enabled": true, "duration": 45, "abort": true},
        {"type": "mem", "enabled": false, "amount": 1_000_000}]})
}

#[test]
fn imported_event_applies_and_dropped_fields_are_listed() {
    let outcome = import(&nightly()).assert_exit(0, "dropped limits[2] (mem)");
    assert!(outcome.stderr.ends_with("dropped plugin\n"), "{outcome:?}");
    let cluster = Cluster::start();
    let file = cluster.file("events.json", &outcome.stdout);
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "nightly");
    let limits = &cluster.json(&["event", "show", "nightly"])["limits"];
    assert_eq!(
        ["amount", "rate", "window"].map(|it| limits[0][it].clone()),
        [3, 20, 60]
    );
    assert_eq!(limits[1]["duration"], 45);
    assert_eq!(limits[2]["type"], "retry");
    assert_eq!(limits[3], Value::Null);
}

#[test]
fn every_file_type_gives_the_same_result() {
    let expected = import(&nightly()).json();
    for input in [
        json!([nightly()]),
        json!({"code": 0, "event": nightly()}),
        json!({"code": 0, "rows": [nightly()]}),
    ] {
        assert_eq!(import(&input).json(), expected);
    }
    let portable = json!({"type": "xypdf", "items": [
        {"type": "web_hook", "data": {"id": "w"}}, {"type": "event", "data": nightly()}]});
    assert_eq!(
        import(&portable).assert_exit(0, "web_hook").json(),
        expected
    );
    let records = [
        json!({"cmd": "listDelete", "args": ["global/events", false]}),
        json!({"key": "global/events", "value": {"type": "list"}}),
        json!({"key": "global/events/0", "value": {"items": [nightly()]}}),
        json!({"key": "global/tags/0", "value": {"items": [{"id": "t"}]}}),
        json!({"index": "jobs", "id": "j", "record": {}}),
    ];
    let backup = records
        .map(|record| format!("# Comment\n\n{record}\n"))
        .concat();
    assert_eq!(import(&backup).assert_exit(0, "tags").json(), expected);
}

#[test]
fn only_limits_that_xyops_enforces_are_kept() {
    let outcome = import(&json!({"id": "e", "limits": [
        {"type": "time", "enabled": true, "duration": 5},
        {"type": "time", "enabled": true, "duration": 0, "abort": true},
        {"type": "time", "enabled": true, "duration": 90, "abort": true},
        {"type": "time", "enabled": true, "duration": 60, "abort": true, "email": "ops"},
        {"type": "job", "enabled": false, "amount": 9},
        {"type": "job", "enabled": true, "amount": 4, "weight": 0, "rate": 0, "window": 0},
        {"type": "job", "enabled": true, "amount": 2}]}));
    let result = outcome
        .assert_exit(0, "limits[0] (time)")
        .assert_exit(0, "limits[3].email")
        .json();
    let limits = &result["events"][0]["limits"];
    assert_eq!(limits[0]["duration"], 60);
    assert_eq!(limits[1]["amount"], 4);
    assert_eq!(limits[2]["type"], "retry");
    assert_eq!(limits[3], Value::Null);
}

fn day(condition: &str, amount: i64) -> Value {
    json!({"type": "day", "enabled": true, "condition": condition, "amount": amount})
}

#[test]
fn day_limit_is_enforced() {
    let outcome = import(&json!({"id": "e", "limits": [day("complete", 3)]}));
    let outcome = outcome.assert_exit(0, "midnight UTC");
    assert!(!outcome.stderr.contains("dropped"), "{outcome:?}");
    let cluster = Cluster::start();
    let file = cluster.file("events.json", &outcome.stdout);
    cluster.run(&["apply", "-f", &file]).assert_exit(0, "e");
    let submit = || cluster.run_line("job submit e --executor caller");
    let today = || jiff::Timestamp::now().as_second() / 86_400;
    let exit_codes = wait_for("five jobs within one UTC day", || {
        let day = today();
        cluster.run_line("pool reset rate:day:e");
        let exit_codes = [(); 5].map(|()| submit().code);
        (day == today()).then_some(exit_codes)
    });
    assert_eq!(exit_codes, [0, 0, 0, 4, 4].map(Some));

    let raised = import(&json!({"id": "e", "limits": [day("complete", 4)]}));
    let command = raised.stderr.split('`').nth(1).expect("a command");
    let command = command.trim_start_matches("fermata ");
    cluster.run_line(command).assert_exit(0, "rate:day:e");
    assert_eq!(submit().code, Some(0));
}

#[test]
fn each_event_and_step_gets_its_lowest_day_limit() {
    let outcome = import(&json!([
        {"id": "c", "sort_order": 0, "limits": [day("complete", 50)]},
        {"id": "a", "category": "c", "limits": [day("start", 80), day("error", 2), day("start", 0)]},
        {"id": "b", "category": "c", "limits": [day("start", 30), day("success", 20)]},
        {"id": "w", "type": "workflow", "workflow": {
            "nodes": [{"id": "n", "type": "job"}, {"id": "l", "type": "limit", "data": day("start", 7)}],
            "connections": [{"source": "n", "dest": "l"}]}}]));
    let result = outcome
        .assert_exit(0, "limits[1] (day): only the conditions")
        .assert_exit(0, "limits[2] (day): an amount of 0")
        .json();
    let of_category = &result["categories"][0]["limits"];
    assert_eq!(of_category[0]["type"], "retry");
    assert_eq!(of_category[1], Value::Null);
    let events = &result["events"];
    for (owner, key, count) in [
        (&events[0], "day:a", 50),
        (&events[1], "day:b", 20),
        (&events[2]["nodes"][0], "day:w:n", 7),
    ] {
        let limits = &owner["limits"];
        let rate = ["key", "count", "per_seconds"].map(|field| &limits[0][field]);
        assert_eq!(json!(rate), json!([key, count, 86_400]));
        assert_eq!(limits[1], Value::Null);
    }
}

/// `a` and `b` are joined before `c`. `more` are further connections.
fn workflow(more: &[Value]) -> Value {
    let wire = |source, dest| json!({"source": source, "dest": dest, "condition": "success"});
    let wires = [
        ("t", "a"),
        ("t", "b"),
        ("a", "j"),
        ("b", "j"),
        ("j", "c"),
        ("b", "l"),
    ];
    let wires = [&wires.map(|(source, dest)| wire(source, dest)), more].concat();
    let job = json!({"label": "Load", "targets": ["db"], "category": "c", "params": {"n": 1}, "icon": "x"});
    json!([{"id": "c", "color": "plain"}, {"id": "w", "type": "workflow", "notes": "Ours", "tags": [],
        "triggers": [{"id": "t", "type": "schedule", "enabled": true, "minutes": [0], "timezone": "UTC"}],
        "workflow": {"connections": wires, "nodes": [
            {"id": "t", "type": "trigger"},
            {"id": "a", "type": "event", "data": {"event": "other", "params": {"p": 2}, "targets": []}},
            {"id": "b", "type": "job", "data": job},
            {"id": "c", "type": "job"},
            {"id": "j", "type": "controller", "data": {"controller": "join"}},
            {"id": "s", "type": "action", "data": {"type": "suspend", "enabled": true}},
            {"id": "l", "type": "limit", "data": {"type": "job", "enabled": true, "amount": 7}}]}}])
}

#[test]
fn job_node_keeps_its_limits_category_targets_and_params() {
    let outcome = import(&workflow(&[])).assert_exit(0, "add --run cluster");
    let result = outcome.assert_exit(0, "nodes.a.params").json();
    let (nodes, event) = (&result["events"][0]["nodes"], &result["events"][1]);
    assert_eq!(nodes[0], json!({"id": "a", "event": "other", "limits": []}));
    assert_eq!(
        json!([nodes[1]["event"], nodes[1]["limits"][0]["amount"]]),
        json!(["w.b", 7])
    );
    let kept = ["id", "title", "category", "targets", "params"].map(|field| &event[field]);
    assert_eq!(json!(kept), json!(["w.b", "Load", "c", ["db"], {"n": 1}]));
}

#[test]
fn success_wires_and_joins_become_after() {
    let outcome = import_with(&workflow(&[]), &["--run", "cluster", "--schedules"]);
    let outcome = outcome.assert_exit(0, "other is not in the input");
    let outcome = outcome.assert_exit(0, "a scheduled run is now skipped");
    assert_eq!(outcome.stderr.lines().count(), 4, "{outcome:?}");
    let event = &outcome.json()["events"][0];
    assert_eq!(
        json!([event["run"], event["schedule"]]),
        json!(["cluster", ["0 * * * *"]])
    );
    let nodes = &event["nodes"];
    assert_eq!(
        json!([nodes[0]["params"], nodes[2]["after"]]),
        json!([{"p": 2}, ["a", "b"]])
    );
}

#[test]
fn step_keeps_its_targets_and_params_and_an_unwired_trigger_is_dropped() {
    let mut input = workflow(&[]);
    input[1]["params"] = json!({"n": 9, "days": 1, "_xy_override_targets": ["x"]});
    input[1]["triggers"][0]["id"] = json!("unwired");
    input[1]["workflow"]["nodes"][1]["data"]["targets"] = json!(["staging"]);
    let other =
        json!({"id": "other", "targets": ["production"], "params": {"days": 365, "more": 0}});
    input.as_array_mut().unwrap().push(other);
    let result = import_with(&input, &["--run", "cluster", "--schedules"])
        .assert_exit(0, "dropped triggers[0] (schedule): it has no wire")
        .assert_exit(0, "params._xy_override_targets is now an ordinary param")
        .assert_exit(0, "its params now also reach each step")
        .json();
    let mut events = result["events"].as_array().unwrap().iter();
    let event = events.find(|it| it["id"] == "w").unwrap();
    let nodes = &event["nodes"];
    assert_eq!(
        json!([
            event["schedule"],
            nodes[0]["targets"],
            nodes[0]["params"],
            nodes[1]["params"]
        ]),
        json!([null, ["staging"], {"days": 365, "p": 2}, {"n": 1}])
    );
}

#[test]
fn converted_workflow_keeps_its_node_pools() {
    let outcome = import_with(&workflow(&[]), &["--run", "cluster"]);
    let cluster = Cluster::start();
    let file = cluster.file("events.json", &outcome.stdout);
    cluster.apply_yaml("id: other");
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "event w created");
    assert_eq!(cluster.json(&["event", "show", "w"])["node_pools"], true);
    cluster
        .run_line("event show w")
        .assert_exit(0, "node_pools");
    assert_eq!(
        import(&workflow(&[])).json()["events"][0].get("node_pools"),
        None
    );
}

#[test]
fn result_enables_an_event_only_if_the_input_does() {
    let input = json!([{"id": "a"}, {"id": "b", "enabled": true}, {"id": "c", "enabled": false}]);
    let result = import(&input).json();
    let enabled = [0, 1, 2].map(|index| &result["events"][index]["enabled"]);
    assert_eq!(json!(enabled), json!([null, true, false]));
}

#[test]
fn other_wires_leave_the_workflow_to_a_script() {
    for (source, dest, condition, warning) in [
        ("a", "c", "error", "not on success"),
        ("a", "c", "success", "once for each of its wires"),
        ("c", "j", "success", "loop"),
        ("c", "s", "start", "nothing will wait for an approval"),
    ] {
        let wire = json!({"source": source, "dest": dest, "condition": condition});
        let outcome = import_with(&workflow(&[wire]), &["--run", "cluster", "--schedules"]);
        let result = outcome
            .assert_exit(0, warning)
            .assert_exit(0, "a script must")
            .json();
        let event = &result["events"][0];
        let converted = json!([event["run"], event["schedule"], event["nodes"][2]["after"]]);
        assert_eq!(converted, json!([null, null, null]));
    }
}

#[test]
fn approval_and_other_actions_are_named() {
    let actions = json!([{"type": "email", "enabled": false}, {"type": "web_hook", "enabled": true},
        {"type": "suspend", "enabled": true, "condition": "start"}]);
    import(&json!({"id": "e", "icon": "cog", "actions": actions}))
        .assert_exit(0, "actions[2] (suspend): nothing will wait")
        .assert_exit(0, "dropped actions[1] (web_hook)\n");
}

#[test]
fn category_without_its_own_fields_is_known_by_its_events() {
    let result = import(&json!([{"id": "c", "limits": []}, {"id": "e", "category": "c"}])).json();
    assert_eq!(
        json!([result["categories"][0]["id"], result["events"][1]]),
        json!(["c", null])
    );
}

#[test]
fn category_is_kept_only_if_it_is_in_the_input() {
    let event = json!({"id": "e", "category": "c", "algo": "least_cpu", "revision": 4});
    let alone = import(&event)
        .assert_exit(0, "dropped category c")
        .assert_exit(0, "least_cpu")
        .json();
    assert_eq!(alone["events"][0]["category"], Value::Null);
    assert_eq!(alone["events"][0]["revision"], Value::Null);
    let both = import(&json!([event, {"id": "c", "enabled": false, "sort_order": 0}])).json();
    assert_eq!(both["categories"][0]["id"], "c");
    assert_eq!(both["events"][0]["category"], "c");
    assert_eq!(both["events"][0]["enabled"], false);
}

#[test]
fn missing_id_is_derived_from_the_title() {
    let outcome =
        import(&json!({"id": "", "title": "Sync (EU) 2"})).assert_exit(0, "derived the id");
    assert_eq!(outcome.json()["events"][0]["id"], "sync-eu-2");
}

#[test]
fn invalid_input_prints_no_definitions() {
    let negative = json!({"id": "e", "limits": [{"type": "job", "enabled": true, "amount": -1}]});
    for (input, error) in [
        (json!([]), "no xyOps events"),
        (json!({"title": ""}), "with an id"),
        (json!({"id": "e", "limits": 3}), "list of objects"),
        (
            json!({"job_universal_limits": {"default": 3}}),
            "list of objects",
        ),
        (json!([nightly(), {"id": "nightly"}]), "differs from"),
        (json!([nightly(), negative]), "amount"),
        (json!({"id": "e", "limits": [day("start", -1)]}), "amount"),
    ] {
        assert_eq!(import(&input).assert_exit(2, error).stdout, "");
    }
    import(&"# Comment\n{]").assert_exit(2, "line 2");
}

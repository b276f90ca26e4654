//! Sends every field of an event through the code that lists them by hand. The fields come from the
//! OpenAPI document, so a new one fails here until "Add a field to an event" in CONTRIBUTING.md is done.

use serde_json::{Map, Value, json};

use super::apply;
use crate::harness::{Cluster, Outcome, words};

/// The cluster sets these, and a write ignores them. `id` and `revision` select what is written.
const NOT_STORED: &str = "id revision running queued pause last_result last_success condition \
                          schedule_status unreported warnings dedicated";

/// A null in these changes no limit, so `apply` does not warn of it.
const HARMLESS_NULLS: &str = "title params on_start owner tenant run nodes.title nodes.params";

/// For each field, a value that is not its default, and an event that can take it.
fn samples() -> Vec<(&'static str, Value, Value)> {
    let plain = || json!({});
    let scheduled = || json!({"schedule": ["0 2 * * *"]});
    let workflow = || json!({"type": "workflow"});
    let nodes = json!([{"id": "a", "event": "other"}, {"id": "b", "event": "other"}]);
    let scripted = || json!({"type": "workflow", "nodes": nodes});
    let run = || json!({"type": "workflow", "run": "cluster", "nodes": nodes});
    let chained = || with(&run(), "nodes.after", &json!(["a"]));
    let action = || json!({"on_start": {"url": "http://hook.invalid/a"}});
    let limits = json!([{"type": "queue", "amount": 7}]);
    vec![
        ("algo", json!("round_robin"), plain()),
        ("category", json!("reports"), plain()),
        ("enabled", json!(false), json!({"enabled": true})),
        ("inherit_rates", json!(false), plain()),
        ("limits", limits.clone(), plain()),
        ("max", json!(3), plain()),
        ("node_pools", json!(true), run()),
        ("nodes", nodes.clone(), workflow()),
        ("nodes.after", json!(["a"]), run()),
        ("nodes.always", json!(true), chained()),
        ("nodes.event", json!("third"), scripted()),
        ("nodes.id", json!("c"), scripted()),
        ("nodes.limits", limits, scripted()),
        ("nodes.params", json!({"pages": 2}), run()),
        ("nodes.quota", json!("vendor"), scripted()),
        ("nodes.targets", json!(["eu"]), scripted()),
        ("nodes.title", json!("Second"), scripted()),
        ("notify", json!("other"), plain()),
        ("on_start", json!({"url": "http://hook.invalid/a"}), plain()),
        ("on_start.headers", json!({"x-team": "sales"}), action()),
        ("on_start.on_failure", json!("continue"), action()),
        ("on_start.timeout_s", json!(9), action()),
        ("on_start.url", json!("http://hook.invalid/b"), action()),
        ("owner", json!("sales"), scheduled()),
        ("params", json!({"pages": 2}), plain()),
        ("priority", json!(-5), plain()),
        ("queue_timeout_s", json!(60), plain()),
        ("quota", json!("vendor"), plain()),
        ("resolve_limits", json!("first_start"), plain()),
        ("run", json!("cluster"), scripted()),
        ("schedule", json!(["0 2 * * *"]), plain()),
        ("targets", json!(["eu"]), plain()),
        ("tenant", json!("acme"), scheduled()),
        ("time_zone", json!("Europe/Berlin"), scheduled()),
        ("title", json!("Stock"), plain()),
        ("type", json!("workflow"), plain()),
    ]
}

/// The schema of each stored field, by its path.
fn schemas() -> Map<String, Value> {
    let document: Value = include_str!("../../../../../docs/openapi.json")
        .parse()
        .expect("JSON");
    let mut fields = Map::new();
    for (prefix, name) in [
        ("", "Event"),
        ("nodes.", "Node"),
        ("on_start.", "StartAction"),
    ] {
        let properties = document["components"]["schemas"][name]["properties"].as_object();
        for (field, schema) in properties.expect("an object's schema") {
            fields.insert(format!("{prefix}{field}"), schema.clone());
        }
    }
    fields.retain(|path, _| !words(NOT_STORED).contains(&path.as_str()));
    fields
}

/// A path into `nodes` means the second node.
fn field<'a>(event: &'a mut Value, path: &str) -> &'a mut Value {
    match path.split_once('.') {
        Some(("nodes", field)) => &mut event["nodes"][1][field],
        Some((object, field)) => &mut event[object][field],
        None => &mut event[path],
    }
}

fn with(event: &Value, path: &str, value: &Value) -> Value {
    let mut event = event.clone();
    *field(&mut event, path) = value.clone();
    event
}

/// Whether `found` has all that `sent` has. The cluster fills in defaults.
fn covers(found: &Value, sent: &Value) -> bool {
    match (found, sent) {
        (Value::Object(_), Value::Object(sent)) => {
            sent.iter().all(|(key, sent)| covers(&found[key], sent))
        }
        (Value::Array(found), Value::Array(sent)) => {
            found.len() == sent.len() && found.iter().zip(sent).all(|(a, b)| covers(a, b))
        }
        _ => found == sent,
    }
}

fn save(cluster: &Cluster, event: &Value, flags: &[&str]) -> Outcome {
    let file = cluster.file("event.json", &with(event, "id", &json!("e")).to_string());
    cluster.run(&[&["apply", "-f", &file], flags].concat())
}

fn exported(cluster: &Cluster) -> Value {
    let mut event = cluster.run_line("export --format json").json()["events"][0].take();
    assert_eq!(event["id"], "e");
    event["revision"].take();
    event
}

fn start() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "{quotas: [{name: vendor}], categories: [{id: reports}], events: [{id: other}, {id: third}]}",
    );
    cluster
}

#[test]
fn every_field_has_a_sample() {
    let mut paths = Vec::from_iter(schemas().into_iter().map(|(path, _)| path));
    paths.sort();
    assert_eq!(Vec::from_iter(samples().iter().map(|it| it.0)), paths);
}

#[test]
fn every_field_is_applied_exported_audited_and_removed() {
    let cluster = start();
    for (path, value, base) in samples() {
        save(&cluster, &base, &[]).assert_exit(0, "");
        let before = exported(&cluster);
        let event = with(&base, path, &value);
        let outer = path.split('.').next().unwrap();
        save(&cluster, &event, &[]).assert_exit(0, &format!("updated: {outer}"));
        save(&cluster, &event, &[]).assert_exit(0, "unchanged");

        let mut after = exported(&cluster);
        assert!(covers(field(&mut after, path), &value), "{path}: {after}");
        let export = cluster.run_line("export --format yaml").stdout;
        let applied = apply(&cluster, "export.yaml", &export).assert_exit(0, "");
        assert!(!applied.stdout.contains("updated"), "{path}: {applied:?}");

        let record = cluster.json(&words("audit --limit 1 --values"))["items"][0].take();
        let name = [path, outer]
            .into_iter()
            .find(|it| record["after"].get(it).is_some());
        let name = name.unwrap_or_else(|| panic!("{path} is not in {record}"));
        assert_ne!(record["before"][name], record["after"][name], "{path}");

        save(&cluster, &base, &[]).assert_exit(0, "updated");
        assert_eq!(exported(&cluster), before, "{path} is not removed");
    }
}

#[test]
fn every_null_that_changes_a_limit_gets_a_warning() {
    let (cluster, schemas) = (start(), schemas());
    for (path, _, base) in samples() {
        if schemas[path].to_string().contains("\"null\"") {
            let stderr = save(&cluster, &with(&base, path, &Value::Null), &["--dry-run"]).stderr;
            let is_harmless = words(HARMLESS_NULLS).contains(&path);
            assert_eq!(stderr.contains("is null"), !is_harmless, "{path}: {stderr}");
        }
    }
}

#[test]
fn every_integer_has_its_real_range_in_the_schema() {
    let (cluster, schemas) = (start(), schemas());
    for (path, _, base) in samples() {
        let schema = &schemas[path];
        if !schema["type"].to_string().contains("integer") {
            continue;
        }
        for (bound, step) in [("minimum", -1), ("maximum", 1)] {
            let limit = schema[bound].as_i64();
            let limit = limit.unwrap_or_else(|| panic!("{path} has no {bound}"));
            save(&cluster, &with(&base, path, &json!(limit)), &[]).assert_exit(0, "");
            let beyond = save(&cluster, &with(&base, path, &json!(limit + step)), &[]);
            assert!(
                beyond.code != Some(0) && beyond.stderr.contains(path),
                "{beyond:?}"
            );
        }
    }
}

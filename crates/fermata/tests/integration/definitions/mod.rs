//! Definition files, through `apply`, `event apply` and `export`.

mod event_fields;
mod large;
mod warnings;

use serde_json::{Value, json};

use crate::harness::{Cluster, Outcome};

const INPUTS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/integration/definitions/inputs"
);
const COMMANDS: [&[&str]; 2] = [&["apply"], &["event", "apply"]];
const EVERYTHING: &str = r#"{
  "events": [
    {"id": "exact", "params": {"big": 123456789012345678901234567890, "none": null, "price": 1.50}},
    {"id": "007", "title": "no", "category": "c", "params": {"z": [1.0, "1e3", "a\n"], "a": {}},
     "on_start": {"url": "http://hook.invalid/?s3cr3t", "headers": {"x-token": "s3cr3t"}}},
    {"id": "flow", "title": "", "type": "workflow", "nodes": [{"id": "n", "event": "exact"}]}
  ],
  "categories": [{"id": "c", "limits": [{"type": "job", "amount": 5}]}],
  "settings": {"lease_s": 77},
  "memory": {"budget_bytes": 2097152}
}"#;

fn apply_input(cluster: &Cluster, command: &[&str], name: &str) -> Outcome {
    cluster.run(&[command, &["-f", &format!("{INPUTS}/{name}")]].concat())
}

fn apply(cluster: &Cluster, name: &str, text: &str) -> Outcome {
    cluster.run(&["apply", "-f", &cluster.file(name, text)])
}

fn event(cluster: &Cluster, id: &str) -> Value {
    cluster.json(&["event", "get", id])
}

#[test]
fn saved_files_apply_idempotently() {
    let cluster = Cluster::start();
    for command in COMMANDS {
        for (name, id, amount) in [
            ("bom.json", "sync", 5),
            ("event.yaml", "vv", 5),
            ("event-list-output.json", "sync", 5),
            ("exported-with-revision.json", "restored", 5),
            ("float-amount.json", "vv", 5),
            ("null-amount.json", "nul", 0),
        ] {
            let output = apply_input(&cluster, command, name).assert_exit(0, id);
            let warning = "limits[0].amount is null, which means unlimited";
            assert_eq!(output.stderr.contains(warning), amount == 0, "{output:?}");
            assert_eq!(event(&cluster, id)["limits"][0]["amount"], amount);
            apply_input(&cluster, &["apply"], name).assert_exit(0, "unchanged");
            cluster.json(&["event", "delete", id]);
        }
    }
}

#[test]
fn invalid_files_get_one_line_and_change_nothing() {
    let cluster = Cluster::start();
    let unsupported = r#"fields: plugin, triggers, actions, notes, limits[2].type "mem";"#;
    for command in COMMANDS {
        for (name, code, cause) in [
            ("half-applied.json", 4, "limits[0].window"),
            ("comment.json", 2, "comments are not allowed"),
            ("escape-field.json", 2, "unknown field"),
            ("xyops-shaped.json", 2, unsupported),
        ] {
            let output = apply_input(&cluster, command, name).assert_exit(code, cause);
            assert!(
                !output.stderr.trim_end().contains(char::is_control),
                "{output:?}"
            );
        }
    }
    assert_eq!(cluster.json(&["event", "list"])["items"], json!([]));
}

#[test]
fn errors_name_their_line_in_every_syntax() {
    let cluster = Cluster::start();
    let json = include_str!("inputs/float-amount.json").replace("5.0", "5.5");
    let yaml = "id: a\n---\nid: b\nlimits:\n  - amount: 5.5\n    type: job\n";
    let toml = "id = 'a'\n[[limits]]\namount = 5.5\ntype = 'job'\n";
    for (text, line) in [(&*json, 7), (yaml, 5), (toml, 3)] {
        apply(&cluster, "file", text).assert_exit(2, &format!("line {line}: limits[0].amount"));
    }
    for (text, cause) in [
        ("", "empty"),
        (r#"{"id": "a",}"#, "trailing comma"),
        (r#"{"id": "a", "id": "b"}"#, "duplicate"),
        ("id: a\nid: b", "duplicate"),
        ("events: []\nsetings: {}", "`setings` at line 2"),
        ("- id: a\n- id: a", "already defined"),
    ] {
        apply(&cluster, "file", text).assert_exit(2, cause);
    }
}

#[test]
fn a_directory_may_mix_syntaxes_and_encodings() {
    let cluster = Cluster::start();
    std::fs::create_dir_all(cluster.path("d/sub")).unwrap();
    let yaml = "\u{feff}id: a\r\ncategory: c\r\nparams: [é, NO, 01234]\r\n";
    let utf16: Vec<_> = yaml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(cluster.path("d/a.YML"), utf16).unwrap();
    cluster.file("d/b.json", r#"{"id": "b"} {"id": "d"}"#);
    cluster.file("d/sub/c.toml", "[[categories]]\nid = 'c'");
    cluster.file("d/.hidden.json", "?");
    cluster.file("d/README.md", "?");
    let output = cluster.run(&["apply", "-f", cluster.path("d").to_str().unwrap()]);
    let expected = "category c created\nevent a created\nevent b created\nevent d created\n";
    output.assert_exit(0, expected);
    assert_eq!(event(&cluster, "a")["params"], json!(["é", "NO", "01234"]));
    let listed = cluster.json(&["category", "list"]).to_string();
    apply(&cluster, "listed", &listed).assert_exit(0, "category c unchanged");
}

#[test]
fn an_export_recreates_the_cluster_in_every_syntax() {
    let source = Cluster::start();
    apply(&source, "all.json", EVERYTHING).assert_exit(0, "");
    for syntax in ["json", "toml", "yaml"] {
        let export = source
            .run(&["export", "--format", syntax])
            .assert_exit(0, "")
            .stdout;
        let target = Cluster::start();
        apply(&target, "export", &export).assert_exit(0, "event flow created");
        for text in [&*export, EVERYTHING] {
            let output = apply(&target, "again", text).assert_exit(0, "");
            assert_eq!(
                output.stdout.matches(" unchanged\n").count(),
                6,
                "{output:?}"
            );
        }
        assert_eq!(event(&target, "007")["revision"], 1);
        target
            .run(&["export"])
            .assert_exit(0, "123456789012345678901234567890");
    }
}

#[test]
fn a_dry_run_prints_differences_without_secrets() {
    let cluster = Cluster::start();
    apply(&cluster, "all.json", EVERYTHING).assert_exit(0, "");
    let before = cluster.run(&["export"]).stdout;
    let edited = EVERYTHING
        .replace("77", "78")
        .replace("s3cr3t", "s3cr3t2")
        .replace("890,", "891,");
    let output = cluster
        .run(&["apply", "--dry-run", "-f", &cluster.file("new", &edited)])
        .assert_exit(0, "-lease_s: 77\n+lease_s: 78\n")
        .assert_exit(0, "event exact would be updated")
        .assert_exit(0, "<new value>")
        .assert_exit(0, "event flow unchanged");
    assert!(!output.stdout.contains("s3cr3t"), "{output:?}");
    assert_eq!(cluster.run(&["export"]).stdout, before);
}

#[test]
fn all_conflicts_are_found_before_any_change() {
    let cluster = Cluster::start();
    apply(&cluster, "old", "id: old").assert_exit(0, "created");
    let before = cluster.run(&["export"]).stdout;
    let file = json!({"settings": {"params_bytes_max": 3}, "events": [
        {"id": "good"},
        {"id": "old", "title": "stale", "revision": 7},
        {"id": "orphan", "category": "missing"},
        {"id": "large", "params": "four"},
    ]});
    apply(&cluster, "new", &file.to_string())
        .assert_exit(4, "revision_conflict")
        .assert_exit(4, "category \"missing\"")
        .assert_exit(4, "params_bytes_max is 3");
    assert_eq!(cluster.run(&["export"]).stdout, before);
}

#[test]
fn the_documented_example_applies_and_can_be_disabled() {
    let cluster = Cluster::start();
    let page = include_str!("../../../../../docs/reference/definitions.md");
    let example = page.split("```").find_map(|it| it.strip_prefix("yaml"));
    let file = cluster.file("example.yaml", example.unwrap());
    cluster
        .run(&["event", "apply", "-f", &file])
        .assert_exit(2, "fermata apply");
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "sync created");
    cluster
        .run(&["event", "disable", "sync"])
        .assert_exit(0, "disabled");
    cluster
        .run(&["job", "submit", "sync"])
        .assert_exit(4, "event_disabled");
    cluster
        .run(&["event", "enable", "no", "sync"])
        .assert_exit(3, "sync enabled");
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "sync unchanged");
}

#[test]
fn params_ignore_line_endings_and_report_the_size_limit() {
    let cluster = Cluster::start();
    let apply = |script: &str| {
        let text = format!("id = 'e'\n[params]\nscript = '''{script}'''\n");
        cluster.run(&["apply", "-f", &cluster.file("e.toml", &text)])
    };
    apply("a\nb").assert_exit(0, "created");
    apply("a\r\nb").assert_exit(0, "unchanged");
    let error = apply(&"x".repeat(70_000)).stderr;
    assert!(error.contains("params_bytes_max is 16384"), "{error}");
}

//! Users' text cannot add lines to the output, control the terminal or reorder text.

use serde_json::json;

use crate::harness::{Cluster, Outcome};

const CONTROLS: [char; 6] = ['\r', '\u{1b}', '\u{9b}', '\u{2028}', '\u{202e}', '\u{2066}'];

fn assert_is_text(outcome: &Outcome) {
    for output in [&outcome.stdout, &outcome.stderr] {
        assert!(!output.contains(CONTROLS), "{outcome:?}");
        assert!(!output.contains("\nforged"), "{outcome:?}");
    }
}

#[test]
fn a_failed_attempt_cannot_forge_history() {
    let cluster = Cluster::start();
    let script = r"printf 'x\nforged \302\233 \342\200\256'; exit 1";
    let _worker = cluster.worker("w", &[], script);
    let retry = r#"[{"type": "retry", "amount": 1, "duration": 0}]"#;
    let submit = ["job", "submit", "--id", "j", "--limits", retry];
    cluster.run(&submit).assert_exit(0, "");
    cluster.wait_for_state("j", "complete");
    assert_is_text(&cluster.run_line("job show j").assert_exit(0, r"x\nforged"));
    let mut logs = cluster.run_line("job logs j").assert_exit(0, r"x\nforged");
    // The output itself keeps its lines.
    assert_eq!(
        std::mem::take(&mut logs.stdout),
        "x\nforged \u{fffd} \u{fffd}\n"
    );
    assert_is_text(&logs);
}

#[test]
fn controls_in_definitions_and_arguments_are_not_printed() {
    let cluster = Cluster::start();
    let text = format!("x\nforged{}", String::from_iter(CONTROLS));
    let key = "a\u{202e}b";
    let event = json!({"id": "e", "params": [text], "title": key, "limits": [{"type": "job", "cap_key": key}]});
    let file = cluster.file("e.json", &event.to_string());
    let pool = format!("cap:{key}");
    let commands: [(&[&str], _); 11] = [
        (&["apply", "--dry-run", "-f", &file], 0),
        (&["apply", "-f", &file], 0),
        (&["event", "show", "e"], 0),
        (&["event", "show", "e", "--output", "json"], 0),
        (&["event", "list"], 0),
        (&["override", "set", &pool, "--amount", "1"], 0),
        (&["override", "clear", &pool], 0),
        (&["audit", "--values"], 0),
        (&["apply", "-f", &text], 2),
        (&["apply", "-f", &text, "--output", "json"], 2),
        (&["job", "show", &text], 2),
    ];
    for (command, code) in commands {
        assert_is_text(&cluster.run(command).assert_exit(code, ""));
    }
    assert_eq!(cluster.json(&["event", "show", "e"])["params"][0], text);
}

//! Help, completions and usage errors.

use std::process::Stdio;

use crate::harness::{fermata, run};

/// The maximum width of a help line, in characters.
const WIDTH_MAX: usize = 110;

#[test]
fn every_command_has_help() {
    let commands: &[(&[&str], &str)] = &[
        (&[], "Exit codes:"),
        (&["demo"], "--seed"),
        (&["dev"], "fermata dev --data"),
        (&["serve"], "fermata serve --id 1"),
        (&["worker"], "fermata worker --server w1 -- ./handle-job"),
        (&["exec"], "fermata exec --key salesforce --max 5"),
        (&["audit"], "newest come first"),
        (&["event"], "apply"),
        (
            &["event", "apply"],
            "fermata event apply -f salesforce.json",
        ),
        (&["event", "set"], "fermata event set stock --max none"),
        (&["event", "list"], "--limit"),
        (&["event", "show"], "<ID>"),
        (&["event", "delete"], "<ID>"),
        (&["job"], "watch"),
        (&["job", "submit"], "--wait end --timeout 60"),
        (&["job", "list"], "--state"),
        (&["job", "show"], "<ID>"),
        (&["job", "why"], "fermata job why"),
        (&["job", "watch"], "--timeout"),
        (&["job", "cancel"], "<ID>"),
        (&["job", "promote"], "--priority 10"),
        (&["pause"], "--note 'incident 7'"),
        (&["resume"], "--tenant acme"),
        (&["pool"], "cap:KEY"),
        (&["pool", "reset"], "--all"),
        (&["pool", "windows"], "--limit"),
        (&["override"], "--max 0 --until 14:00"),
        (&["override", "set"], "--for"),
        (&["override", "clear"], "<ID>"),
        (&["override", "list"], "--limit"),
        (&["pool", "tenants"], "<ID>"),
        (&["backoff"], "fermata backoff set openai --for 30s"),
        (&["quota"], "reset"),
        (&["quota", "set"], "time_zone=America/Los_Angeles"),
        (&["quota", "take"], "--wait"),
        (&["quota", "credit"], "--clear"),
        (&["quota", "assign"], "--starts-on 17"),
        (&["usage"], "--month 2026-11"),
        (&["take"], "charged twice"),
        (&["report"], "FERMATA_REPORT"),
        (&["key"], "FERMATA_API_KEY"),
        (&["key", "create"], "--capacity-key"),
        (&["server"], "disable"),
        (&["cluster"], "transfer"),
        (&["cluster", "add"], "--client-url"),
        (&["inspect"], "fermata inspect node-1 --output json"),
        (&["completions"], "fish"),
    ];
    for (command, text) in commands {
        let outcome = run(&[command, &["--help"][..]].concat()).assert_exit(0, text);
        assert_eq!(outcome.stderr, "", "{command:?}");
        for line in outcome.stdout.lines() {
            assert!(line.chars().count() <= WIDTH_MAX, "{command:?}: {line}");
        }
    }
}

#[test]
fn usage_errors_list_the_allowed_values() {
    run(&[]).assert_exit(2, "Usage");
    run(&["jobs"]).assert_exit(2, "job");
    run(&["job", "submit", "--prio", "1"]).assert_exit(2, "--priority");
    run(&["job", "submit", "--priority", "101"]).assert_exit(2, "from -100 to 100");
    run(&["job", "submit", "--wait", "forever"]).assert_exit(2, "start, end");
    run(&["job", "submit", "--count", "0"]).assert_exit(2, "--count");
    run(&["job", "list", "--limit", "0"]).assert_exit(2, "from 1 to 1000000");
    run(&["worker", "--server", "w1"]).assert_exit(2, "COMMAND");
    run(&["pool", "reset"]).assert_exit(2, "--all");
    run(&["job", "submit", "--dry-run", "--count", "2"]).assert_exit(2, "--count");
    run(&["job", "submit", "--dry-run", "--wait", "end"]).assert_exit(2, "--wait");
    let set = |more: &[&str]| run(&[&["override", "set"], more].concat());
    set(&["cap:k"]).assert_exit(2, "--count");
    set(&["cap:k", "--until", "14:00"]).assert_exit(2, "--max");
    set(&["cap:k", "--amount", "x"]).assert_exit(2, "--max");
    set(&["cap:k", "--amount", "0", "--until", "tomorrow"]).assert_exit(2, "such as 14:00");
    set(&["cap:k", "--amount", "0", "--for", "2"]).assert_exit(2, "such as 90s");
    set(&["cap:k", "--amount", "0", "--for", "2h", "--until", "14:00"]).assert_exit(2, "--until");
    run(&["override", "clear"]).assert_exit(2, "<ID>");
}

#[test]
fn completions_include_commands_and_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let outcome = run(&["completions", shell]).assert_exit(0, "submit");
        assert!(outcome.stdout.contains("if-unreachable"), "{shell}");
    }
}

#[test]
fn closed_stdout_is_not_an_error() {
    let mut command = fermata();
    command.args(["completions", "bash"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("an exit status");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

#[test]
fn help_groups_every_command_with_jobs_first() {
    let help = run(&["--help"])
        .assert_exit(0, "<COMMAND>\n\nJobs, events and pools:\n  job ")
        .stdout;
    let completions = run(&["completions", "bash"]).stdout;
    let names = completions
        .lines()
        .filter_map(|line| line.trim().strip_prefix("fermata,")?.strip_suffix(')'));
    let names = Vec::from_iter(names.filter(|name| !["help", "server"].contains(name)));
    assert!(names.contains(&"quota"));
    for name in names {
        assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}");
    }
}

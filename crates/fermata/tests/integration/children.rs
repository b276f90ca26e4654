//! Values, children and the earlier steps of a run, from shell scripts with real workers.

use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Cluster, Process, capture, fermata, ok, wait_for, wait_for_line, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");
const NIGHTLY: &str = "
events:
  - id: nightly
    type: workflow
    run: cluster
    nodes:
      - {id: sync, event: sync-all}
      - {id: summary, event: summary, after: [sync], always: true}
  - {id: sync-all}
  - {id: sync}
  - {id: summary}";

fn nightly_cluster() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml(NIGHTLY);
    fs::create_dir(cluster.path("tmp")).expect("a directory");
    cluster
}

/// A worker whose script runs in the cluster's directory, and finds the binary in `$0`.
fn worker(cluster: &Cluster, options: &str, script: &str) -> Process {
    let mut command = fermata();
    command.current_dir(cluster.directory.path());
    command.env("TMPDIR", cluster.path("tmp"));
    command.envs([("FERMATA_STEPS", "outer"), ("FERMATA_FIRST_RUN", "outer")]);
    let options = format!("--max-jobs 8 {options}");
    let argv = ["sh", "-c", script, FERMATA];
    cluster.worker_from(command, "w", &words(options.trim_end()), &argv)
}

/// Submits a job, and returns it once it has completed.
fn complete(cluster: &Cluster, event: &str, id: &str) -> Value {
    ok(cluster, &format!("job submit {event} --id {id}"), "");
    cluster.wait_for_state(id, "complete")
}

fn list(cluster: &Cluster, filters: &str) -> Vec<Value> {
    let page = cluster.json(&words(&format!("job list {filters}")));
    page["items"].as_array().expect("items").clone()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

fn read_json(path: &Path) -> Value {
    serde_json::from_str(&fs::read_to_string(path).expect("a file")).expect("JSON")
}

#[test]
fn nightly_sync_fans_out_and_its_rerun_repeats_only_the_failures() {
    let cluster = nightly_cluster();
    let script = r#"set -e
        echo "$FERMATA_EVENT" >> log
        case $FERMATA_EVENT in
        sync-all)
            cp "$FERMATA_STEPS" first.json
            for id in $(seq 200); do
                echo "{\"event\": \"sync\", \"params\": {\"id\": $id}, \"tenant\": \"c$id\"}"
            done | "$0" report --spawn - --value '"all"' ;;
        sync)
            case $FERMATA_TENANT in *0) test -e fixed || { echo "no $FERMATA_TENANT"; exit 3; } ;; esac
            "$0" report --value '{"rows": 12}' ;;
        summary)
            cp -p "$FERMATA_STEPS" steps.json
            rows=$(grep -o '"rows": 12' "$FERMATA_STEPS" | wc -l)
            "$0" report --value "{\"rows\": $((rows * 12)), \"run\": \"$FERMATA_FIRST_RUN\"}" ;;
        esac"#;
    let _worker = worker(&cluster, "", script);
    let step =
        |run: &Value, at: usize| cluster.json(&["job", "show", text(&run["steps"][at]["job"])]);

    let run = complete(&cluster, "nightly", "n1");
    assert!(
        text(&run["error"]).ends_with("0 (in 20 of 200 children of step sync)"),
        "{run}"
    );
    assert_eq!(step(&run, 1)["value"], json!({"rows": 2160, "run": "n1"}));
    assert_eq!(read_json(&cluster.path("first.json")), json!({}));
    let mode = fs::metadata(cluster.path("steps.json"))
        .unwrap()
        .permissions();
    assert_eq!(
        std::os::unix::fs::PermissionsExt::mode(&mode) & 0o777,
        0o600
    );
    let sync = &read_json(&cluster.path("steps.json"))["sync"];
    let counts = json!({"total": 200, "succeeded": 180, "failed": 20});
    assert_eq!(
        json!([sync["result"], sync["child_counts"]]),
        json!(["failed", counts])
    );
    let children = &sync["children"];
    assert_eq!(
        json!([children[0], children[9]]),
        json!([
            {"id": children[0]["id"], "event": "sync", "tenant": "c1", "params": {"id": 1}, "result": "succeeded",
                "succeeded": true, "error": null, "value": {"rows": 12}, "value_error": null},
            {"id": children[9]["id"], "event": "sync", "tenant": "c10", "params": {"id": 10}, "result": "failed",
                "succeeded": false, "error": "no c10", "value": null, "value_error": null},
        ])
    );

    let (parent, failed) = (text(&sync["job"]), text(&children[9]["id"]));
    ok(&cluster, "job show n1", "180 of 200 succeeded, 20 failed").assert_exit(0, "sync (always)");
    ok(&cluster, &format!("job show {parent}"), "#xxx] 180 of 200").assert_exit(0, "ERROR\n20 ");
    ok(&cluster, &format!("job show {failed}"), parent);
    assert_eq!(list(&cluster, "--parent n1").len(), 2);
    assert_eq!(
        list(&cluster, &format!("--parent {parent} --failed")).len(),
        20
    );
    assert_eq!(
        list(&cluster, &format!("--parent {parent} --tenant c10"))[0]["id"],
        failed
    );
    let page = cluster.json(&["job", "list", "--parent", parent, "--limit", "150"]);
    let rest = list(
        &cluster,
        &format!("--parent {parent} --after {}", text(&page["after"])),
    );
    assert_eq!((rest.len(), text(&rest[0]["tenant"])), (50, "c151"));

    cluster.file("fixed", "");
    ok(&cluster, &format!("job rerun {failed}"), "(rerun of n1)").assert_exit(0, "is part of n1");
    let rerun = cluster.json(&words("job rerun n1"));
    let rerun = cluster.wait_for_state(text(&rerun["id"]), "complete");
    assert_eq!(rerun["code"], 0, "{rerun}");
    assert_eq!(step(&rerun, 1)["value"], json!({"rows": 2400, "run": "n1"}));
    let log = fs::read_to_string(cluster.path("log")).unwrap();
    let runs =
        ["sync-all", "sync", "summary"].map(|event| log.lines().filter(|it| *it == event).count());
    assert_eq!(runs, [1, 220, 2]);
    assert_eq!(fs::read_dir(cluster.path("tmp")).unwrap().count(), 0);
}

#[test]
fn waiting_parent_shows_its_progress_and_leads_to_a_child() {
    let cluster = nightly_cluster();
    let script = r#"case $FERMATA_EVENT in
        sync-all) printf '{"event": "%s"}\n' summary sync sync | "$0" report --spawn - ;;
        summary) printf 'bad \033[2J row'; exit 1 ;;
        esac"#;
    let _worker = worker(&cluster, "--event sync-all,summary", script);
    ok(&cluster, "job submit sync-all --id p", "");
    wait_for("a failed child", || {
        (cluster.json(&words("job show p"))["child_counts"]["failed"] == 1).then_some(())
    });
    let waiting = list(&cluster, "--parent p --state queued");
    for command in ["job show p", "job why p"] {
        let shown = ok(&cluster, command, "waiting for its children")
            .assert_exit(
                0,
                "[xxxxxxxxxx....................] 0 of 3 succeeded, 1 failed",
            )
            .assert_exit(0, "row")
            .stdout;
        assert!(!shown.contains('\u{1b}'), "{shown}");
        assert!(
            !shown.contains("\nworker  ") || command.contains("why"),
            "{shown}"
        );
        assert!(!shown.lines().next().unwrap().contains(" on w"), "{shown}");
    }
    let child = format!("child {}  queued", text(&waiting[0]["id"]));
    ok(&cluster, "job why p", &child).assert_exit(0, "no worker");
    for command in [
        "job cancel --event sync --parent p",
        "job rerun --failed --parent p",
    ] {
        cluster.run_line(command).assert_exit(2, "--parent");
    }
    ok(&cluster, "job cancel p", "");
    cluster.wait_for_state("p", "aborted");
    assert_eq!(list(&cluster, "--parent p --result cancelled").len(), 2);
}

#[test]
fn filter_cancels_and_counts_delayed_children() {
    let cluster = nightly_cluster();
    let script =
        r#"printf '{"event": "%s", "delay_s": 3600}\n' sync sync sync | "$0" report --spawn -"#;
    let _worker = worker(&cluster, "", script);
    ok(&cluster, "job submit sync-all --id p", "");
    wait_for("the children", || {
        cluster.json(&words("job show p"))["child_counts"]["total"].as_u64()
    });
    ok(
        &cluster,
        "job cancel --event sync --dry-run",
        "3 jobs would be cancelled",
    );
    ok(&cluster, "job cancel --event sync", "3 jobs cancelled");
    let parent = cluster.wait_for_state("p", "complete");
    assert_eq!(parent["error"], "3 of 3 children failed: cancelled");
}

#[test]
fn endless_recursion_fails_with_its_cause() {
    let cluster = nightly_cluster();
    let _worker = worker(
        &cluster,
        "",
        r#"echo '{"event": "sync"}' | "$0" report --spawn -"#,
    );
    let job = complete(&cluster, "sync", "p");
    let error = text(&job["error"]);
    assert!(
        error.ends_with("10 levels deep (in 1 of 1 children)"),
        "{error}"
    );
    assert_eq!(error.matches("1 of 1").count(), 1, "{error}");
}

#[test]
fn rerun_of_a_failed_child_names_its_parent() {
    let cluster = nightly_cluster();
    let script =
        r#"test $FERMATA_EVENT = sync-all && echo '{"event": "sync"}' | "$0" report --spawn -"#;
    let _worker = worker(&cluster, "", script);
    assert_eq!(complete(&cluster, "sync-all", "p")["code"], 1);
    ok(&cluster, "pause event:sync", "");
    let rerun = format!("job rerun {}", text(&list(&cluster, "--parent p")[0]["id"]));
    ok(
        &cluster,
        &rerun,
        "waiting for its children: 0 of 1 succeeded  (rerun of p)",
    )
    .assert_exit(0, "is part of p");
}

#[test]
fn every_call_adds_children_whatever_saved_its_file() {
    let cluster = nightly_cluster();
    let line = r#"{"event": "sync", "delay_s": 3600}"#;
    cluster.file("windows", &format!("\u{feff}{line}\r\n\r\n \r\n{line}"));
    cluster.file("large", &format!("{line}\n").repeat(300));
    let script = r#"for call in 1 2 3 4 5 6 7 8; do "$0" report --spawn large & done; wait
        "$0" report --spawn windows; cat windows | "$0" report --spawn -; "$0" report --spawn /dev/null"#;
    let _worker = worker(&cluster, "", script);
    ok(&cluster, "job submit sync-all --id p", "");
    let total = wait_for("the children", || {
        cluster.json(&words("job show p"))["child_counts"]["total"].as_u64()
    });
    assert_eq!(total, 2_404);
    ok(&cluster, "job why p", "  delayed");
}

#[test]
fn parent_fails_without_children_if_any_is_invalid() {
    let cluster = nightly_cluster();
    let good = r#"{"event": "sync"}"#;
    let large = json!({"event": "sync", "params": "x".repeat(70_000)}).to_string();
    cluster.file("good", good);
    let script = r#"test $FERMATA_EVENT = sync && exit
        "$0" report --spawn good
        case $FERMATA_JOB in
        exec) "$0" exec --key k --max 1 -- "$0" report --spawn good ;;
        killed)
            mkfifo pipe; "$0" report --spawn pipe &
            exec 3> pipe; kill -KILL $!; wait ;;
        failed) exit 1 ;;
        *) "$0" report --spawn $FERMATA_JOB.jsonl ;;
        esac 2> /dev/null
        "$0" report --spawn good"#;
    let _worker = worker(&cluster, "", script);
    for (id, line, cause) in [
        (
            "syntax",
            Some("{oops"),
            "syntax.jsonl, line 3: key must be a string at column 2",
        ),
        (
            "dedup",
            Some(r#"{"event": "sync", "dedup_key": "k"}"#),
            "line 3: a child cannot have a dedup key",
        ),
        ("field", Some(r#"{"event": "sync", "param": 1}"#), "param"),
        ("name", Some(r#"{"event": ""}"#), "line 3: event: expected"),
        ("large", Some(&large), "line 3: params: 70002 bytes"),
        ("typo", Some(r#"{"event": "snyc"}"#), "snyc"),
        ("absent", None, "cannot read absent.jsonl"),
        ("exec", None, "`fermata exec` cannot spawn"),
        ("killed", None, "did not finish"),
        ("failed", None, "exit code 1"),
    ] {
        if let Some(line) = line {
            cluster.file(&format!("{id}.jsonl"), &format!("{good}\n\n{line}\n"));
        }
        let job = complete(&cluster, "sync-all", id);
        assert!(
            job["code"] == 1 && text(&job["error"]).contains(cause),
            "{job}"
        );
    }
    assert_eq!(list(&cluster, "--event sync").len(), 0);
}

#[test]
fn invalid_value_neither_fails_the_job_nor_discards_the_report() {
    let cluster = nightly_cluster();
    ok(&cluster, "quota set q --rate tokens=1000/1h", "");
    cluster.file("large", &json!("x".repeat(200_000)).to_string());
    cluster.file("deep", &("[".repeat(200) + &"]".repeat(200)));
    cluster.file("saved", "\u{feff}[1,\r\n\"\u{202e}\"]\r\n");
    let script = r#"set -e
        case $FERMATA_JOB in
        text) "$0" report --value 1; "$0" report --cost tokens=7 --value '-no JSON' ;;
        written) echo "{\"value\": $(cat large), \"cost\": {\"tokens\": 7}}" > "$FERMATA_REPORT" ;;
        *) "$0" report --value @$FERMATA_JOB; "$0" report --cost tokens=7 ;;
        esac
        echo "${FERMATA_STEPS-unset} ${FERMATA_FIRST_RUN-unset}""#;
    let _worker = worker(&cluster, "", script);
    for (id, cause) in [
        ("text", "not JSON"),
        ("large", "200002 bytes"),
        ("written", "200002 bytes"),
        ("deep", "nested"),
        ("absent", "cannot read"),
    ] {
        let job = complete(&cluster, "sync --quota q", id);
        assert_eq!((&job["code"], job.get("value")), (&json!(0), None), "{job}");
        assert!(text(&job["value_error"]).contains(cause), "{job}");
    }
    ok(&cluster, "quota show q", "35");
    ok(&cluster, "job show large", "value not stored").assert_exit(0, "warning: the value");
    let job = complete(&cluster, "sync --quota q", "saved");
    assert_eq!(
        json!([job["value"], job["description"]]),
        json!([[1, "\u{202e}"], "unset unset"])
    );
    ok(&cluster, "job show saved", "\"\u{fffd}\"]");
}

#[test]
fn value_survives_a_rejected_cost() {
    let cluster = nightly_cluster();
    let _worker = worker(
        &cluster,
        "",
        r#""$0" report --value 5 --cost rate:unused=1"#,
    );
    assert_eq!(complete(&cluster, "sync", "j")["value"], 5);
}

#[test]
fn exec_sends_a_value_and_refuses_children() {
    let cluster = Cluster::start();
    let exec = |report: &str| {
        let flags = words("exec --key k --max 1 --");
        capture(
            cluster
                .client()
                .args(flags)
                .args([FERMATA, "report"])
                .args(words(report)),
        )
    };
    exec("--value [1]").assert_exit(0, "");
    let permit = &list(&cluster, "--pool cap:k")[0];
    assert_eq!(
        cluster.json(&["job", "show", text(&permit["id"])])["value"],
        json!([1])
    );
    exec("--spawn -").assert_exit(2, "`fermata exec` cannot spawn");
}

#[test]
fn upload_outlasts_an_outage() {
    let cluster = nightly_cluster();
    let script = r#"test $FERMATA_EVENT = sync && exit
        echo '{"event": "sync"}' | "$0" report --spawn -
        echo > began; until test -e down; do sleep 0.01; done"#;
    let worker = worker(&cluster, "--deadline-s 1", script);
    ok(&cluster, "job submit sync-all --id p", "");
    wait_for_line(&cluster.path("began"));
    cluster.node.process.signal_now(Signal::STOP);
    cluster.file("down", "");
    worker.wait_for_log("request failed; retrying");
    cluster.node.process.signal_now(Signal::CONT);
    let parent = cluster.wait_for_state("p", "complete");
    assert_eq!(
        json!([
            parent["code"],
            parent["attempt"],
            parent["child_counts"]["total"]
        ]),
        json!([0, 1, 1])
    );
}

#[test]
fn always_survives_an_export() {
    let cluster = nightly_cluster();
    ok(&cluster, "event show nightly", "after sync; always");
    for format in ["json", "yaml", "toml"] {
        let exported = ok(&cluster, &format!("export --format {format}"), "always").stdout;
        let file = cluster.file(&format!("export.{format}"), &exported);
        cluster
            .run(&["apply", "--check", "-f", &file])
            .assert_exit(0, "");
    }
    let file = cluster.file("changed.yaml", &NIGHTLY.replace(", always: true", ""));
    cluster
        .run(&["apply", "--check", "-f", &file])
        .assert_exit(1, "always");
}

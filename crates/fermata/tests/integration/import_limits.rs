//! Imported jobs get the limits that xyOps enforces across events, nodes, categories and its configuration.

use serde_json::{Value, json};

use crate::harness::{Cluster, Outcome, ok, wait_for};
use crate::import::{import, import_with};

fn time(duration: u64) -> Value {
    json!({"type": "time", "enabled": true, "duration": duration, "abort": true})
}

fn retry(amount: u64) -> Value {
    json!({"type": "retry", "enabled": true, "amount": amount})
}

fn queue(duration: u64) -> Value {
    json!({"type": "queue", "enabled": true, "amount": 50, "duration": duration})
}

fn slots() -> Value {
    json!({"type": "job", "enabled": true, "amount": 9})
}

/// A workflow `w` whose nodes have no wires but those to their limits.
fn workflow(steps: &[(&str, Value, Value)]) -> Value {
    let (mut nodes, mut wires) = (Vec::new(), Vec::new());
    for (id, data, limit) in steps {
        let kind = data.get("event").map_or("job", |_| "event");
        let dest = format!("{id}-limit");
        nodes.push(json!({"id": id, "type": kind, "data": data}));
        nodes.push(json!({"id": dest, "type": "limit", "data": limit}));
        wires.push(json!({"source": id, "dest": dest}));
    }
    json!({"id": "w", "type": "workflow", "workflow": {"nodes": nodes, "connections": wires}})
}

/// Applies the documents to a cluster, and submits the workflow `w` under the ID `run`.
fn applied(documents: &[Value]) -> (Cluster, Outcome) {
    let text: String = documents.iter().map(Value::to_string).collect();
    let outcome = import(&text).assert_exit(0, "");
    let cluster = Cluster::start();
    let file = cluster.file("events.json", &outcome.stdout);
    cluster.run(&["apply", "-f", &file]).assert_exit(0, "");
    ok(&cluster, "job submit w --id run --executor caller", "");
    (cluster, outcome)
}

/// Submits a job of an event, or with `--node` a step.
fn job(cluster: &Cluster, what: &str) -> Value {
    let parent = if what.starts_with("--node") {
        " --parent run"
    } else {
        ""
    };
    let line = format!("--output json job submit {what}{parent} --delay 1h");
    ok(cluster, &line, "").json()
}

fn limit(job: &Value, kind: &str, field: &str) -> Value {
    let limits = job["limits"].as_array().expect("limits").iter();
    let mut limits = limits.map(|it| &it["limit"]);
    let found = limits.find(|it| it["type"] == kind);
    found.map_or(Value::Null, |it| it[field].clone())
}

#[test]
fn job_has_the_retries_of_xyops_or_none() {
    let mut disabled = retry(7);
    disabled["enabled"] = json!(false);
    let (cluster, outcome) = applied(&[
        json!({"id": "plain", "color": "", "limits": [disabled]}),
        json!({"id": "patient", "color": "", "limits": [retry(3)]}),
        json!({"id": "alone"}),
        json!({"id": "a", "category": "plain"}),
        json!({"id": "b", "category": "patient"}),
        json!({"id": "c", "category": "patient", "limits": [retry(1)]}),
        workflow(&[
            ("alone", json!({"event": "alone"}), retry(5)),
            ("a", json!({"event": "a"}), retry(5)),
            ("b", json!({"event": "b"}), slots()),
            ("c", json!({"event": "c"}), retry(5)),
            ("once", json!({}), slots()),
            ("again", json!({}), retry(5)),
            ("inherits", json!({"category": "patient"}), slots()),
        ]),
    ]);
    for (what, retries) in [
        ("alone", 0),
        ("a", 0),
        ("b", 3),
        ("c", 1),
        ("--node alone", 5),
        ("--node a", 5),
        ("--node b", 3),
        ("--node c", 1),
        ("--node once", 0),
        ("--node again", 5),
        ("--node inherits", 3),
    ] {
        let job = job(&cluster, what);
        assert_eq!(limit(&job, "retry", "amount"), retries, "{what}");
    }
    assert_eq!(
        outcome.stderr.matches("a copy of").count(),
        1,
        "{outcome:?}"
    );
    outcome.assert_exit(0, "add its config.json");
}

#[test]
fn lost_job_runs_again_only_under_a_retry_limit() {
    let (cluster, _) = applied(&[
        json!({"id": "c", "color": ""}),
        json!({"id": "once", "category": "c"}),
        json!({"id": "again", "category": "c", "limits": [retry(1)]}),
        workflow(&[("a", json!({}), slots())]),
    ]);
    let first = cluster.worker("w1", &["--max-jobs", "2"], "sleep 600");
    for id in ["once", "again"] {
        ok(&cluster, &format!("job submit {id} --id {id}"), "");
        cluster.wait_for_state(id, "active");
    }
    drop(first);
    let _second = cluster.worker("w1", &[], "true");
    assert_eq!(cluster.wait_for_state("again", "complete")["attempt"], 2);
    let once = wait_for("the lost job's end", || {
        let job = cluster.json(&["job", "show", "once"]);
        job.get("result").is_some().then_some(job)
    });
    assert_eq!(
        json!([once["reason"], once["attempt"]]),
        json!(["server_lost", 1])
    );
}

#[test]
fn universal_limits_apply_below_all_others() {
    let memory = json!({"type": "mem", "enabled": true, "amount": 1});
    let (cluster, outcome) = applied(&[
        json!({"max_jobs_per_min": 100, "secret_key": "hunter2", "job_universal_limits": {
            "default": [retry(9)], "workflow": [time(900)]}}),
        json!({"job_universal_limits.default": [retry(2), time(30), slots(), queue(40), memory]}),
        json!({"id": "plain", "color": ""}),
        json!({"id": "patient", "color": "", "limits": [retry(3)]}),
        json!({"id": "a", "category": "plain", "limits": [time(60)]}),
        json!({"id": "b", "category": "patient"}),
        workflow(&[
            ("a", json!({"event": "a"}), retry(5)),
            ("j", json!({"category": "plain"}), time(60)),
        ]),
    ]);
    for (what, retries) in [("a", 2), ("b", 3), ("--node a", 5), ("--node j", 2)] {
        let job = job(&cluster, what);
        let (retry, time) = (
            limit(&job, "retry", "amount"),
            limit(&job, "time", "duration"),
        );
        let limits = json!([retry, time, job["queue_timeout_s"]]);
        assert_eq!(limits, json!([retries, 30, 40]), "{what}");
    }
    let run = cluster.json(&["job", "show", "run"]);
    assert_eq!(limit(&run, "time", "duration"), 900);
    assert_eq!(limit(&run, "retry", "amount"), Value::Null);
    let printed = format!("{outcome:?}");
    assert!(
        !printed.contains("hunter2") && !printed.contains("config.json"),
        "{printed}"
    );
    outcome
        .assert_exit(0, "dropped default.limits[4] (mem)")
        .assert_exit(
            0,
            "dropped max_jobs_per_min, which refuses all launches beyond 100",
        );
}

#[test]
fn shortest_time_limit_of_any_level_applies() {
    let (cluster, _) = applied(&[
        json!({"id": "c", "color": "", "limits": [time(60)]}),
        json!({"id": "longer", "category": "c", "limits": [time(90)]}),
        json!({"id": "shorter", "category": "c", "limits": [time(30)]}),
        json!({"id": "none", "category": "c"}),
        workflow(&[
            ("a", json!({"event": "shorter"}), time(10)),
            ("b", json!({"event": "shorter"}), time(45)),
            ("c", json!({"event": "none"}), time(90)),
            ("d", json!({"category": "c"}), time(90)),
            ("e", json!({"category": "c"}), time(10)),
        ]),
    ]);
    for (what, event, duration) in [
        ("longer", "longer", 60),
        ("shorter", "shorter", 30),
        ("--node a", "w.a", 10),
        ("--node b", "shorter", 30),
        ("--node c", "none", 60),
        ("--node d", "w.d", 60),
        ("--node e", "w.e", 10),
    ] {
        let job = job(&cluster, what);
        let found = json!([job["event"], limit(&job, "time", "duration")]);
        assert_eq!(found, json!([event, duration]), "{what}");
    }
}

#[test]
fn duration_of_the_first_queue_limit_becomes_the_timeout() {
    let (cluster, outcome) = applied(&[
        json!({"id": "c", "color": "", "limits": [slots(), queue(60)]}),
        json!({"id": "inherits", "category": "c"}),
        json!({"id": "own", "category": "c", "limits": [queue(90)]}),
        json!({"id": "endless", "category": "c", "limits": [queue(0)]}),
        workflow(&[
            ("a", json!({"event": "inherits"}), queue(10)),
            ("b", json!({"event": "inherits"}), queue(0)),
            ("c", json!({"event": "own"}), queue(10)),
            ("d", json!({"category": "c"}), queue(10)),
        ]),
    ]);
    for (what, timeout_s) in [
        ("inherits", Some(60)),
        ("own", Some(90)),
        ("endless", None),
        ("--node a", Some(10)),
        ("--node b", None),
        ("--node c", Some(90)),
        ("--node d", Some(10)),
    ] {
        assert_eq!(
            job(&cluster, what)["queue_timeout_s"],
            json!(timeout_s),
            "{what}"
        );
    }
    assert!(!outcome.stderr.contains("dropped"), "{outcome:?}");
}

#[test]
fn copy_of_an_event_shares_its_day_limit_and_params_but_not_its_schedule() {
    let day = json!({"type": "day", "enabled": true, "condition": "start", "amount": 5});
    let event = json!({"id": "e", "params": {"n": 1}, "limits": [time(60), day],
        "triggers": [{"type": "schedule", "enabled": true, "minutes": [0]}]});
    let mut flow = workflow(&[("a", json!({"event": "e"}), time(10))]);
    flow["params"] = json!({"n": 2});
    let result = import_with(&json!([event, flow]), &["--schedules", "--run", "cluster"])
        .assert_exit(0, "nodes.a.event is now w.a, a copy of e")
        .json();
    let [original, flow, copy] = [0, 1, 2].map(|index| &result["events"][index]);
    assert_eq!(original["schedule"], json!(["0 * * * *"]));
    assert_eq!(flow["nodes"][0]["params"], json!({"n": 1}));
    let mut limits = copy["limits"].as_array().unwrap().iter();
    let day_key = limits.find_map(|it| it.get("key"));
    let kept = json!([copy["id"], copy["schedule"], day_key]);
    assert_eq!(kept, json!(["w.a", null, "day:e"]));
}

#[test]
fn limits_that_cannot_be_kept_are_named() {
    let mut forced = retry(2);
    forced["force"] = json!(true);
    let event = |limits: Value| json!({"id": "e", "limits": limits});
    let step = |limit| workflow(&[("a", json!({"event": "e"}), limit)]);
    let mut retried = workflow(&[("a", json!({}), slots())]);
    retried["limits"] = json!([retry(1)]);
    let nested = json!({"id": "e", "type": "workflow", "limits": [time(60)],
        "workflow": {"nodes": [{"id": "n", "type": "job"}]}});
    for (input, warning) in [
        (
            event(json!([slots(), queue(9), retry(1)])),
            "such as a retry",
        ),
        (
            json!([event(json!([slots(), queue(9)])), step(retry(1))]),
            "nodes.a.limits: the queue's duration",
        ),
        (event(json!([forced])), "force: a job is not retried"),
        (event(json!([queue(0)])), "a queue limit and no job limit"),
        (
            step(queue(9)),
            "the duration of the node's queue is dropped",
        ),
        (
            json!([nested, step(time(9))]),
            "of workflow e override the node's",
        ),
        (retried, "only the steps that did not succeed"),
        (
            workflow(&[("a", json!({"limits": [retry(1)]}), slots())]),
            "dropped nodes.a.limits",
        ),
    ] {
        import_with(&input, &["--run", "cluster"]).assert_exit(0, warning);
    }
}

#[test]
fn retry_after_a_time_limit_needs_no_warning() {
    let configuration = json!({"job_universal_limits": {"default": []}});
    let event = json!({"id": "e", "limits": [time(60), retry(2)]});
    let outcome = import(&format!("{configuration}{event}")).assert_exit(0, "retry");
    assert_eq!(outcome.stderr, "");
}

#[test]
fn manual_trigger_that_is_off_disables_an_event_that_nothing_else_starts() {
    let manual = |enabled| json!({"type": "manual", "enabled": enabled});
    let hourly = json!({"type": "schedule", "enabled": true, "minutes": [0]});
    let step = workflow(&[("a", json!({"event": "e"}), slots())]);
    let (open, closed) = ("now every key that may submit it", "imported as disabled");
    for (triggers, is_step, expected) in [
        (json!([manual(true)]), false, None),
        (json!([manual(false)]), false, Some(closed)),
        (json!([manual(false)]), true, Some(open)),
        (json!([manual(false), hourly]), false, Some(open)),
        (json!([]), false, Some(open)),
    ] {
        let mut input = vec![json!({"id": "e", "enabled": true, "triggers": triggers})];
        input.extend(is_step.then(|| step.clone()));
        let outcome = import(&json!(input));
        let warning = [open, closed]
            .into_iter()
            .find(|it| outcome.stderr.contains(it));
        assert_eq!(warning, expected, "{outcome:?}");
        assert_eq!(
            outcome.json()["events"][0]["enabled"],
            expected != Some(closed)
        );
    }
}

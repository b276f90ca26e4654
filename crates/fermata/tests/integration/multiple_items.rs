//! Commands with several items continue after a failure and exit with its code.

use serde_json::Value;

use crate::harness::Cluster;

const QUEUED: &str = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;

#[test]
fn missing_item_does_not_stop_the_others() {
    let cluster = Cluster::start();
    let events = cluster.file("events.json", r#"[{"id": "1"}, {"id": "2"}]"#);
    cluster
        .run(&["event", "apply", "-f", &events])
        .assert_exit(0, "2 applied");
    let _workers = ["1", "2"].map(|id| cluster.worker(id, &[], "true"));
    for id in ["1", "2"] {
        let submit = ["job", "submit", "--target", "nobody", "--limits", QUEUED];
        cluster
            .run(&[&submit[..], &["--id", id]].concat())
            .assert_exit(0, "queued");
        let set = ["override", "set", &format!("cap:{id}"), "--amount", "0"];
        cluster.run(&set).assert_exit(0, "overridden");
    }
    for (command, ids, failure) in [
        ("job cancel", ["1", "no", "2"], "unknown_job"),
        ("event delete", ["1", "no", "2"], "event_missing"),
        ("server disable", ["1", "no", "2"], "unknown_server"),
        ("server enable", ["1", "no", "2"], "unknown_server"),
        ("server drain", ["1", "no", "2"], "unknown_server"),
        (
            "override clear",
            ["cap:1", "cap:no", "cap:2"],
            "override \"cap:no\" not found",
        ),
    ] {
        let words: Vec<&str> = command.split(' ').chain(ids).collect();
        let outcome = cluster
            .run(&words)
            .assert_exit(3, failure)
            .assert_exit(3, "1 of 3 failed");
        let done: Vec<&str> = outcome.stdout.lines().collect();
        assert_eq!(done.len(), 2, "{outcome:?}");
        assert!(done[0].starts_with(ids[0]) && done[1].starts_with(ids[2]));
    }
}

#[test]
fn event_apply_validates_first_and_continues_after_rejections() {
    let cluster = Cluster::start();
    let apply = |name, text| {
        let file = cluster.file(name, text);
        cluster.run(&["event", "apply", "--output", "json", "-f", &file])
    };
    apply("wrong.json", r#"[{"id": "a"}, {"id": "b c"}]"#).assert_exit(2, "event 2");
    let events = cluster.json(&["event", "list"]);
    assert_eq!(events["items"].as_array().map(Vec::len), Some(0));

    apply("b.json", r#"{"id": "b", "title": "edited"}"#).assert_exit(0, "");
    let text =
        r#"[{"id": "a"}, {"id": "b", "revision": 77}, {"id": "c", "category": "no"}, {"id": "d"}]"#;
    let outcome = apply("refused.json", text);
    let lines = |text: &str| {
        let lines = text.lines().map(serde_json::from_str);
        lines.collect::<Result<Vec<Value>, _>>().expect("JSON")
    };
    let applied = lines(&outcome.stdout);
    let ids: Vec<_> = applied.iter().map(|event| &event["id"]).collect();
    assert_eq!(ids, ["a", "d"]);
    let reported = lines(&outcome.stderr);
    let codes: Vec<_> = reported
        .iter()
        .map(|line| &line["error"]["exit_code"])
        .collect();
    assert_eq!((outcome.code, codes.len()), (Some(4), 3), "{reported:?}");
    assert_eq!(codes[2], 4);
    assert_eq!(reported[0]["error"]["problem"]["code"], "revision_conflict");
    assert_eq!(reported[2]["error"]["message"], "2 of 4 failed");
}

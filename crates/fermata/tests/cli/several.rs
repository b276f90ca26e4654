//! Commands with several items continue after a failure and exit with its code.

use serde_json::Value;

use crate::harness::Cluster;

const QUEUED: &str = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]"#;

#[test]
fn one_that_is_not_there_keeps_no_other() {
    let cluster = Cluster::start();
    let events = cluster.file("events.json", r#"[{"id": "1"}, {"id": "2"}]"#);
    cluster
        .run(&["event", "apply", "-f", &events])
        .ends(0, "2 applied");
    let _workers = ["1", "2"].map(|id| cluster.worker(id, &[], "true"));
    for id in ["1", "2"] {
        let submit = ["job", "submit", "--target", "nobody", "--limits", QUEUED];
        cluster
            .run(&[&submit[..], &["--id", id]].concat())
            .ends(0, "queued");
        let set = ["override", "set", &format!("cap:{id}"), "--amount", "0"];
        cluster.run(&set).ends(0, "overridden");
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
        let said = cluster
            .run(&words)
            .ends(3, failure)
            .ends(3, "1 of 3 failed");
        let done: Vec<&str> = said.out.lines().collect();
        assert_eq!(done.len(), 2, "{said:?}");
        assert!(done[0].starts_with(ids[0]) && done[1].starts_with(ids[2]));
    }
}

#[test]
fn events_are_checked_before_the_first_and_then_each_is_sent() {
    let cluster = Cluster::start();
    let apply = |name, text| {
        let file = cluster.file(name, text);
        cluster.run(&["event", "apply", "--output", "json", "-f", &file])
    };
    apply("wrong.json", r#"[{"id": "a"}, {"id": "b c"}]"#).ends(2, "event 2");
    let events = cluster.json(&["event", "list"]);
    assert_eq!(events["items"].as_array().map(Vec::len), Some(0));

    apply("b.json", r#"{"id": "b", "title": "edited"}"#).ends(0, "");
    let text =
        r#"[{"id": "a"}, {"id": "b", "revision": 77}, {"id": "c", "category": "no"}, {"id": "d"}]"#;
    let said = apply("refused.json", text);
    let lines = |text: &str| {
        let lines = text.lines().map(serde_json::from_str);
        lines.collect::<Result<Vec<Value>, _>>().expect("JSON")
    };
    let applied = lines(&said.out);
    let ids: Vec<_> = applied.iter().map(|event| &event["id"]).collect();
    assert_eq!(ids, ["a", "d"]);
    let told = lines(&said.err);
    let codes: Vec<_> = told
        .iter()
        .map(|line| &line["error"]["exit_code"])
        .collect();
    assert_eq!((said.code, codes.len()), (Some(4), 3), "{told:?}");
    assert_eq!(codes[2], 4);
    assert_eq!(told[0]["error"]["problem"]["code"], "revision_conflict");
    assert_eq!(told[2]["error"]["message"], "2 of 4 failed");
}

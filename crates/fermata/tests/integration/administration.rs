//! `fermata settings`, `category`, `stats` and `server`.

use serde_json::json;

use crate::harness::{Cluster, words};

#[test]
fn settings_change_one_at_a_time() {
    let cluster = Cluster::start();
    cluster
        .run_line("settings set retention_s=1h30m finished-max=7")
        .assert_exit(0, "5400");
    let limits = r#"settings set universal_limits.default=[{"type":"queue","amount":3}]"#;
    cluster
        .run_line(limits)
        .assert_exit(0, "universal_limits.default");
    cluster
        .run_line("settings set retention=1")
        .assert_exit(2, "retention_s");
    cluster
        .run_line("settings set revision=1")
        .assert_exit(2, "expected one of");
    cluster
        .run_line("settings set retention_s=1m finished_max=-1")
        .assert_exit(2, "finished_max");
    let settings = cluster.json(&["settings", "get"]);
    assert_eq!(settings["retention_s"], 5_400);
    assert_eq!(settings["finished_max"], 7);
    assert_eq!(settings["universal_limits"]["default"][0]["amount"], 3);
}

#[test]
fn categories_are_listed_shown_and_deleted() {
    let cluster = Cluster::start();
    let limits = json!([{"type": "queue", "amount": 3}]);
    let categories = json!({"categories": [{"id": "a", "limits": limits}, {"id": "b"}]});
    let file = cluster.file("categories.json", &categories.to_string());
    cluster.run(&["apply", "-f", &file]).assert_exit(0, "");
    let page = cluster
        .run_line("category list --limit 1")
        .assert_exit(0, "queue of 3");
    assert_eq!(page.stdout.lines().count(), 2, "{page:?}");
    assert!(page.stderr.contains("Next page: --after a"), "{page:?}");
    cluster
        .run_line("category get a")
        .assert_exit(0, "queue of 3");
    cluster
        .run_line("category delete a b")
        .assert_exit(0, "b deleted");
    cluster
        .run_line("category show a")
        .assert_exit(3, "unknown_category");
}

#[test]
fn a_finished_job_shows_in_logs_stats_and_its_worker() {
    let cluster = Cluster::start();
    let mut worker = cluster.worker("w", &["--group", "eu"], "echo one; echo two; exit 3");
    cluster.run_line("job submit --id j").assert_exit(0, "");
    let logs = cluster.run_line("job logs -f j").assert_exit(0, "code 3");
    assert_eq!(logs.stdout, "one\ntwo\n");
    assert_eq!(cluster.json(&words("job get j"))["code"], 3);
    assert_eq!(cluster.json(&["stats"])["failed"], 1);
    cluster.run_line("stats").assert_exit(0, "jobs.finished");
    cluster.run_line("stats reset").assert_exit(0, "");
    assert_eq!(cluster.json(&["stats"])["failed"], 0);
    cluster.run_line("server get w").assert_exit(0, "eu");
    cluster
        .run_line("workers delete w")
        .assert_exit(0, "w deleted");
    cluster
        .run_line("workers show w")
        .assert_exit(3, "unknown_server");
    worker.assert_exit(4);
}

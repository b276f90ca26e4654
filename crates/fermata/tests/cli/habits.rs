//! The spellings and commands that operators expect from other tools.

use std::net::TcpListener;

use serde_json::json;

use crate::harness::{Cluster, Said, run};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn on(cluster: &Cluster, line: &str) -> Said {
    cluster.run(&words(line))
}

#[test]
fn version_is_also_a_command() {
    assert_eq!(run(&["version"]).out, run(&["--version"]).out);
    let version = run(&words("version -o json")).json();
    assert_eq!(version["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn the_url_may_come_first_and_lack_a_scheme() {
    let cluster = Cluster::start();
    let (url, address) = (&cluster.node.url, &cluster.node.address);
    for line in [
        format!("--url {url} job list -o json"),
        format!("-o json --url={address} --deadline 1m job list"),
        format!("--url {address},{url}/ -ojson pool list"),
    ] {
        assert_eq!(run(&words(&line)).ends(0, "").json()["items"], json!([]));
    }
    let line = format!("--url {url} exec --key k --max 1 -- echo --url x");
    assert_eq!(run(&words(&line)).out, "--url x\n");
    run(&["--url", url, "version"]).ends(2, "--url");
}

#[test]
fn every_duration_flag_takes_units() {
    let cluster = Cluster::start();
    let exec = "exec --key k --rate 10/s --wait 1h30m --lease-s 1m30s --grace 5s --";
    let list = [env!("CARGO_BIN_EXE_fermata"), "job", "list", "-o", "json"];
    let jobs = cluster.json(&[&words(exec)[..], &list].concat());
    assert_eq!(jobs["items"][0]["lease_s"], 90);
    on(&cluster, "job submit --id later --delay 1h30m").ends(0, "delayed");
    on(&cluster, "job watch later --timeout 1s").ends(7, "after 1 s");
    on(&cluster, "server drain w --wait --timeout 1m").ends(3, "unknown_server");
    on(
        &cluster,
        "worker --server w --drain-timeout 1h -- ./missing",
    )
    .ends(127, "");
    let line = "override set cap:k --count 1 --window-s 1h30m --for 1h30m";
    assert_eq!(cluster.json(&words(line))["override"]["window_s"], 5_400);
    let line = "serve --check --id 1 --data d --bootstrap --election-timeout-ms 1s500ms";
    on(&cluster, line).ends(0, "1500");
    on(&cluster, "job submit --delay-s 1h30").ends(2, "such as 90s or 1h30m");
}

#[test]
fn settings_change_one_at_a_time() {
    let cluster = Cluster::start();
    on(&cluster, "settings set retention_s=1h30m finished-max=7").ends(0, "5400");
    let limits = r#"settings set universal_limits.default=[{"type":"queue","amount":3}]"#;
    on(&cluster, limits).ends(0, "universal_limits.default");
    on(&cluster, "settings set retention=1").ends(2, "retention_s");
    on(&cluster, "settings set revision=1").ends(2, "expected one of");
    on(&cluster, "settings set retention_s=1m finished_max=-1").ends(2, "finished_max");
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
    cluster.run(&["apply", "-f", &file]).ends(0, "");
    let page = on(&cluster, "category list --limit 1").ends(0, "queue of 3");
    assert_eq!(page.out.lines().count(), 2, "{page:?}");
    assert!(page.err.contains("Next page: --after a"), "{page:?}");
    on(&cluster, "category get a").ends(0, "queue of 3");
    on(&cluster, "category delete a b").ends(0, "b deleted");
    on(&cluster, "category show a").ends(3, "unknown_category");
}

#[test]
fn a_finished_job_shows_in_logs_stats_and_its_server() {
    let cluster = Cluster::start();
    let mut worker = cluster.worker("w", &["--group", "eu"], "echo one; echo two; exit 3");
    on(&cluster, "job submit --id j").ends(0, "");
    let logs = on(&cluster, "job logs -f j").ends(0, "code 3");
    assert_eq!(logs.out, "one\ntwo\n");
    assert_eq!(cluster.json(&words("job get j"))["code"], 3);
    assert_eq!(cluster.json(&["stats"])["failed"], 1);
    on(&cluster, "stats").ends(0, "jobs.finished");
    on(&cluster, "stats reset").ends(0, "");
    assert_eq!(cluster.json(&["stats"])["failed"], 0);
    on(&cluster, "server get w").ends(0, "eu");
    on(&cluster, "server delete w").ends(0, "w deleted");
    on(&cluster, "server show w").ends(3, "unknown_server");
    worker.ends(4);
}

#[test]
fn only_a_failed_write_has_an_unknown_outcome() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    for (line, code) in [
        ("job list", 5),
        ("job submit --dry-run", 5),
        ("job submit", 6),
    ] {
        let said = run(&words(&format!("{line} --url {address} --deadline 1s"))).ends(code, "");
        assert_eq!(said.err.contains("unknown"), code == 6, "{said:?}");
    }
}

//! Argument order, URLs without a scheme and duration units.

use serde_json::json;

use crate::harness::{Cluster, run, words};

#[test]
fn version_is_also_a_command() {
    assert_eq!(run(&["version"]).stdout, run(&["--version"]).stdout);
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
        assert_eq!(
            run(&words(&line)).assert_exit(0, "").json()["items"],
            json!([])
        );
    }
    let line = format!("--url {url} exec --key k --max 1 -- echo --url x");
    assert_eq!(run(&words(&line)).stdout, "--url x\n");
    run(&["--url", url, "version"]).assert_exit(2, "--url");
}

#[test]
fn every_duration_flag_takes_units() {
    let cluster = Cluster::start();
    let exec = "exec --key k --rate 10/s --wait 1h30m --lease-s 1m30s --grace 5s --";
    let list = [env!("CARGO_BIN_EXE_fermata"), "job", "list", "-o", "json"];
    let jobs = cluster.json(&[&words(exec)[..], &list].concat());
    assert_eq!(jobs["items"][0]["lease_s"], 90);
    cluster
        .run_line("job submit --id later --delay 1h30m")
        .assert_exit(0, "delayed");
    cluster
        .run_line("job watch later --timeout 1s")
        .assert_exit(7, "after 1 s");
    cluster
        .run_line("workers drain w --wait --timeout 1m")
        .assert_exit(3, "unknown_server");
    cluster
        .run_line("worker --server w --drain-timeout 1h -- ./missing")
        .assert_exit(127, "");
    let line = "override set cap:k --count 1 --window-s 1h30m --for 1h30m";
    assert_eq!(cluster.json(&words(line))["override"]["window_s"], 5_400);
    let line = "serve --check --id 1 --data d --bootstrap --election-timeout-ms 1s500ms";
    cluster.run_line(line).assert_exit(0, "1500");
    cluster
        .run_line("job submit --delay-s 1h30")
        .assert_exit(2, "such as 90s or 1h30m");
}

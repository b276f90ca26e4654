//! Commands that succeed, but say what their user may not expect.

use rustix::process::Signal;

use crate::harness::{Cluster, Node, Process, fermata, wait_for, words};
use crate::quota_controls::ok;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set org --rate 10/1h --rate 500usd/month --tenant-rate 10usd/month",
        "",
    );
    ok(&cluster, "quota take org --tenant acme --cost 3usd", "");
    cluster
}

#[track_caller]
fn silent(cluster: &Cluster, line: &str) {
    let stderr = cluster.run_line(line).assert_exit(0, "").stderr;
    assert!(!stderr.contains("warning"), "{stderr}");
}

#[test]
fn credits_and_overrides_notice_a_misspelt_tenant() {
    let cluster = cluster();
    for command in ["quota credit", "override set"] {
        let line = format!("{command} org --rate 20usd/month --tenant");
        silent(&cluster, &format!("{line} acme"));
        ok(&cluster, &format!("{line} acne"), "check its spelling");
    }
    ok(
        &cluster,
        "quota assign org acme --no-plan",
        "override clear org --tenant acme",
    );
}

#[test]
fn charges_resets_and_edits_name_their_amounts() {
    let cluster = cluster();
    silent(&cluster, "quota charge org --cost requests=9 --cost 0usd");
    ok(
        &cluster,
        "quota charge org --cost 0usd",
        "so other work waits",
    );
    ok(&cluster, "pool reset --all", "budgets kept");
    ok(&cluster, "quota set org --rate 800usd/month", "");
    cluster
        .run_line("audit")
        .assert_exit(0, "rates (the monthly budget from $500 to $800)");
}

#[test]
fn export_warns_about_secrets() {
    let cluster = cluster();
    ok(&cluster, "quota assign org acme --starts-on 5", "");
    silent(&cluster, "export");
    let event = cluster.file(
        "event.json",
        r#"{"id": "e", "on_start": {"url": "http://localhost/?token=a"}}"#,
    );
    cluster.run(&["apply", "-f", &event]).assert_exit(0, "");
    ok(&cluster, "export", "may be secrets");
}

#[test]
fn short_start_timeout_is_reported() {
    let cluster = Cluster::start();
    silent(
        &cluster,
        "settings set start_timeout_s=21 server_timeout_s=60",
    );
    ok(
        &cluster,
        "settings set start_timeout_s=20",
        "a frozen leader",
    );
}

#[test]
fn member_of_a_larger_cluster_warns_about_bootstrap() {
    let mut cluster = Cluster::start();
    let _second = Node::start(cluster.directory.path(), 2, &["--join", &cluster.node.peer]);
    wait_for("the second member", || {
        cluster.json(&["cluster", "status"])["nodes"]
            .get(1)
            .cloned()
    });
    assert!(!cluster.node.process.log().contains("second cluster"));
    // The membership is on disk once a later write is.
    ok(&cluster, "quota set q", "");
    cluster.node.process.signal(Signal::KILL);
    cluster.node.process.wait();
    cluster.node = Node::start(cluster.directory.path(), 1, &["--bootstrap"]);
    cluster
        .node
        .process
        .wait_for_log("replace --bootstrap with --join");
}

#[test]
fn health_names_the_member_that_a_new_node_has_displaced() {
    let cluster = Cluster::start();
    let join = ["--join", &cluster.node.peer];
    let [_second, mut third] = [2, 3].map(|id| Node::start(cluster.directory.path(), id, &join));
    let wait_for_health = |text| {
        wait_for(text, || {
            cluster
                .run_line("cluster health")
                .stdout
                .contains(text)
                .then_some(())
        });
    };
    wait_for_health("3 of 3 voters");
    third.process.signal(Signal::KILL);
    third.process.wait();
    let line = format!(
        "serve --id 4 --listen 127.0.0.1:0 --peer-listen {} --data",
        third.peer
    );
    let fourth = Process::start(
        fermata()
            .args(words(&line))
            .arg(cluster.path("node-4"))
            .args(join),
        cluster.path("node-4.log"),
    );
    wait_for_health("run `fermata cluster remove 3`");
    fourth.wait_for_log("this is node 4, not 3");
}

#[test]
fn charge_to_a_child_names_the_exceeded_limits_of_its_parent() {
    let cluster = cluster();
    ok(&cluster, "quota set chat --parent org", "");
    ok(
        &cluster,
        "quota charge chat --tenant acme --cost 8usd",
        "of tenant acme of quota org is now at $11 of $10",
    );
    ok(
        &cluster,
        "quota charge chat --cost 490usd",
        "of quota org is now at $501 of $500",
    );
}

#[test]
fn apply_notices_a_target_that_no_worker_has() {
    let cluster = Cluster::start();
    let _worker = cluster.worker("w1", &["--group", "cpu"], "true");
    let apply = |targets: &str| {
        let event = format!(r#"{{"events": [{{"id": "e", "targets": {targets}}}]}}"#);
        format!("apply -f {}", cluster.file("events.json", &event))
    };
    silent(&cluster, &apply(r#"["w1", "cpu"]"#));
    let warning = r#"targets "gpu", but no worker has that ID or group"#;
    ok(&cluster, &apply(r#"["cpu", "gpu"]"#), warning);
}

#[test]
fn ambiguous_money_is_accepted_with_a_warning() {
    let cluster = cluster();
    for (line, warning) in [
        (
            "quota set a --rate 2.000usd/month",
            "read as $2; for 2000 dollars, write 2000usd",
        ),
        ("quota credit org --rate 1.500usd/month", "read as $1.50"),
        (
            "quota set b --rate 5usd/1m,burst=2",
            "burst of only $0.000002",
        ),
    ] {
        let stderr = cluster.run_line(line).assert_exit(0, "").stderr;
        assert_eq!(stderr.matches(warning).count(), 1, "{stderr}");
    }
    for rate in [
        "2.50usd/month",
        "0.250usd/day",
        "2,000usd/week",
        "5usd/1m,burst=2usd",
    ] {
        silent(&cluster, &format!("quota set c --rate {rate}"));
    }
}

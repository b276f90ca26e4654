//! With default flags, commands bill the right tenant, and edits change only what they name.

use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::harness::{Cluster, Node, capture, fermata, ok, words};

#[test]
fn commands_in_a_job_have_its_tenant_in_every_quota() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set llm --tenant-rate tokens=1M/month", "");
    ok(&cluster, "event set inner", "");
    ok(&cluster, "event set outer --tenant acme", "");
    let binary = fermata().get_program().to_str().expect("a path").to_owned();
    let script = [
        "exec --quota llm --cost tokens=1 -- true",
        "quota take llm --cost tokens=10",
        "quota charge llm --cost tokens=100",
        "quota charge llm --cost tokens=1000 --no-tenant",
        "exec --quota llm --cost tokens=10000 --no-tenant -- true",
        "job submit inner --id inner",
    ];
    let script = script
        .map(|command| format!("{binary} {command}"))
        .join(" && ");
    let _worker = cluster.worker("w", &["--event", "outer"], &script);
    ok(&cluster, "job submit outer --wait end", "");
    let acme = cluster.json(&words("quota show llm --tenant acme"));
    assert_eq!(acme["rates"][0]["used"], 111);
    assert_eq!(cluster.json(&words("job show inner"))["tenant"], "acme");
}

#[test]
fn exec_slides_and_is_held_to_its_own_rate() {
    let cluster = Cluster::start();
    let exec = |rate: &str| {
        cluster
            .run_line(&format!("exec --key k --rate {rate} --skip -- true"))
            .code
    };
    assert_eq!(
        [exec("1000/1h"), exec("1000/1h"), exec("2/1h")],
        [Some(0), Some(0), Some(75)]
    );
    assert_eq!(
        [exec("3/1h"), exec("3/1h"), exec("1000/1h")],
        [Some(0), Some(75), Some(0)]
    );
}

#[test]
fn plan_follows_the_ordinary_limits_until_none_lifts_them() {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set llm --tenant-max 2 --tenant-rate tokens=1000/month,time_zone=Asia/Tokyo",
        "",
    );
    ok(&cluster, "quota set llm --plan gold --tenant-max 10", "");
    ok(&cluster, "quota assign llm acme --plan gold", "");
    let take = || {
        cluster
            .run_line("quota take llm --tenant acme --cost tokens=600")
            .code
    };
    let gold = || cluster.json(&words("quota show llm"))["plans"]["gold"].clone();
    assert_eq!([take(), take()], [Some(0), Some(4)]);
    ok(
        &cluster,
        "quota set llm --plan gold --tenant-rate tokens=2000/month",
        "",
    );
    assert_eq!(gold()["rates"][0]["time_zone"], "Asia/Tokyo");
    ok(
        &cluster,
        "quota set llm --plan gold --tenant-rate tokens=none/month --tenant-max none",
        "",
    );
    assert_eq!(gold()["none"], json!(["max", "tokens/month"]));
    assert_eq!([take(), take(), take()], [Some(0); 3]);

    let exported = cluster.file("export.json", &ok(&cluster, "export", "").stdout);
    let written = "name: llm\nper_tenant: {max: 2, rates: ['tokens=1000/month,time_zone=Asia/Tokyo']}\n\
                   plans: {gold: {max: none, rates: [tokens=none/month]}}";
    let written = cluster.file(
        "written.yaml",
        &format!("quotas:\n- {}", written.replace('\n', "\n  ")),
    );
    for file in [exported, written] {
        cluster
            .run(&["apply", "--check", "-f", &file])
            .assert_exit(0, "unchanged");
    }
    ok(
        &cluster,
        "quota set llm --plan gold --remove-tenant-rate tokens/month",
        "",
    );
    assert_eq!(take(), Some(4));
}

#[test]
fn old_export_and_partial_edits_keep_an_assignment() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set llm --plan free --tenant-max 1", "");
    ok(&cluster, "quota set llm --plan gold --tenant-max 9", "");
    ok(&cluster, "quota assign llm acme --plan free", "");
    let old = cluster.file("old.json", &ok(&cluster, "export", "").stdout);
    ok(
        &cluster,
        "quota assign llm acme --plan gold --starts-on 17",
        "",
    );
    let assigned =
        || cluster.json(&words("export --assignments"))["assignments"]["llm"]["acme"].clone();
    cluster.run(&["apply", "-f", &old]).assert_exit(0, "");
    assert_eq!(assigned(), json!({"plan": "gold", "starts_on": 17}));
    cluster.apply_yaml("assignments: {llm: {acme: free}}");
    assert_eq!(assigned(), json!({"plan": "free", "starts_on": 17}));
    ok(&cluster, "quota assign llm acme --no-plan", "");
    assert_eq!(assigned(), json!({"starts_on": 17}));
}

#[test]
fn pool_reset_keeps_budgets() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set llm --rate 5/month", "");
    ok(&cluster, "quota take llm", "");
    for command in ["pool reset --all", "pool reset cap:llm"] {
        capture(cluster.client().args(words(command))).assert_exit(0, "");
        assert_eq!(
            cluster.json(&words("quota show llm"))["usage"]["rates"][0]["used"],
            1,
            "{command}"
        );
    }
}

#[test]
fn data_directory_is_private() {
    let directory = tempfile::tempdir().expect("a directory");
    let mode = || {
        std::fs::metadata(directory.path().join("node-1"))
            .expect("the data")
            .permissions()
            .mode()
            & 0o777
    };
    drop(Node::start(directory.path(), 1, &["--bootstrap"]));
    assert_eq!(mode(), 0o700);
    std::fs::set_permissions(
        directory.path().join("node-1"),
        std::fs::Permissions::from_mode(0o755),
    )
    .expect("a mode");
    drop(Node::start(directory.path(), 1, &[]));
    assert_eq!(mode(), 0o700);
}

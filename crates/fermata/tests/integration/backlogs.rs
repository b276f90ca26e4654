//! `pool list`, `pool show` and `job why` say why a queue grows, whose it is, and when it drains.

use crate::harness::Cluster;

fn output(cluster: &Cluster, line: &str) -> String {
    cluster.run_line(line).assert_exit(0, "").stdout
}

/// The first two cells of each row.
fn rows(table: &str) -> Vec<String> {
    let rows = table.lines().skip(1);
    rows.map(|row| Vec::from_iter(row.split_whitespace().take(2)).join(" "))
        .collect()
}

#[test]
fn backlog_is_explained_at_a_glance() {
    let cluster = Cluster::start();
    output(&cluster, "quota set llm --rate tokens=30000/1h");
    output(&cluster, "quota set idle --max 1");
    let submit = "job submit --quota llm --executor caller --cost tokens";
    output(&cluster, "quota charge llm --cost tokens=29700");
    output(&cluster, &format!("{submit}=3000 --tenant acme --id acme"));
    let flood = "--tenant zeta --id zeta --count 30";
    output(&cluster, &format!("{submit}=3000 {flood}"));

    let pools = output(&cluster, "pool list");
    assert_eq!(rows(&pools), ["cap:llm throttled", "cap:idle ok"]);
    assert!(pools.contains("  10/h  "), "{pools}");
    let by_id = output(&cluster, "pool list --sort id");
    assert_eq!(rows(&by_id), ["cap:idle ok", "cap:llm throttled"]);
    let listed = cluster.json(&["pool", "list"]);
    assert_eq!(listed["items"][0]["id"], "cap:idle", "JSON is by id");
    // A cursor of the released order still works.
    let rest = output(&cluster, "pool list --after cap:idle");
    assert_eq!(rows(&rest), ["cap:llm throttled"]);

    let windows = output(&cluster, "pool windows");
    let cells = Vec::from_iter(windows.split_whitespace().rev().take(3));
    assert_eq!(cells, ["-"; 3], "no next start is promised: {windows}");

    let shown = output(&cluster, "pool show cap:llm");
    let (details, tenants) = shown.split_once("\n\n").expect("two parts");
    let head = cluster.json(&["job", "why", "acme"]);
    for expected in [
        "throttled: the next job needs 3000 tokens of cap:llm, which has 300 left",
        "in about ",
        head["earliest_at"].as_str().expect("a time"),
    ] {
        assert!(details.contains(expected), "no {expected:?} in {details}");
    }
    assert_eq!(rows(tenants), ["zeta 30", "acme 1"]);
    assert_eq!(output(&cluster, "pool tenants cap:llm"), tenants);
    let by_name = output(&cluster, "pool tenants cap:llm --sort name");
    assert_eq!(rows(&by_name), ["acme 1", "zeta 30"]);
    let quota = cluster.json(&["quota", "show", "llm", "--limit", "1"]);
    assert_eq!(quota["tenants"]["items"][0]["tenant"], "zeta");

    cluster
        .run_line("job why zeta-30")
        .assert_exit(0, "it is the turn of tenant acme (acme)")
        .assert_exit(0, "estimated start in about ");
    let useless = cluster.run_line("override set cap:llm --amount 50");
    let warning = "warning: this override starts no waiting job: the next job needs 3000 tokens";
    assert!(useless.stderr.starts_with(warning), "{useless:?}");
}

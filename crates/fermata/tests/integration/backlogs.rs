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
    assert_eq!(rows(&pools), ["cap:llm waiting", "cap:idle ok"]);
    assert!(!pools.contains("/h "), "no job has started: {pools}");
    let by_id = output(&cluster, "pool list --sort id");
    assert_eq!(rows(&by_id), ["cap:idle ok", "cap:llm waiting"]);
    let listed = cluster.json(&["pool", "list"]);
    assert_eq!(listed["items"][0]["id"], "cap:idle", "JSON is by id");
    // A cursor of the released order still works.
    let rest = output(&cluster, "pool list --after cap:idle");
    assert_eq!(rows(&rest), ["cap:llm waiting"]);

    let windows = output(&cluster, "pool windows");
    let cells = Vec::from_iter(windows.split_whitespace().rev().take(3));
    assert_eq!(cells, ["-"; 3], "no next start is promised: {windows}");

    let shown = output(&cluster, "pool show cap:llm");
    let (details, tenants) = shown.split_once("\n\n").expect("two parts");
    let head = cluster.json(&["job", "why", "acme"]);
    for expected in [
        "waiting: the next job needs 3000 tokens of the rate tokens/1h of quota \"llm\", which has 300 left",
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

#[test]
fn rate_that_jobs_wait_for_is_listed_and_shown() {
    let cluster = Cluster::start();
    let rates = "--rate requests=600/1h --rate tokens=30000/1h";
    output(&cluster, &format!("quota set llm {rates}"));
    let id = "quota:llm/tokens/3600s";
    let show = format!("pool show {id}");
    cluster.run_line(&show).assert_exit(0, "no open window");
    output(&cluster, "quota charge llm --cost tokens=29700");
    let submit = "job submit --quota llm --executor caller --cost tokens=3000";
    output(&cluster, submit);

    let pools = output(&cluster, "pool list");
    assert!(pools.contains("/30000 tokens"), "{pools}");
    assert!(pools.contains(id), "{pools}");
    let shown = output(&cluster, &show);
    for expected in ["waiting", "/30000 tokens", "cap:llm (1 queued)"] {
        assert!(shown.contains(expected), "no {expected:?} in {shown}");
    }
    assert_eq!(cluster.json(&["pool", "show", id])["max"], 30_000);
    assert_eq!(cluster.json(&["pool", "show", "llm"])["id"], "cap:llm");

    let unused = cluster.run_line("pool show rate:gh");
    unused.assert_exit(3, "unknown_window");
    output(&cluster, "override set rate:gh --count 7");
    let overridden = cluster.run_line("pool show rate:gh");
    overridden.assert_exit(0, "count 7");
}

#[test]
fn pool_list_names_the_targets_without_a_worker() {
    let cluster = Cluster::start();
    let event = r#"{"id": "e", "targets": ["gpu"], "limits": [{"type": "queue", "amount": 5}]}"#;
    let file = cluster.file("events.json", &format!(r#"{{"events": [{event}]}}"#));
    output(&cluster, &format!("apply -f {file}"));
    output(&cluster, "job submit e");
    let pools = output(&cluster, "pool list");
    assert!(pools.contains("a worker in gpu"), "{pools}");
}

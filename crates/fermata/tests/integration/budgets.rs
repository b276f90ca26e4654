//! A parent with a budget in dollars: reading it, editing it safely, and keeping it in a file.

use unicode_width::UnicodeWidthStr;

use crate::harness::Cluster;
use crate::quota_controls::ok;

const FILE: &str = "quotas:
  - name: org
    rates: [5000usd/month, {unit: tokens, count: 200M, period: month}]
    per_tenant:
      rates: [{count: 0.50usd, period: month}]
    plans:
      gold:
        rates: [500usd/month]
      silver:
        rates: [400usd/month]
  - name: big
    parents: [org]
    rates: [500/1h, tokens=90k/1h]
";

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(
        &cluster,
        &format!("apply -f {}", cluster.file("q.yaml", FILE)),
        "quota big created",
    );
    ok(&cluster, "quota assign org acme --plan gold", "");
    ok(&cluster, "quota charge big --tenant acme --cost 300usd", "");
    cluster
}

#[test]
fn money_is_typed_and_shown_in_dollars() {
    let cluster = cluster();
    for (line, expected) in [
        ("quota show big", "$300 of $5,000"),
        ("quota list", "5000usd/month ($300 used)"),
        ("quota list", "\n  big "),
        ("pool show org", "$5,000 per month"),
        (
            "quota credit org --tenant acme --rate 5usd/month",
            "$205 of $505 left",
        ),
        ("audit", "credited $5 of"),
        ("quota show big --tenant acme", "gold, of quota org"),
        ("quota show org --tenant acme", "$300 of $505"),
        ("quota show org --tenant new", "$0 of $0.50"),
        ("usage org --by tenant", "$300"),
        (
            "usage org --by quota --tenant acme",
            "big      100%   1       $300",
        ),
        ("usage org --by quota --csv", "\"big\",1,300000000,"),
        (
            "quota set org --remove-rate 5000usd/month",
            "5000usd/month (removed)",
        ),
    ] {
        cluster.run_line(line).assert_exit(0, expected);
    }
}

#[test]
fn dry_runs_warn_and_change_nothing() {
    let cluster = cluster();
    let path = cluster.file("q.yaml", FILE);
    ok(
        &cluster,
        "quota set org --rate microusd=800/month --dry-run",
        "allows $0.0008, but has already used $300",
    );
    let mistaken = FILE.replace("org", "new").replace("tokens=", "token=");
    let mistaken = cluster.file("mistaken.yaml", &mistaken);
    for (flag, code) in [("--dry-run", 0), ("--check", 1), ("", 0)] {
        ok(
            &cluster,
            &format!("apply --check -f {path}"),
            "quota big unchanged",
        );
        cluster
            .run_line(format!("apply -f {mistaken} {flag}").trim_end())
            .assert_exit(code, "counts token, but quota \"new\" counts tokens");
    }
    cluster
        .run_line(&format!("apply --check -f {path}"))
        .assert_exit(1, "in 1 definition");
    let invalid = cluster.file("invalid.yaml", &FILE.replace("200M", "200usd"));
    cluster
        .run_line(&format!("apply -f {invalid}"))
        .assert_exit(2, "line 3: invalid rates[1].count");
}

#[test]
fn export_without_assignments_undoes_no_upgrade() {
    let cluster = cluster();
    let export = |line| cluster.run_line(line).assert_exit(0, "").stdout;
    let (whole, lean) = (export("export --assignments"), export("export"));
    ok(&cluster, "quota assign org acme --plan silver", "");
    ok(
        &cluster,
        &format!("apply --check -f {}", cluster.file("lean.json", &lean)),
        "",
    );
    ok(
        &cluster,
        &format!("apply -f {}", cluster.file("whole.json", &whole)),
        "of 1 tenant; if they are an old export",
    );
}

#[test]
fn controls_say_what_they_changed_and_what_still_holds() {
    let cluster = cluster();
    cluster
        .run_line("override set cap:big --count 45000")
        .assert_exit(0, "now allows 45000 requests")
        .assert_exit(0, "this changes requests/1h, not tokens/1h");
    ok(&cluster, "backoff set org --for 1h", "");
    for target in ["big", "big --tenant acme"] {
        ok(
            &cluster,
            &format!("backoff clear {target}"),
            "still held: quota \"org\" is in a backoff; it ends in",
        );
    }
    assert_eq!(
        cluster.run_line("backoff clear org").stdout,
        "quota org no longer backs off\n"
    );
}

#[test]
fn tables_align_wide_characters() {
    let cluster = Cluster::start();
    for name in ["株式会社", "cafe\u{301}", "plain"] {
        ok(&cluster, &format!("quota set {name}"), "");
    }
    let list = cluster.run_line("quota list").stdout;
    let columns = list
        .lines()
        .filter_map(|line| Some(line.split_once(" ok ")?.0.width()));
    assert_eq!(Vec::from_iter(columns), [9; 3], "{list}");
}

#[test]
fn every_change_that_stops_a_customer_warns() {
    let cluster = cluster();
    ok(&cluster, "quota set tiny --rate 100usd/month", "");
    for (line, expected) in [
        (
            "quota set big --parent tiny --dry-run",
            "\"tiny\" allows $100, but has already used $300",
        ),
        (
            "quota assign org acme --no-plan",
            "allows $0.50, but has already used $300",
        ),
        (
            "quota credit org --tenant acme --rate 5usd/month",
            "still held: the monthly budget of tenant",
        ),
        (
            "quota credit org --rate microusd=5/month",
            "write 5usd/month",
        ),
        (
            "override set cap:org --count 500",
            "allows $0.0005, but has already used $300",
        ),
    ] {
        cluster.run_line(line).assert_exit(0, expected);
    }
    let raised = cluster.file("raised.yaml", &FILE.replace("5000usd", "6000.50usd"));
    ok(
        &cluster,
        &format!("apply --dry-run -f {raised}"),
        "count: 6000.50usd",
    );
}

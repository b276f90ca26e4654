//! `fermata quota credit`.

use serde_json::Value;

use crate::harness::{Cluster, run, words};
use crate::quota_controls::ok;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    let rates = "--rate 1000usd/month --tenant-rate 100usd/month";
    ok(&cluster, &format!("quota set org {rates}"), "");
    cluster
}

fn shared_budget(cluster: &Cluster) -> Value {
    cluster.json(&words("quota show org"))["usage"]["rates"][0].take()
}

#[test]
fn tenant_credit_admits_takes_until_it_is_cleared() {
    let cluster = cluster();
    let take = || cluster.run_line("quota take org --tenant acme --cost 60usd");
    take().assert_exit(0, "");
    take().assert_exit(4, "");
    ok(
        &cluster,
        "quota credit org --tenant acme --rate 80usd/month --note top-up",
        "microusd/month: $120 of $180 left, including a credit of $80 until 2",
    );
    take().assert_exit(0, "");
    ok(
        &cluster,
        "quota show org",
        "($120 of $180 used, credit $80)",
    );
    assert_eq!(shared_budget(&cluster)["limit"], 1_000_000_000);
    ok(
        &cluster,
        "quota credit org --tenant acme --rate microusd/month --clear",
        "microusd/month: $0 of $100 left\n",
    );
    take().assert_exit(4, "");
    for row in ["credit added", "credits cleared", "top-up"] {
        ok(&cluster, "audit", row);
    }
}

#[test]
fn credits_add_up_unless_they_repeat_an_id() {
    let cluster = cluster();
    let credit = |flags| cluster.run_line(&format!("quota credit org --rate {flags}"));
    for (flags, repeat) in [
        ("5kusd/month --id a", "was already credited"),
        ("7usd/month", "quota org credited"),
    ] {
        credit(flags).assert_exit(0, "quota org credited");
        credit(flags).assert_exit(0, repeat);
    }
    credit("6kusd/month --id a").assert_exit(4, "id_conflict");
    assert_eq!(shared_budget(&cluster)["credit"], 5_014_000_000_u64);
    ok(&cluster, "quota show org", "credit of $5,014");
    ok(&cluster, "quota list", "($0 of $6,014 used, credit $5,014)");
    credit("7usd/month --clear").assert_exit(0, "withdraws the whole credit");
    assert_eq!(shared_budget(&cluster)["limit"], 1_000_000_000);
}

#[test]
fn credit_for_a_missing_budget_changes_nothing() {
    let cluster = cluster();
    cluster
        .run_line("quota credit org --rate 5usd/month --rate tokens=5/month")
        .assert_exit(4, "tokens");
    cluster
        .run_line("quota credit typo --rate 5usd/month")
        .assert_exit(3, "typo");
    assert_eq!(shared_budget(&cluster)["limit"], 1_000_000_000);
}

#[test]
fn invalid_credit_flags_name_what_is_allowed() {
    for (flags, message) in [
        ("--tenant acme", "--rate"),
        ("--rate 5/1m", "day, week or month"),
        ("--rate 0/month", "from 1 to"),
        ("--rate microusd/month", "count: expected money"),
        ("--rate 5/month,starts_on=3", "takes no options"),
        (
            "--rate 5/day --rate requests=6/day",
            "also names requests/day",
        ),
        ("--rate microusd --clear", "such as microusd/month"),
        ("--rate month --clear --id a", "cannot be used with"),
    ] {
        run(&words(&format!("quota credit org {flags}"))).assert_exit(2, message);
    }
}

#[test]
fn pause_is_audited() {
    let cluster = cluster();
    ok(&cluster, "backoff set org --tenant acme --for 1h", "");
    ok(
        &cluster,
        "audit --values",
        "backoff set  tenant acme of quota org",
    );
}

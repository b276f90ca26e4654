//! Operating a quota by its name: overrides, backoffs, resets and filters.

use fermata_api::settings::Settings;
use serde_json::{Value, json};

use crate::harness::{Cluster, run};

/// Sliding hours, so that no window ends during a test. The budget lasts 31 days at the hourly
/// rate, so that it is not running out on any date.
fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set q --max 20 --rate 500/1h --rate tokens=90k/1h --rate tokens=90M/month",
        "",
    );
    ok(
        &cluster,
        "quota set q --tenant-rate tokens=1,000/1h --tenant-rate tokens=1M/7d",
        "",
    );
    cluster
}

/// Also checks that the command shows no pool or window ID.
#[track_caller]
pub(crate) fn ok(cluster: &Cluster, line: &str, expected: &str) {
    let outcome = cluster.run_line(line).assert_exit(0, expected);
    let text = outcome.stdout + &outcome.stderr;
    assert!(
        !text.contains("cap:") && !text.contains("quota:q"),
        "{text}"
    );
}

/// One field of each rate under a JSON pointer into `quota show`.
fn rates(cluster: &Cluster, pointer: &str, field: &str) -> Value {
    let quota = cluster.json(&["quota", "show", "q"]);
    let rates = quota
        .pointer(pointer)
        .and_then(|usage| usage["rates"].as_array());
    rates
        .expect("rates")
        .iter()
        .map(|rate| rate[field].clone())
        .collect()
}

#[test]
fn override_changes_only_the_named_limits() {
    let cluster = cluster();
    let limits = || rates(&cluster, "/usage", "limit");
    let halved = "tokens/1h: 90000 -> 45000 until it is cleared, by anonymous@127.0.0.1";
    ok(&cluster, "override set q --rate tokens=45k/1h", halved);
    assert_eq!(limits(), json!([500, 45_000, 90_000_000]));
    ok(&cluster, "override set q --max 5", halved);
    ok(&cluster, "override set q --rate 100/1h", "max: 20 -> 5");
    ok(
        &cluster,
        "override set q --max 6",
        "requests/1h: 500 -> 100",
    );
    for line in ["override list", "quota show q", "quota list"] {
        ok(&cluster, line, halved);
    }
    ok(&cluster, "audit", "tokens/1h from 90000 to 45000");
    for (flags, code, message) in [
        (
            "q --rate 7/1h --rate tokens=7/1m",
            4,
            "tokens/1h, tokens/month",
        ),
        ("q --rate 7/1h --rate 8/60m", 4, "at most once"),
        ("q --rate 7/1h --tenant a", 4, "per-tenant rates"),
        ("q --rate 7/1h,burst=2", 2, "only the count"),
        ("q --count 7", 2, "use --rate"),
        ("cap:q --rate 7/1h --tenant a", 2, "name of a quota"),
        ("typo --max 7", 3, "not found"),
    ] {
        cluster
            .run_line(&format!("override set {flags}"))
            .assert_exit(code, message);
    }
    assert_eq!(limits(), json!([100, 45_000, 90_000_000]));
    ok(&cluster, "override clear q", "ended max: 20 -> 6");
    assert_eq!(limits(), json!([500, 90_000, 90_000_000]));
}

#[test]
fn each_limit_is_overridden_and_cleared_alone() {
    let cluster = cluster();
    let limits = || rates(&cluster, "/usage", "limit");
    let set = "override set q --rate 100/1h --rate tokens=45k/1h --for 1h";
    ok(&cluster, set, "");
    let paused = "max: 20 -> 0 until it is cleared";
    ok(&cluster, "override set q --max 0", paused);
    ok(&cluster, "override set q --tenant a --rate tokens=5/1h", "");
    for (flags, code, message) in [
        ("q --max --rate tokens/1m", 4, "tokens/1h, tokens/month"),
        ("q --rate 1h --tenant a", 4, "per-tenant rates"),
        ("q --rate tokens=45k/1h", 2, "--rate"),
        ("q --max --tenant a", 2, "cannot be used with"),
        ("q cap:q --max", 2, "need the name of a quota"),
        ("typo --max", 3, "not found"),
    ] {
        cluster
            .run_line(&format!("override clear {flags}"))
            .assert_exit(code, message);
    }
    let kept = format!("kept {paused}");
    ok(&cluster, "override clear q --rate tokens/1h", &kept);
    assert_eq!(limits(), json!([100, 90_000, 90_000_000]));
    ok(&cluster, "override clear q --max", "ended max: 20 -> 0");
    ok(&cluster, "override clear q --max", "had no such override");
    assert_eq!(limits(), json!([100, 90_000, 90_000_000]));
    let clear = "override clear q --tenant a --rate tokens/1h";
    ok(&cluster, clear, "ended tokens/1h of a");
}

#[test]
fn override_keeps_a_small_burst_small() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set q --rate 600/1m,burst=10", "");
    for (count, burst) in [(300, 10), (4, 4), (601, 10), (1_200, 20)] {
        ok(&cluster, &format!("override set q --rate {count}/1m"), "");
        assert_eq!(rates(&cluster, "/usage", "limit"), json!([burst]));
    }
}

#[test]
fn raised_tenant_admits_a_larger_cost() {
    let cluster = cluster();
    let take = |tenant| {
        cluster.run_line(&format!(
            "quota take q --cost tokens=5000 --tenant {tenant}"
        ))
    };
    ok(
        &cluster,
        "override set q --tenant a --rate tokens=100k/1h",
        "of a: 1000 -> 100000",
    );
    take("a").assert_exit(0, "took");
    take("b").assert_exit(4, "at most 1000,");
    ok(&cluster, "quota show q", "5000 of 100000 used");
    ok(&cluster, "override clear q", "kept tokens/1h of a");
    ok(&cluster, "override clear q --tenant a", "ended");
    take("a").assert_exit(4, "at most 1000,");
}

#[test]
fn reset_keeps_the_month_and_predicts_the_starts() {
    let cluster = cluster();
    cluster.put_settings(&Settings {
        lease_s: 600,
        start_timeout_s: 600,
        ..Settings::default()
    });
    let used = |pointer| rates(&cluster, pointer, "used");
    ok(
        &cluster,
        "quota charge q --cost tokens=90000 --tenant a",
        "",
    );
    cluster
        .run_line("job submit --quota q --executor caller --cost tokens=10 --count 92")
        .assert_exit(0, "");
    ok(
        &cluster,
        "quota reset q --dry-run",
        "20 of 92 waiting would start",
    );
    assert_eq!(used("/usage"), json!([1, 90_000, 90_000]));
    ok(&cluster, "quota reset q", "kept 90000 of tokens/month");
    assert_eq!(used("/usage"), json!([20, 200, 90_200]));
    assert_eq!(used("/tenants/items/0"), json!([0, 90_000]));
    let record = &cluster.json(&["audit"])["items"][0];
    assert_eq!(
        record["change"],
        "discarded 1 of requests/1h, 90000 of tokens/1h, every tenant's tokens/1h"
    );

    let queued = cluster.json(&["job", "list", "--quota", "q", "--state", "queued"]);
    assert_eq!(queued["items"].as_array().map(Vec::len), Some(72));
    cluster
        .run_line("job cancel --quota q --state queued")
        .assert_exit(0, "72");
    ok(
        &cluster,
        "quota reset q --tenant a --rate tokens/7d",
        "discarded 90000 of tokens/7d",
    );
    ok(&cluster, "pool reset q", "kept 90200 of tokens/month");
    cluster
        .run_line("quota reset q --rate tokens/day")
        .assert_exit(4, "tokens/month");
    ok(&cluster, "pool reset cap:q", "kept 90200 of tokens/month");
    for line in ["quota reset q --rate tokens/month", "audit"] {
        ok(&cluster, line, "90200 of tokens/month");
    }
}

#[test]
fn backoff_pauses_a_quota_or_one_tenant() {
    let cluster = cluster();
    let take =
        |tenant| cluster.run_line(&format!("quota take q --cost tokens=0 --tenant {tenant}"));
    ok(
        &cluster,
        "backoff set q --tenant a --for 1h",
        "tenant a of quota q backs off",
    );
    take("a").assert_exit(4, "backing off");
    take("b").assert_exit(0, "took");
    ok(&cluster, "backoff set q --for 1h", "quota q backs off");
    take("b").assert_exit(4, "backing off");
    ok(&cluster, "backoff clear q", "no longer backs off");
    take("a").assert_exit(4, "backing off");
    ok(&cluster, "backoff clear q", "quota q had no backoff");
    ok(
        &cluster,
        "backoff clear q --tenant a",
        "no longer backs off",
    );
    take("a").assert_exit(0, "took");
}

#[test]
fn take_from_a_bucket_warns_of_a_quota_with_its_name() {
    let cluster = cluster();
    ok(&cluster, "take q --rate 5/1h", "`fermata quota take`");
    assert_eq!(cluster.run_line("take other --rate 5/1h").stderr, "");
}

#[test]
fn rates_are_read_as_by_the_clients() {
    let cases: Value =
        serde_json::from_str(include_str!("../../../../clients/tests/rates.json")).unwrap();
    let cluster = Cluster::start();
    for (text, fields) in cases["valid"].as_object().unwrap() {
        cluster
            .run(&["quota", "set", "q", "--replace", "--rate", text])
            .assert_exit(0, "");
        let quota = cluster.json(&["quota", "show", "q"]);
        for (field, value) in fields.as_object().unwrap() {
            assert_eq!(&quota["rates"][0][field], value, "{text}");
        }
    }
    for text in cases["invalid"].as_array().unwrap() {
        run(&["quota", "set", "q", "--rate", text.as_str().unwrap()]).assert_exit(2, "--rate");
    }
    run(&["quota", "set", "q", "--rate", "50m/month"]).assert_exit(2, "M for millions");
}

#[test]
fn tenant_without_rates_waits_out_its_pause() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set q --max 5", "");
    ok(&cluster, "backoff set q --tenant a --for 1h", "");
    ok(&cluster, "backoff list", "tenant a of quota q");
    ok(
        &cluster,
        "job submit --quota q --executor caller --tenant a --id a",
        "queued",
    );
    ok(
        &cluster,
        "job submit --quota q --executor caller --tenant b",
        "starting",
    );
    ok(&cluster, "job why a", "backoff until");
    ok(
        &cluster,
        "quota show q",
        "waiting: tenant \"a\" of quota \"q\" is in a backoff",
    );
    ok(&cluster, "backoff clear q --tenant a", "");
    ok(&cluster, "job show a", "starting");
}

#[test]
fn status_and_usage_follow_the_scarcest_rate() {
    let cluster = cluster();
    ok(
        &cluster,
        "quota charge q --cost requests=9 --cost tokens=200 --tenant small",
        "",
    );
    ok(
        &cluster,
        "quota charge q --cost tokens=89800 --tenant large",
        "",
    );
    ok(
        &cluster,
        "quota show q",
        "at_limit: the rate tokens/1h of quota \"q\" is used up",
    );
    ok(&cluster, "usage q --since 1h --by tenant", " 0%");
    let usage = cluster.json(&["usage", "q", "--by", "tenant"]);
    assert_eq!(
        [&usage["ranked_by"], &usage["tenants"][0]["tenant"]],
        ["tokens", "large"]
    );
}

#[test]
fn failures_are_grouped_rerun_and_dismissed() {
    let cluster = cluster();
    let fixed = cluster.path("fixed");
    let script = format!(
        "test -e {} && exit; echo working; echo \"no $FERMATA_JOB\" | tr . ' '; exit 1",
        fixed.display()
    );
    let _worker = cluster.worker("w", &[], &script);
    for id in ["database.1", "database.2", "input.3"] {
        cluster
            .run_line(&format!("job submit --quota q --id {id} --wait end"))
            .assert_exit(1, "");
    }
    ok(&cluster, "job list --quota q --failed", "no input 3");
    let groups = || cluster.json(&["job", "failures", "--quota", "q"])["groups"].clone();
    let found = groups();
    assert_eq!(
        json!([found[0]["error"], found[0]["jobs"], found[1]["jobs"]]),
        json!(["no database 2", 2, 1])
    );
    let [database, input] = [0, 1].map(|group| found[group]["id"].as_str().unwrap());
    cluster.file("fixed", "");
    ok(
        &cluster,
        &format!("job rerun --group {database}"),
        "2 jobs rerun",
    );
    ok(&cluster, "quota show q", "1 job failed");
    ok(
        &cluster,
        &format!("job dismiss --group {input}"),
        "1 failure dismissed",
    );
    ok(&cluster, "audit", "failures dismissed");
    ok(&cluster, "job rerun --failed", "0 jobs rerun");
    assert_eq!(groups(), json!([]));
    cluster
        .run_line("job dismiss --group database")
        .assert_exit(4, "error_group");

    cluster
        .run_line("exec --quota q -- false")
        .assert_exit(1, "");
    ok(&cluster, "quota show q", "failed_permits: 1 permit failed");
    assert_eq!(groups()[0]["permits"], 1);
}

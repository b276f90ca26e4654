//! Named quotas: `fermata quota`, and quotas in jobs, events, files and views.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Cluster, Outcome, Process, run, wait_for, words};

const FILE: &str = r#"{
  "events": [
    {"id": "sync", "quota": "a/b c", "queue_timeout_s": 60},
    {"id": "flow", "type": "workflow", "nodes": [{"id": "n", "event": "sync", "quota": "plain"}]}
  ],
  "quotas": [
    {"name": "plain"},
    {"name": "a/b c", "max": 5, "queue": 0, "reserve_percent": 20,
     "rates": [{"count": 9, "per_seconds": 60, "style": "token_bucket", "burst": 3},
               {"unit": "tokens", "count": 900, "period": "month"}],
     "per_tenant": {"max": 2, "rates": [{"count": 4, "per_seconds": 60}]}}
  ]
}"#;

fn ok(cluster: &Cluster, line: &str) -> Outcome {
    cluster.run_line(line).assert_exit(0, "")
}

fn quota(cluster: &Cluster) -> Value {
    cluster.json(&["quota", "show", "q"])
}

fn apply(cluster: &Cluster, text: &str) -> Outcome {
    cluster.run(&["apply", "-f", &cluster.file("file", text)])
}

#[test]
fn invalid_flags_name_the_faulty_part() {
    for (flags, message) in [
        ("set q --rate 5", "COUNT/LENGTH"),
        ("set q --rate 0/1m", "count: expected"),
        ("set q --rate 5/30d", "day, week, month"),
        ("set q --rate Tokens=5/1m", "unit: expected"),
        ("set q --rate 5/1m,style=leaky", "token_bucket"),
        ("set q --rate 5/1m,style=fixed,burst=2", "burst requires"),
        ("set q --rate 5/1m,burst=2,burst=3", "twice"),
        ("set q --rate 5/1d,time_zone=UTC", "option \"time_zone\""),
        ("set q --rate 5/month,burst=2", "option \"burst\""),
        ("set q --rate 5/1m --rate 6/60", "same unit and length"),
        ("set q --rate 5/1m --remove-rate m", "same unit and length"),
        ("set q --max 0", "or none"),
        ("set q --reserve-percent 100", "0 to 99"),
        ("take q --cost 5", "UNIT=N"),
        ("take q --wait 2h", "0 to 3600"),
        ("charge q --cost a=1 --cost a=2", "already has a cost"),
    ] {
        run(&words(&format!("quota {flags}"))).assert_exit(2, message);
    }
}

#[test]
fn set_keeps_what_it_does_not_mention() {
    let cluster = Cluster::start();
    let set = |flags: &str| cluster.run_line(&format!("quota set q {flags}"));
    set("--max 20 --rate 500/1m,burst=9 --rate tokens=5000/month,time_zone=Asia/Tokyo")
        .assert_exit(0, "quota q created\n  max: 20\n");
    let changed = set("--rate 600/60 --rate tokens=7000/month --tenant-max 2 --tenant-rate 3/1h");
    let expected = "quota q updated
  tenant max: none -> 2
  rate: 500/1m,style=token_bucket,burst=9 -> 600/1m,style=token_bucket,burst=9
  rate: tokens=5000/month,time_zone=Asia/Tokyo -> tokens=7000/month,time_zone=Asia/Tokyo
  tenant rate: 3/1h (added)
";
    assert_eq!(changed.stdout, expected, "{changed:?}");
    set("--max 20 --remove-rate 5m")
        .assert_exit(0, "quota q unchanged")
        .assert_exit(0, "no rate requests/5m");
    set("--rate 1/day,time_zone=Mars/Olympus").assert_exit(4, "time_zone");
    assert_eq!(quota(&cluster)["revision"], 2);
    set("--max none --rate 600/1m,style=sliding --remove-rate tokens=month")
        .assert_exit(0, "max: 20 -> none")
        .assert_exit(0, "burst=9 -> 600/1m\n")
        .assert_exit(0, "Asia/Tokyo (removed)");
    assert_eq!(quota(&cluster)["per_tenant"]["max"], 2);
    set("--replace --queue 7").assert_exit(0, "tenant max: 2 -> none");
    assert_eq!(quota(&cluster)["rates"], json!([]));
    ok(&cluster, "quota delete q");
    cluster.run_line("quota show q").assert_exit(3, "not found");
    let audit = ok(&cluster, "audit").assert_exit(0, "quota put");
    assert!(!audit.stdout.contains("settings put"), "{audit:?}");
    ok(&cluster, "audit --values").assert_exit(0, "quota deleted  quota q");
}

#[test]
fn takes_and_charges_show_up_by_rate_and_tenant() {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set q --rate 9/1h --rate tokens=1000/1h --tenant-rate tokens=800/1h",
    );
    for _ in 0..2 {
        ok(
            &cluster,
            "quota take q --cost tokens=700 --tenant acme --id t",
        )
        .assert_exit(0, "8 of 9 requests left; 300 of 1000 tokens left");
    }
    cluster
        .run_line("quota take q --cost tokens=200 --tenant acme")
        .assert_exit(4, "rate_limited");
    ok(
        &cluster,
        "quota charge q --cost tokens=500 --cost requests=0",
    );
    ok(&cluster, "quota show q")
        .assert_exit(0, "1200/1000 tokens")
        .assert_exit(0, "tokens=800/1h (700 used)");
    assert_eq!(quota(&cluster)["tenants"]["items"][0]["tenant"], "acme");
    ok(&cluster, "quota list").assert_exit(0, "9/1h (1 used); tokens=1000/1h (1200 used)");
    ok(&cluster, "quota list").assert_exit(0, "tokens=800/1h");
    ok(&cluster, "pool windows").assert_exit(0, "1200/1000 tokens");
    ok(&cluster, "pool reset quota:q/tokens/3600s").assert_exit(0, "discarded 1200 tokens");
    ok(&cluster, "pool reset cap:q").assert_exit(0, "discarded 1 of requests/1h");
    ok(&cluster, "backoff set quota:q/tokens/3600s --for 32d");
    assert!(quota(&cluster)["usage"]["rates"][1]["backoff_until"].is_string());
}

#[test]
fn waiting_take_is_granted_by_an_edit_or_withdrawn_by_a_signal() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set q --rate 1/1h");
    ok(&cluster, "quota take q");
    let start_waiting = || {
        let mut command = cluster.client();
        command.args(words("quota take q --wait 1m"));
        let take = Process::start(&mut command, cluster.path("take.log"));
        wait_for("the take to wait", || {
            (quota(&cluster)["usage"]["queued"] == 1).then_some(())
        });
        take
    };
    let mut take = start_waiting();
    ok(&cluster, "job list --state queued").assert_exit(0, "queued  take");
    take.signal(Signal::INT);
    take.assert_exit(4);
    let log = std::fs::read_to_string(cluster.path("take.log")).unwrap();
    assert!(log.contains("the take was withdrawn"), "{log}");
    assert_eq!(quota(&cluster)["usage"]["queued"], 0);
    let mut take = start_waiting();
    ok(&cluster, "quota set q --rate 5/1h");
    take.assert_exit(0);
    assert_eq!(quota(&cluster)["usage"]["rates"][0]["used"], 2);
}

#[test]
fn overrides_are_shown_and_set_warns_about_them() {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set q --max 2 --rate 9/1h --rate tokens=50/1h",
    );
    ok(&cluster, "override set cap:q --amount 0");
    ok(&cluster, "override set quota:q/tokens/3600s --count 2");
    for line in ["quota show q", "quota list"] {
        ok(&cluster, line)
            .assert_exit(0, " 0/0")
            .assert_exit(0, "max: 2 -> 0 until it is cleared")
            .assert_exit(0, "tokens/1h: 50 -> 2");
    }
    assert_eq!(quota(&cluster)["overrides"][0]["id"], "cap:q");
    ok(&cluster, "quota set q --rate tokens=100/1h")
        .assert_exit(0, "precedence: the rate tokens/1h of quota \"q\" is 2");
    let other = ok(&cluster, "quota set other --max 1");
    assert!(!other.stderr.contains("warning"), "{other:?}");
}

#[test]
fn set_names_the_jobs_that_exceed_a_lowered_rate() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set q --rate tokens=1000/1h");
    ok(&cluster, "quota take q --cost tokens=1000");
    for flags in [
        "--id a --cost tokens=700",
        "--id b --cost tokens=600 --tenant acme",
        "--id c --cost tokens=100 --tenant small",
    ] {
        ok(
            &cluster,
            &format!("job submit --quota q --executor caller {flags}"),
        );
    }
    let set = ok(&cluster, "quota set q --rate tokens=500/1h")
        .assert_exit(0, "job a needs 700 tokens, more than its rate")
        .assert_exit(0, "job b needs 600 tokens");
    assert!(!set.stderr.contains("job c"), "{set:?}");
}

#[test]
fn job_views_use_the_quotas_units() {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set q --rate tokens=1000/1h --rate 50/month --tenant-max 1 --reserve-percent 10",
    );
    let submit = |flags: &str| {
        cluster.run_line(&format!(
            "job submit --quota q --executor caller --tenant acme {flags}"
        ))
    };
    submit("--id a --cost tokens=700").assert_exit(0, "");
    submit("--id b --cost tokens=400 --priority -1 --queue-timeout 1h").assert_exit(0, "queued");
    submit("--queue-timeout 0").assert_exit(4, "");
    ok(&cluster, "job show b")
        .assert_exit(0, "400 tokens")
        .assert_exit(0, "queue timeout  3600 s");
    ok(&cluster, "job why b")
        .assert_exit(0, "quota q")
        .assert_exit(0, "slot of tenant acme")
        .assert_exit(0, "700 of 1000 tokens in 3600 s (sliding)")
        .assert_exit(0, "needs 400; must leave 100")
        .assert_exit(0, "of 50 requests")
        .assert_exit(0, "queue timeout");
    ok(&cluster, "pool list").assert_exit(0, "700/1000 tokens");
    ok(&cluster, "pool show cap:q").assert_exit(0, "1000 tokens per 3600 s");
    ok(&cluster, "pool tenants cap:q").assert_exit(0, "a slot of its tenant");
    cluster.run_line("quota delete q").assert_exit(4, "in use");
    cluster
        .run_line("job submit --quota other")
        .assert_exit(3, "not found");
}

#[test]
fn quotas_survive_export_and_apply_in_every_syntax() {
    let mut cluster = Cluster::start();
    let created = "quota plain created\nquota a/b c created\nevent sync created\n";
    apply(&cluster, FILE).assert_exit(0, created);
    let expected = cluster.json(&["export"]);
    let export = ok(&cluster, "export --format toml").stdout;
    let target = Cluster::start();
    apply(&target, &export).assert_exit(0, "quota plain created");
    assert_eq!(target.json(&["export"]), expected);
    for line in ["export", "export --format yaml", "quota list -o json"] {
        let output = apply(&target, &ok(&cluster, line).stdout);
        let output = output.assert_exit(0, "quota a/b c unchanged");
        assert!(
            output.stdout.lines().all(|it| it.ends_with(" unchanged")),
            "{output:?}"
        );
    }
    let shown = cluster.json(&["quota", "show", "a/b c"]).to_string();
    apply(&target, &shown).assert_exit(0, "quota a/b c unchanged");
    apply(&target, &FILE.replace("900", "901")).assert_exit(0, "quota a/b c updated: rates\n");
    ok(&target, "event list").assert_exit(0, "quota a/b c");
    ok(&target, "event show flow").assert_exit(0, "quota plain");
    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(0);
    let data = cluster.path("node-1").display().to_string();
    assert_eq!(cluster.json(&["inspect", &data])["state"]["quotas"], 2);
}

#[test]
fn quotas_in_files_are_checked_before_any_change() {
    let cluster = Cluster::start();
    for (text, code, message) in [
        ("quotas: [{max: 1}]", 2, "must have a name"),
        ("quotas: [{name: q}, {name: q}]", 2, "already defined"),
        (
            "quotas: [{name: q, rates: [{count: 1}]}]",
            4,
            "rates[0].per_seconds",
        ),
        (
            "quotas: [{name: a}, {name: q, rates: [{count: 1, period: day, time_zone: Europe/Berln}]}]",
            4,
            "invalid rates[0].time_zone",
        ),
        (
            "quotas: [{name: a}, {name: q, per_tenant: {rates: [{count: 1, period: day, time_zone: X}]}}]",
            4,
            "invalid per_tenant.rates[0].time_zone",
        ),
        (
            "quotas: [{name: q}]\nevents: [{id: e, quota: x}]",
            4,
            "line 2: quota \"x\" is neither",
        ),
    ] {
        apply(&cluster, text).assert_exit(code, message);
    }
    assert_eq!(cluster.json(&["export"]).get("quotas"), None);
    apply(&cluster, "quotas: [{name: crm, max: null}]").assert_exit(0, "max is null");
    apply(
        &cluster,
        "id: e\nlimits: [{type: job, amount: 1, cap_key: CRM}]",
    )
    .assert_exit(0, "looks like \"crm\" of quota crm");
}

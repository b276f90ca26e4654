//! Parents, plans and billing days, from the command line.

use crate::harness::Cluster;
use crate::quota_controls::ok;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(
        &cluster,
        "quota set org --max 1 --rate 500usd/month,starts_on=15",
        "starts_on=15",
    );
    ok(
        &cluster,
        "quota set big --parent org --tenant-rate 1/1h --follow-vendor",
        "parent: org (added)",
    );
    ok(
        &cluster,
        "quota set big --plan gold --tenant-rate 3/1h --weight 3",
        "gold: weight 3; 3/1h",
    );
    cluster
}

#[test]
fn parent_limits_and_explains_the_work_of_its_child() {
    let cluster = cluster();
    ok(&cluster, "quota take big --cost 400usd", "");
    cluster
        .run_line("quota take big --cost 400usd")
        .assert_exit(4, "quota \"org\" has $100 left");
    ok(&cluster, "quota show org", "-15T00:00:00.000Z");
    assert_eq!(
        cluster.json(&["usage", "org", "--since", "month"])["total"]["units"]["microusd"],
        400_000_000
    );
    ok(
        &cluster,
        "job submit --quota big --executor caller --dry-run",
        "would start",
    );
    ok(
        &cluster,
        "job submit --quota org --executor caller",
        "starting",
    );
    ok(
        &cluster,
        "job submit --quota big --executor caller --id j",
        "queued",
    );
    assert!(cluster.json(&["quota", "show", "org"])["usage"]["flow"]["drain"].is_string());
    ok(&cluster, "job why j", "slot of quota \"org\"");
    ok(
        &cluster,
        "quota show big",
        "all slots of quota \"org\" are taken",
    );
}

#[test]
fn assignment_applies_at_once_and_is_audited() {
    let cluster = cluster();
    let take = || cluster.run_line("quota take big --tenant a/b");
    take().assert_exit(0, "");
    take().assert_exit(4, "used its 1 request");
    ok(
        &cluster,
        "quota assign big a/b --plan gold",
        "has plan gold",
    );
    take().assert_exit(0, "");
    ok(&cluster, "quota show big", "3/1h (2 used)  gold");
    ok(&cluster, "audit", "plan from null to \"gold\"");
    cluster
        .run_line("quota set big --remove-plan gold")
        .assert_exit(4, "unassign");
    ok(&cluster, "quota assign big a/b --no-plan", "has no plan");
    take().assert_exit(4, "used its 1 request");
}

#[test]
fn export_applies_to_an_empty_cluster_with_parents_first() {
    let (exported, empty) = (
        cluster().run_line("export").assert_exit(0, "").stdout,
        Cluster::start(),
    );
    let cycle = empty.file("cycle.json", r#"{"quotas": [{"name": "x"}, {"name": "a", "parents": ["b"]}, {"name": "b", "parents": ["a"]}]}"#);
    assert!(
        empty
            .run(&["apply", "-f", &cycle])
            .stderr
            .contains("its own ancestor")
    );
    empty
        .run(&["apply", "-f", &empty.file("all.yaml", &exported)])
        .assert_exit(0, "");
    assert_eq!(empty.run_line("export").stdout, exported);
}

#[test]
fn further_period_starts_with_what_was_used_in_it() {
    let cluster = cluster();
    ok(&cluster, "quota take big --cost 400usd", "");
    ok(&cluster, "quota set org --rate 450usd/week", "");
    ok(&cluster, "quota show org", "$400 of $450");
}

#[test]
fn assignments_survive_export_and_apply() {
    let source = cluster();
    for tenant in ["a/b", "007", "null", "params", "x.y"] {
        source.json(&["quota", "assign", "big", tenant, "--plan", "gold"]);
    }
    for format in ["json", "toml", "yaml"] {
        let copy = Cluster::start();
        let text = source
            .run(&["export", "--assignments", "--format", format])
            .stdout;
        let file = copy.file(&format!("all.{format}"), &text);
        for result in ["created", "unchanged"] {
            copy.run(&["apply", "-f", &file])
                .assert_exit(0, &format!("assignment big 007 {result}"));
        }
        assert_eq!(
            copy.json(&["export", "--assignments"]),
            source.json(&["export", "--assignments"])
        );
    }
    let file = source.file(
        "end.yaml",
        "assignments: {big: {a/b: null, x.y: '', 42: gold, new: null}}",
    );
    source
        .run(&["apply", "-f", &file])
        .assert_exit(0, "assignment big new unchanged");
    let left = serde_json::json!({"007": "gold", "42": "gold", "null": "gold", "params": "gold"});
    assert_eq!(
        source.json(&["export", "--assignments"])["assignments"]["big"],
        left
    );
}

#[test]
fn one_apply_moves_the_tenants_and_removes_their_plan() {
    let cluster = cluster();
    ok(&cluster, "quota assign big acme globex --plan gold", "");
    ok(&cluster, "quota take big --tenant acme", "");
    let file = |plans: &str, assignments: &str| {
        let text = format!(
            "quotas: [{{name: big, plans: {{{plans}}}}}]\nassignments: {{big: {{{assignments}}}}}"
        );
        cluster.file("plans.yaml", &text)
    };
    let apply = |file: &str, flags: &[&str]| cluster.run(&[&["apply", "-f", file], flags].concat());
    let (pro, moved) = ("pro: {rates: [2/1h]}", "acme: pro, globex: null");
    let before = cluster.json(&["export"]);
    apply(&file(pro, "acme: pro"), &[]).assert_exit(4, "such as \"globex\"");
    let many = String::from_iter((1..16).map(|plan| format!("p{plan}: {{}}, "))) + pro;
    apply(&file(&many, moved), &[]).assert_exit(4, "would have 17 plans");
    let file = file(pro, moved);
    apply(&file, &["--dry-run"]).assert_exit(0, "would be updated");
    assert_eq!(cluster.json(&["export"]), before);

    let applied = apply(&file, &[]).assert_exit(0, "quota big updated");
    assert!(!applied.stderr.contains("old export"), "{applied:?}");
    apply(&file, &["--check"]).assert_exit(0, "quota big unchanged");
    ok(&cluster, "quota take big --tenant acme", "");
    cluster
        .run_line("quota take big --tenant acme")
        .assert_exit(4, "used all 2");
}

/// Tenant `acme` has spent $5 on the plan `gold`, and has a queued job of 50 tokens.
fn tenant_with_usage() -> Cluster {
    let cluster = Cluster::start();
    let file = plans_file(&cluster, GENEROUS, STRICT, "gold");
    cluster
        .run(&["apply", "-f", &file])
        .assert_exit(0, "created");
    for line in [
        "quota take q --tenant acme --cost 5usd --cost tokens=90",
        "job submit --quota q --tenant acme --executor caller --cost tokens=50",
    ] {
        ok(&cluster, line, "");
    }
    cluster
}

const GENEROUS: &str = "{rates: [9usd/month, tokens=100/1h]}";
const STRICT: &str = "{rates: [2usd/month, tokens=10/1h]}";

fn plans_file(cluster: &Cluster, gold: &str, other: &str, plan: &str) -> String {
    let quota =
        format!("{{name: q, per_tenant: {STRICT}, plans: {{gold: {gold}, other: {other}}}}}");
    cluster.file(
        "q.yaml",
        &format!("quotas: [{quota}]\nassignments: {{q: {{acme: {plan}}}}}"),
    )
}

#[test]
fn apply_warns_once_about_the_limits_that_a_tenant_ends_up_with() {
    let stricter = "{rates: [1usd/month, tokens=5/1h]}";
    for (gold, other, expected) in [
        (GENEROUS, STRICT, 1),
        (GENEROUS, stricter, 1),
        (STRICT, GENEROUS, 0),
    ] {
        let cluster = tenant_with_usage();
        let file = plans_file(&cluster, gold, other, "other");
        for flags in [&["--dry-run"][..], &[]] {
            let output = cluster
                .run(&[&["apply", "-f", &file], flags].concat())
                .assert_exit(0, "updated");
            for warning in ["has already used $5", "needs 50 tokens"] {
                assert_eq!(
                    output.stderr.matches(warning).count(),
                    expected,
                    "{output:?}"
                );
            }
        }
    }
}

#[test]
fn null_assignment_warns_only_while_it_changes_something() {
    let cluster = tenant_with_usage();
    let file = plans_file(&cluster, GENEROUS, STRICT, "null");
    let apply = |flags: &[&str]| cluster.run(&[&["apply", "-f", &file], flags].concat());
    for flags in [&["--dry-run"][..], &[]] {
        apply(flags)
            .assert_exit(0, "removes the tenant's plan")
            .assert_exit(0, "needs 50 tokens");
    }
    assert_eq!(apply(&["--check"]).assert_exit(0, "unchanged").stderr, "");
}

#[test]
fn invalid_assignments_change_nothing() {
    let cluster = cluster();
    ok(&cluster, "quota assign big acme --plan gold", "");
    let before = cluster.json(&["export"]);
    for (text, code, error) in [
        (
            "assignments: {big: {a: gold, b: tin}}",
            4,
            "no plan \"tin\"",
        ),
        ("assignments: {none: {a: gold}}", 4, "quota \"none\""),
        ("assignments: {big: {'': gold}}", 4, "invalid tenant"),
        ("assignments: {big: {a: [gold]}}", 2, "plan"),
        ("assignments: {big: gold}", 2, "maps tenants to plans"),
        ("quotas: [{name: big}]", 4, "still has tenants"),
    ] {
        let file = cluster.file("bad.yaml", &format!("settings: {{lease_s: 77}}\n{text}"));
        cluster
            .run(&["apply", "-f", &file])
            .assert_exit(code, error);
        assert_eq!(cluster.json(&["export"]), before);
    }
}

#[test]
fn ancestors_show_the_jobs_and_failures_of_their_descendants() {
    let cluster = cluster();
    ok(&cluster, "quota set leaf --parent big", "");
    cluster
        .run_line("exec --quota leaf -- false")
        .assert_exit(1, "");
    let usage = |name| cluster.json(&["quota", "show", name])["usage"].take();
    assert_eq!(usage("org")["recent_failures"], 1);
    assert_eq!(usage("org")["status"], "failing");
    for quota in ["org", "leaf"] {
        ok(
            &cluster,
            &format!("job submit --quota {quota} --executor caller --tenant t"),
            "",
        );
    }
    assert_eq!(usage("big")["status"], "saturated");
    for (filter, jobs) in [
        ("org", 3),
        ("org --tenant t", 2),
        ("org --failed", 1),
        ("big", 2),
    ] {
        let line = format!("job list --quota {filter}");
        let page = cluster.json(&Vec::from_iter(line.split(' ')));
        assert_eq!(page["items"].as_array().unwrap().len(), jobs, "{filter}");
    }
}

#[test]
fn failures_do_not_hide_a_spent_budget() {
    let cluster = cluster();
    cluster
        .run_line("exec --quota org --cost 500usd -- false")
        .assert_exit(1, "");
    ok(&cluster, "quota show org", "is spent: $500 of $500");
    ok(&cluster, "quota show org", "1 permit failed");
}

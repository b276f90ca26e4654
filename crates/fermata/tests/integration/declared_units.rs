//! Units that a quota records without limiting them.

use serde_json::json;

use crate::harness::{Cluster, run, words};
use crate::quota_controls::ok;
use crate::usage::{assert_has_row, output};

#[test]
fn edits_keep_the_units_that_they_do_not_mention() {
    let cluster = Cluster::start();
    let units = || cluster.json(&words("quota show q"))["units"].take();
    ok(
        &cluster,
        "quota set q --unit tokens --unit images --unit tokens",
        "unit: images (added)",
    );
    ok(&cluster, "quota set q --unit tokens", "unchanged");
    ok(
        &cluster,
        "quota set q --max 3 --unit gb",
        "unit: gb (added)",
    );
    assert_eq!(units(), json!(["gb", "images", "tokens"]));
    ok(
        &cluster,
        "quota set q --remove-unit gb",
        "unit: gb (removed)",
    );
    ok(
        &cluster,
        "quota set q --remove-unit gb",
        "has no declared unit gb",
    );
    assert_eq!(units(), json!(["images", "tokens"]));
    ok(&cluster, "quota set q --replace --unit gb", "");
    assert_eq!(units(), json!(["gb"]));
}

#[test]
fn units_without_a_rate_are_accepted_and_shown() {
    let cluster = Cluster::start();
    ok(&cluster, "quota set q --unit images --rate tokens=9/1h", "");
    ok(&cluster, "quota set q --remove-rate tokens/1h", "");
    let costs = "--cost images=3 --cost tokens=50";
    ok(&cluster, &format!("quota take q {costs}"), "");
    ok(&cluster, &format!("exec --quota q {costs} -- true"), "");
    cluster
        .run_line("quota take q --cost imagez=1")
        .assert_exit(4, "imagez");
    let (shown, usage) = (
        output(&cluster, "quota show q"),
        output(&cluster, "usage q"),
    );
    for (unit, total) in [("images", 6), ("tokens", 100)] {
        assert_has_row(&shown, &format!("unit {unit} (recorded, not limited)"));
        assert_has_row(&usage, &format!("{unit} {total}"));
    }
}

#[test]
fn units_survive_export_and_apply() {
    let cluster = Cluster::start();
    let apply = |text: &str| cluster.run(&["apply", "-f", &cluster.file("q.yaml", text)]);
    let file = "quotas: [{name: q, units: [tokens, images]}]";
    apply(file).assert_exit(0, "quota q created");
    apply(file).assert_exit(0, "quota q unchanged");
    let exported = output(&cluster, "export --format yaml");
    apply("quotas: [{name: q}]").assert_exit(0, "quota q updated: units");
    apply("quotas: [{name: q, units: [Tokens]}]").assert_exit(4, "units");
    apply(&exported).assert_exit(0, "quota q updated: units");
    assert_eq!(
        cluster.json(&["export"])["quotas"][0]["units"],
        json!(["images", "tokens"])
    );
}

#[test]
fn invalid_unit_flags_name_what_is_allowed() {
    for (flags, message) in [
        ("--unit Tokens", "lowercase letters"),
        ("--unit gb --remove-unit gb", "--remove-unit names it too"),
        ("--remove-unit gb --replace", "cannot be used with"),
    ] {
        run(&words(&format!("quota set q {flags}"))).assert_exit(2, message);
    }
}

//! `fermata pause` and `resume`, and how other commands show a pause.

use serde_json::json;

use crate::harness::{Cluster, ok, words};

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    ok(&cluster, "quota set vendor --max 5", "");
    for event in ["stock", "invoices"] {
        ok(&cluster, &format!("event set {event} --quota vendor"), "");
    }
    cluster
}

#[test]
fn only_resume_lifts_a_pause() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "true");
    ok(&cluster, "pause vendor --note incident-7", "(incident-7)")
        .assert_exit(0, "quota vendor is paused until it is resumed");
    ok(&cluster, "pause vendor --for 1s", "does not shorten it");
    ok(&cluster, "job submit stock --id j", "queued");
    for line in ["quota list", "pool list", "event list"] {
        ok(&cluster, line, " paused ");
    }
    for line in [
        "quota show vendor",
        "pool show vendor",
        "event show stock",
        "job why j",
    ] {
        ok(&cluster, line, "incident-7");
    }
    for line in [
        "override set vendor --max 9 --for 1h",
        "override set cap:vendor --max 8",
        "override clear vendor",
        "backoff clear vendor",
    ] {
        ok(&cluster, line, "still held: ").assert_exit(0, "incident-7");
    }
    assert_eq!(cluster.json(&words("job show j"))["state"], "queued");

    ok(&cluster, "backoff set vendor --for 1h", "");
    ok(&cluster, "override set vendor --max 0", "");
    assert_eq!(
        ok(&cluster, "resume vendor", "").stdout,
        "vendor resumed: ended its pause, backoff and override of 0\n"
    );
    cluster.wait_for_state("j", "complete");
    ok(&cluster, "resume vendor", "had no pause");
    ok(&cluster, "audit", " paused ").assert_exit(0, " resumed ");
}

#[test]
fn pause_of_an_event_or_tenant_holds_no_other_jobs() {
    let cluster = cluster();
    let _worker = cluster.worker("w", &[], "true");
    ok(&cluster, "pause stock", "event stock is paused");
    let of_tenant = "tenant acme of quota vendor is paused until 2";
    ok(&cluster, "pause vendor --tenant acme --for 1h", of_tenant);
    ok(&cluster, "job submit stock --id s", "queued");
    ok(
        &cluster,
        "job submit invoices --id a --tenant acme",
        "queued",
    );
    ok(&cluster, "job submit invoices --wait end", "code 0");
    ok(&cluster, "job why s", "not before `fermata resume`");
    ok(&cluster, "quota show vendor", "paused until 2");
    for list in ["quota list", "pool list"] {
        ok(&cluster, list, of_tenant);
    }
    assert_eq!(cluster.json(&words("event show stock"))["queued"], 1);
    cluster
        .run_line("exec --event stock --wait 1s -- true")
        .assert_exit(75, "event \"stock\" is paused");
    let shorter = cluster.json(&words("pause vendor --tenant acme --for 1m"));
    assert!(shorter["warnings"].to_string().contains("lasts longer"));

    ok(&cluster, "pause vendor --note all", "");
    let resumed = cluster.json(&words("resume vendor --tenant acme"));
    assert_eq!(resumed["ended"], json!(["pause"]));
    assert_eq!(resumed["still"][0]["code"], "pause", "{resumed}");
    ok(&cluster, "resume stock", "still held: ");
    ok(&cluster, "resume vendor", "ended its pause");
    for job in ["s", "a"] {
        cluster.wait_for_state(job, "complete");
    }
}

#[test]
fn mistyped_target_pauses_nothing() {
    let cluster = cluster();
    cluster.run_line("pause vednor").assert_exit(3, "vednor");
    cluster
        .run_line("pause event:stock --tenant acme")
        .assert_exit(2, "--tenant");
    let unused = cluster.json(&words("pause cap:vednor"));
    assert!(unused["warnings"].to_string().contains("spelling"));
    assert!(!ok(&cluster, "event list", "").stdout.contains("paused"));
}

#[test]
fn override_that_misses_a_workflows_steps_warns_and_is_no_pause() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "events:
  - {id: fetch}
  - {id: alone}
  - {id: nightly, type: workflow, nodes: [{id: first, event: fetch}]}
",
    );
    let outcome = ok(&cluster, "override set fetch --max 0", "");
    assert_eq!(
        outcome
            .stderr
            .matches("`fermata pause event:fetch`")
            .count(),
        1,
        "{outcome:?}"
    );
    assert!(
        !ok(&cluster, "event list", "runs only as a step")
            .stdout
            .contains("paused")
    );
    ok(
        &cluster,
        "event show fetch",
        "still runs as a step of workflow \"nightly\"",
    );

    assert!(
        !ok(&cluster, "override set alone --max 0", "")
            .stderr
            .contains("step")
    );
    ok(&cluster, "pause event:fetch", "");
    assert_eq!(
        ok(&cluster, "event list", "")
            .stdout
            .matches(" paused ")
            .count(),
        2
    );
}

#[test]
fn override_names_the_one_that_it_replaces() {
    let cluster = cluster();
    ok(&cluster, "override set vendor --max 0 --note outage", "");
    let outcome = ok(&cluster, "override set vendor --max 9 --for 8h", "");
    assert!(outcome.stderr.contains("outage"), "{outcome:?}");
}

#[test]
fn event_shows_an_override_that_stops_its_jobs() {
    let cluster = cluster();
    ok(&cluster, "event set alone", "");
    for (event, target, pool) in [
        ("stock", "vendor", "quota \"vendor\""),
        ("alone", "event:alone", "event:alone"),
    ] {
        ok(
            &cluster,
            &format!("override set {target} --max 0 --note incident-7"),
            "",
        );
        ok(&cluster, "event list", " paused ");
        let status =
            format!("an override of {pool} allows no starts until it is cleared (incident-7)");
        ok(&cluster, &format!("event show {event}"), &status);
        ok(&cluster, &format!("override set {target} --max 1"), "");
        assert!(!ok(&cluster, "event list", "").stdout.contains("paused"));
    }
}

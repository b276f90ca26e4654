//! `fermata usage` by billing month: calendars, denials, complete CSV and incomplete reports.

use fermata_client::Client;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::compatibility::{proxy, run_at};
use crate::harness::{Cluster, wait_for, words};
use crate::usage::{assert_has_row, output};

fn cluster_after(lines: &[&str]) -> Cluster {
    let cluster = Cluster::start();
    for line in lines {
        output(&cluster, line);
    }
    cluster
}

fn cluster() -> Cluster {
    cluster_after(&[
        "quota set org --rate tokens=1000/month",
        "quota charge org --cost tokens=700 --tenant acme",
    ])
}

/// The name of the current billing month of a zone.
fn current_month(zone: &str, billing_day: i8) -> String {
    let today = jiff::Timestamp::now().in_tz(zone).expect("a zone").date();
    let first = today - jiff::Span::new().days(billing_day - 1);
    first.strftime("%Y-%m").to_string()
}

/// The instant that a past midnight stands for. A range before the first record is echoed unchanged.
fn resolve(url: &str, quota: &str, time: &str) -> String {
    let line = format!("--output json usage {quota} --since 2020-01-01 --until {time}");
    let report = run_at(url, &words(&line)).assert_exit(0, "").json();
    report["until"].as_str().expect("a time").to_owned()
}

/// Edits a usage report in JSON, and leaves other responses alone.
fn edit_report(body: &str, edit: impl FnOnce(&mut Value)) -> String {
    match serde_json::from_str::<Value>(body) {
        Ok(mut report) if report.get("points").is_some() => {
            edit(&mut report);
            report.to_string()
        }
        _ => body.to_owned(),
    }
}

#[test]
fn child_follows_the_calendar_of_its_parent() {
    let cluster = cluster_after(&[
        "quota set org --rate tokens=1000/month,time_zone=Asia/Kolkata,starts_on=15",
        "quota set team --parent org",
        "quota charge team --cost tokens=30",
    ]);
    let shown = output(&cluster, "quota show team");
    assert_has_row(&shown, "billing day 15 (Asia/Kolkata)");
    let month = current_month("Asia/Kolkata", 15);
    let report = cluster.json(&["usage", "team", "--month", &month]);
    assert_eq!(report["since"], format!("{month}-14T18:30:00.000Z"));
    assert_eq!(report["total"]["units"]["tokens"], 30);
    let url = &cluster.node.url;
    assert_eq!(report["since"], resolve(url, "team", "month"));
    assert_eq!(
        resolve(url, "team", "2020-01-03"),
        "2020-01-02T18:30:00.000Z"
    );
    for day in ["today", "yesterday"] {
        assert!(
            resolve(url, "team", day).ends_with("T18:30:00.000Z"),
            "{day}"
        );
    }
}

#[test]
fn tenant_with_a_billing_day_shows_its_own_month() {
    let cluster = cluster_after(&[
        "quota set org --rate tokens=1000/month --tenant-rate tokens=900/month",
        "quota assign org acme --starts-on 17",
        "quota charge org --cost tokens=700 --tenant acme",
    ]);
    let month = current_month("UTC", 17);
    let line = format!("usage org --month {month} --by tenant");
    let text = output(&cluster, &line);
    assert_has_row(&text, "acme - 1");
    assert_has_row(
        &text,
        "Tenants with FROM and TO have their own billing day,",
    );
    let start = format!("{month}-17T00:00:00.000Z");
    assert!(text.contains(&start), "{text}");
    assert!(output(&cluster, &format!("{line} --csv")).contains(&start));
}

#[test]
fn denials_are_shown_by_quota_and_tenant() {
    let cluster = cluster();
    for _ in 0..3 {
        cluster
            .run_line("quota take org --cost tokens=400 --tenant acme")
            .assert_exit(4, "");
    }
    let line = format!("usage org --month {} --by tenant", current_month("UTC", 1));
    // Denials reach the log in batches.
    wait_for("the denials", || {
        (cluster.json(&words(&line))["total"]["denials"] == 3).then_some(())
    });
    let text = output(&cluster, &line);
    assert_has_row(&text, "denials 3");
    let row = text.lines().find(|row| row.starts_with("acme"));
    assert!(row.is_some_and(|row| row.ends_with(" 3")), "{text}");
    cluster
        .run_line("quota show org")
        .assert_exit(0, "3 requests were denied");
}

#[test]
fn csv_lists_every_tenant() {
    let cluster = cluster();
    let client = Client::connect([&cluster.node.url]).unwrap();
    let charges = (0..200).map(|number| {
        client
            .charge_quota("org")
            .tenant(format!("t{number}"))
            .send()
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(try_join_all(charges)).unwrap();
    let line = format!(
        "usage org --month {} --by tenant --csv",
        current_month("UTC", 1)
    );
    let outcome = cluster.run_line(&line).assert_exit(0, "");
    assert_eq!(outcome.stdout.matches("\",tenant,").count(), 201);
    assert!(!outcome.stdout.contains('\r'));
    assert_eq!(outcome.stderr, "");
}

#[test]
fn month_without_points_shows_its_total_and_tenants() {
    let cluster = cluster();
    let url = proxy(&cluster, |body| {
        edit_report(body, |it| it["points"] = json!([]))
    });
    let line = format!("usage org --month {}", current_month("UTC", 1));
    let text = run_at(&url, &words(&line))
        .assert_exit(0, "rows are no longer kept")
        .stdout;
    assert_has_row(&text, "tokens 700");
    let text = run_at(&url, &words(&format!("{line} --by tenant"))).stdout;
    assert_has_row(&text, "acme 100% 1");
}

#[test]
fn incomplete_report_says_why() {
    let cluster = cluster();
    let url = proxy(&cluster, |body| {
        if body.starts_with("tenant,") {
            return body.replace(",\r\n", ",ledger_full\r\n");
        }
        edit_report(body, |it| it["incomplete"] = json!(["ledger_full"]))
    });
    let reason = "the ledger was at one of its limits,";
    let month = format!("--month {}", current_month("UTC", 1));
    let usage =
        |flags: &str| run_at(&url, &words(&format!("usage org {flags}"))).assert_exit(0, "");
    for range in [&month, "--since 9d --until 8d"] {
        assert_has_row(&usage(range).stdout, &format!("incomplete {reason}"));
    }
    for flags in ["--csv", "--by tenant --csv"] {
        let outcome = usage(&format!("{month} {flags}"));
        assert!(outcome.stdout.ends_with(",ledger_full\n"), "{outcome:?}");
        let warning = format!("warning: the report is incomplete: {reason}");
        assert!(outcome.stderr.starts_with(&warning), "{outcome:?}");
    }
}

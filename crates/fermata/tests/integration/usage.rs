//! `fermata usage`.

use crate::harness::{Cluster, run, words};

pub(crate) fn output(cluster: &Cluster, line: &str) -> String {
    cluster.run_line(line).assert_exit(0, "").stdout
}

#[track_caller]
pub(crate) fn assert_has_row(text: &str, start: &str) {
    let mut rows = text
        .lines()
        .map(|line| Vec::from_iter(line.split_whitespace()));
    assert!(
        rows.any(|row| row.starts_with(&words(start))),
        "{start} is not in:\n{text}"
    );
}

#[test]
fn quota_history_as_text_json_and_csv() {
    let cluster = Cluster::start();
    for line in [
        "quota set llm --rate tokens=1000/month",
        "quota charge llm --cost tokens=700 --tenant =cmd()",
        "quota charge llm --cost tokens=200 --tenant (other)",
        "quota charge llm --cost tokens=50",
    ] {
        output(&cluster, line);
    }
    let text = output(&cluster, "usage llm --since 30d --by tenant");
    for row in [
        "tokens 950",
        "tokens/month 950/1000 95%",
        "tokens 950/1000 tokens",
        "Peaks include estimates",
        "TENANT SHARE STARTS",
        "=cmd() 73% 1 1 700",
        "\"(other)\" 21% 1 1 200",
        "(other) 5% 1 1 50",
    ] {
        assert_has_row(&text, row);
    }
    let days = output(&cluster, "usage cap:llm --since 30d");
    assert!(
        days.contains("T00:00:00.000Z") && days.ends_with("95%\n"),
        "{days}"
    );
    assert!(output(&cluster, "quota show llm").contains("RUNS OUT AT"));

    let history = cluster.json(&words("usage llm --since yesterday"));
    assert_eq!(history["total"]["units"]["tokens"], 950);
    let csv = output(&cluster, "usage llm --by tenant --csv");
    assert!(csv.contains("\n\"'=cmd()\",tenant,1,1,700,"), "{csv}");
    let csv = output(&cluster, "usage llm --since 1h --csv");
    assert!(
        csv.starts_with("at,starts,") && csv.ends_with(",950,1000,0,\n"),
        "{csv}"
    );
    let past = output(&cluster, "usage llm --since 9d --until 8d");
    assert_has_row(&past, "recorded nothing in this range;");
}

#[test]
fn bare_name_may_be_an_event() {
    let cluster = Cluster::start();
    let file = cluster.file("events.json", r#"{"events": [{"id": "sync"}]}"#);
    cluster.run(&["apply", "-f", &file]).assert_exit(0, "");
    assert_eq!(cluster.json(&["usage", "sync"])["pool"], "event:sync");
    let unknown = cluster.run_line("usage typo");
    assert!(
        unknown.stderr.contains("quota \"typo\" not found"),
        "{unknown:?}"
    );
}

#[test]
fn invalid_flags_name_what_is_allowed() {
    for (flags, message) in [
        ("--since 30", "such as 12h or 30d"),
        ("--step week", "minute, hour, day"),
        ("--by event", "tenant"),
        ("--month 2026-13", "such as 2026-11"),
        ("--month november", "such as 2026-11"),
        ("--month 2026-11 --since 1h", "cannot be used with"),
        ("--month 2026-11 --until today", "cannot be used with"),
    ] {
        run(&words(&format!("usage llm {flags}"))).assert_exit(2, message);
    }
}

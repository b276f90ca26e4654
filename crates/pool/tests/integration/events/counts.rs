//! Each job is held to its own count at a key, and delays no earlier job there (S197).

use super::*;
use crate::quotas::harness::{BEGIN, Formats, bucket, costs};
use fermata_pool::command::{Executor, Override};
use fermata_pool::job::Note;
use fermata_pool::limits::Style;

const WEEK_S: u64 = 604_800;
const STYLES: [Style; 2] = [Style::Fixed, Style::Sliding];

/// A job in a pool of its own. A cost makes its head managed.
fn job(id: &str, key: Limit, is_managed: bool) -> Command {
    let request = JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        limits: vec![key],
        ..JobRequest::default()
    };
    let cost = is_managed.then(|| Attribute::Costs(costs("rate:k", 1)));
    Command::Submit(Box::new(request))
        .with(Vec::from_iter(cost.into_iter().chain([Attribute::Confirm])))
}

fn weekly(count: u64, style: Style) -> Limit {
    bucket("k", count, WEEK_S, style)
}

fn all_layouts() -> impl Iterator<Item = (Style, bool, bool)> {
    let kinds = [(false, false), (false, true), (true, false), (true, true)];
    STYLES
        .into_iter()
        .flat_map(move |style| kinds.map(|(small, large)| (style, small, large)))
}

fn submit_small(cluster: &mut Cluster, style: Style, is_managed: bool) {
    for n in 0..10 {
        cluster.apply(job(&format!("s{n}"), weekly(2, style), is_managed));
    }
}

fn warnings(cluster: &Cluster, id: &str) -> Vec<String> {
    let meta = cluster.state.job(id).expect("a known job").job.meta.iter();
    let warning = |note: &Note| match note {
        Note::Differs(it) => Some(format!(
            "{}: {} / {} / {}",
            it.what, it.ours, it.theirs, it.job
        )),
        _ => None,
    };
    meta.filter_map(|line| warning(&line.note)).collect()
}

#[test]
fn large_count_that_opens_the_window_admits_no_other_jobs() {
    for (style, small, large) in all_layouts() {
        let mut cluster = Cluster::new(LATEST);
        cluster.apply(job("large", weekly(1_000, style), large));
        submit_small(&mut cluster, style, small);
        assert_eq!(cluster.starts, ["large", "s0"], "{style:?}");
        assert!(warnings(&cluster, "s0").is_empty());
    }
}

#[test]
fn large_count_starts_in_a_window_that_is_full_for_others() {
    for (style, small, large) in all_layouts() {
        let mut cluster = Cluster::new(LATEST);
        cluster.apply_all(
            ["s0", "s1"]
                .map(|id| job(id, weekly(2, style), small))
                .into(),
        );
        cluster.apply(job("large", weekly(1_000, style), large));
        assert_eq!(cluster.starts, ["s0", "s1", "large"], "{style:?}");
    }
}

#[test]
fn large_count_delays_no_earlier_job() {
    for (style, small, large) in all_layouts() {
        let mut cluster = Cluster::new(LATEST);
        submit_small(&mut cluster, style, small);
        cluster.now = cluster.now.plus_s(60);
        for n in 0..5 {
            cluster.apply(job(&format!("l{n}"), weekly(4, style), large));
        }
        cluster.restart();
        // A fixed window ends at the same time whoever uses it.
        let passing: &[&str] = if style == Style::Fixed {
            &["l0", "l1"]
        } else {
            &[]
        };
        assert_eq!(cluster.starts[2..], *passing, "{style:?} {small} {large}");
        cluster.starts.clear();
        cluster.now = BEGIN.plus_s(WEEK_S);
        cluster.apply_all(Vec::new());
        let passing: &[&str] = if style == Style::Fixed {
            &["l2", "l3"]
        } else {
            &[]
        };
        assert_eq!(
            cluster.starts,
            [&["s2", "s3"], passing].concat(),
            "{style:?} {small} {large}"
        );
        cluster.state.check_invariants().unwrap();
    }
}

#[test]
fn override_replaces_every_count() {
    for (style, small, large) in all_layouts() {
        let mut cluster = Cluster::new(LATEST);
        let sizes = Override {
            count: Some(3),
            ..Override::default()
        };
        cluster.apply(Command::PutOverride {
            scope: "rate:k".into(),
            sizes,
        });
        submit_small(&mut cluster, style, small);
        cluster.apply(job("large", weekly(1_000, style), large));
        assert_eq!(cluster.starts, ["s0", "s1", "s2"], "{style:?}");
    }
}

#[test]
fn upgrade_tells_the_counts_of_waiting_jobs_apart() {
    for is_managed in [false, true] {
        let mut cluster = Cluster::new(Formats::of(6));
        submit_small(&mut cluster, Style::Fixed, is_managed);
        cluster.apply(job("large", weekly(1_000, Style::Fixed), is_managed));
        assert_eq!(cluster.starts, ["s0", "s1"]);
        cluster.upgrade(LATEST);
        assert_eq!(cluster.starts, ["s0", "s1", "large"]);
        cluster.state.check_invariants().unwrap();
    }
}

#[test]
fn other_mismatches_follow_the_window_and_warn() {
    for (ours, theirs, warning) in [
        (
            bucket("k", 1_000, 60, Style::Fixed),
            weekly(2, Style::Fixed),
            "rate:k: 1000 per 60 s, fixed, utc / 2 per 604800 s, fixed, utc / s0",
        ),
        (
            weekly(1_000, Style::Sliding),
            weekly(2, Style::Fixed),
            "rate:k: 1000 per 604800 s, sliding / 2 per 604800 s, fixed, utc / s0",
        ),
        (
            weekly(9, Style::TokenBucket),
            weekly(2, Style::TokenBucket),
            "rate:k: 9 per 604800 s, token bucket of 9 / 2 per 604800 s, token bucket of 2 / s0",
        ),
    ] {
        let mut cluster = Cluster::new(LATEST);
        cluster.apply_all(["s0", "s1"].map(|id| job(id, theirs.clone(), false)).into());
        cluster.apply(job("other", ours.clone(), false));
        assert_eq!(cluster.starts, ["s0", "s1"]);
        assert_eq!(warnings(&cluster, "other"), [warning]);
        // Once the other jobs have ended, the window still differs.
        cluster.finish_ok("s0");
        cluster.finish_ok("s1");
        cluster.apply(job("late", ours, false));
        assert_eq!(warnings(&cluster, "late"), [warning.trim_end_matches("s0")]);
    }
}

#[test]
fn key_has_at_most_16_counts() {
    let mut cluster = Cluster::new(LATEST);
    let mut submit = |id: &str, count| {
        cluster.apply(job(id, weekly(count, Style::Fixed), true));
        (
            cluster.starts.iter().any(|it| it == id),
            warnings(&cluster, id),
        )
    };
    for n in 0..16 {
        assert_eq!(submit(&format!("j{n}"), 16 + 10 * n), (true, Vec::new()));
    }
    let replaced = |ours, theirs, job| {
        vec![format!(
            "rate:k: {ours} per 604800 s, fixed, utc / {theirs} per 604800 s, fixed, utc / {job}"
        )]
    };
    assert_eq!(submit("full", 25), (false, replaced(25, 16, "j0")));
    assert_eq!(submit("small", 2), (false, replaced(2, 16, "j0")));
    assert_eq!(submit("large", 999), (true, replaced(999, 166, "j15")));
    assert_eq!(submit("known", 26), (true, Vec::new()));

    cluster.finish_ok("j5");
    cluster.apply(job("new", weekly(25, Style::Fixed), true));
    assert_eq!(cluster.starts.last().unwrap(), "new");
    assert!(warnings(&cluster, "new").is_empty());
}

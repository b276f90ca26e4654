//! A take that does not wait is safe to repeat, and displaces only its own kind (S119, S122).

use super::{permit, put, request, tokens};
use crate::quotas::harness::{Cluster, Formats, LATEST, job};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::memory::BUDGET_BYTES_MIN;
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::quota::Report;

fn cluster(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    for name in ["busy", "quiet"] {
        cluster.apply(put(name, &[tokens(1_000_000, 3_600, Style::Fixed)]));
    }
    cluster
}

fn keyed(id: &str, quota: &str, cost: u64) -> Command {
    let mut take = request(quota, 0, cost);
    take.id = Some(id.into());
    Command::UseQuota(take)
}

fn confirmed(id: &str, quota: &str, cost: u64) -> Command {
    let job_request = job(id).with([Limit::quota(quota)]).0;
    let costs = Attribute::Costs(request(quota, 0, cost).costs);
    Command::Submit(Box::new(job_request)).with(vec![
        costs,
        Attribute::Tenant("t0".into()),
        Attribute::Confirm,
    ])
}

fn is_repeat(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Job(job) if job.repeated)
}

#[test]
fn repeat_is_charged_once_across_an_upgrade_a_restart_and_a_takeover() {
    let mut cluster = cluster(Formats::of(3));
    cluster.apply(keyed("old", "busy", 3));
    cluster.upgrade(LATEST);
    cluster.apply(keyed("new", "busy", 4));
    assert_eq!(cluster.state.job_counts().finished, 1);
    cluster.restart();
    cluster.apply(Command::Takeover);
    for (id, cost) in [("old", 3), ("new", 4)] {
        assert!(is_repeat(&cluster.apply(keyed(id, "busy", cost))), "{id}");
        for other in [
            keyed(id, "busy", 9),
            keyed(id, "quiet", cost),
            job(id).submit(),
        ] {
            assert_eq!(cluster.apply(other), Outcome::Refused(Refusal::IdConflict));
        }
    }
    assert_eq!(cluster.used_by("busy", 0), 7);
}

#[test]
fn floods_evict_only_their_own_records() {
    let mut cluster = cluster(LATEST);
    cluster.change_settings(|settings| settings.finished_max = 50);
    let kept = vec![
        job("job").submit(),
        permit("permit", "quiet", 0, 1),
        keyed("take", "quiet", 1),
    ];
    cluster.apply_all(kept.clone());
    cluster.finish("job", Report::default());
    cluster.finish("permit", Report::default());
    for number in 0..60 {
        let id = format!("p{number}");
        cluster.apply_all(vec![
            keyed(&format!("k{number}"), "busy", 1),
            permit(&id, "busy", 0, 1),
        ]);
        cluster.finish(&id, Report::default());
    }
    cluster.now = cluster.now.plus_s(60);
    assert!(cluster.apply_all(kept).iter().all(is_repeat));
    assert_eq!(
        ["k10", "k11"].map(|id| cluster.state.takes_granted(id, &[])),
        [None, Some(1)]
    );
    assert_eq!(
        ["p11", "p12"].map(|id| cluster.state.job(id).is_some()),
        [false, true]
    );
}

#[test]
fn budget_evicts_from_the_group_with_the_most_bytes() {
    let mut cluster = cluster(LATEST);
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES_MIN,
    });
    for number in 0..180 {
        let id = format!("j{number}");
        let mut large = job(&id);
        large.0.params = Some(vec![b'1'; 16_000].into());
        cluster.apply(if number < 100 {
            permit(&id, "quiet", 0, 1)
        } else {
            large.submit()
        });
        cluster.finish(&id, Report::default());
    }
    cluster.now = cluster.now.plus_s(60);
    cluster.apply_all(Vec::new());
    assert_eq!(
        ["j0", "j100", "j179"].map(|id| cluster.state.job(id).is_some()),
        [true, false, true]
    );
}

#[test]
fn takes_and_charges_pass_while_jobs_fill_the_budget() {
    let mut cluster = cluster(LATEST);
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES_MIN,
    });
    let outcomes = cluster.apply_all(
        (0..1_000)
            .map(|number| job(&format!("j{number}")).submit())
            .collect(),
    );
    assert_eq!(outcomes[999], Outcome::Refused(Refusal::ClusterFull));
    for (id, timeout_s, is_charge) in [
        ("now", 0, false),
        ("patient", 5, false),
        ("charge", 0, true),
    ] {
        let mut take = request("quiet", 0, 1);
        (take.id, take.timeout_s, take.is_charge) = (Some(id.into()), timeout_s, is_charge);
        cluster.apply_all(vec![Command::UseQuota(take); 2]);
    }
    assert_eq!(cluster.used_by("quiet", 0), 3);
}

#[test]
fn permits_pass_while_another_backlog_fills_the_budget() {
    const BUDGET_BYTES: u64 = 2 << 20;
    const FULL: Outcome = Outcome::Refused(Refusal::ClusterFull);

    let mut cluster = cluster(Formats::of(3));
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES,
    });
    let backlog = (0..1_000).map(|number| confirmed(&format!("j{number}"), "busy", 1_000_000));
    assert_eq!(cluster.apply_all(backlog.collect())[999], FULL);
    assert_eq!(cluster.apply(confirmed("early", "quiet", 1)), FULL);

    cluster.upgrade(LATEST);
    assert_eq!(cluster.apply(confirmed("more", "busy", 1)), FULL);
    assert_eq!(cluster.apply(job("other").submit()), FULL);

    let permits = (0..200).map(|number| confirmed(&format!("p{number}"), "quiet", 1));
    let outcomes = cluster.apply_all(permits.collect());
    let granted = outcomes
        .iter()
        .position(|outcome| *outcome == FULL)
        .unwrap();
    assert_eq!(cluster.used_by("quiet", 0), granted as u64);
    let excess = cluster.state.memory().unfinished_bytes - BUDGET_BYTES;
    assert!(excess.abs_diff(BUDGET_BYTES / 16) < 4_096, "{excess}");
    cluster.finish("p0", Report::default());
    cluster.finish("p1", Report::default());
    cluster.apply(confirmed("waits", "quiet", 1_000_000));
    assert_eq!(cluster.state.job_status("waits"), Some(JobStatus::Queued));
}

#[test]
fn oldest_job_goes_first_among_equal_groups() {
    let mut cluster = cluster(LATEST);
    cluster.change_settings(|settings| settings.finished_max = 1);
    for (id, quota) in [("a", "busy"), ("b", "quiet"), ("c", "busy")] {
        cluster.apply(permit(id, quota, 0, 1));
        cluster.finish(id, Report::default());
        assert!(cluster.state.job(id).is_some(), "{id}");
    }
}

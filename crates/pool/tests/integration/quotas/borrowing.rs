//! A nested permit runs in its lender's slot, and pays its own rates (S115).

use super::harness::{Cluster, Formats, LATEST, job};
use crate::fairness::driver::Random;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::job::State;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::outcome::{Outcome, Refusal};

/// Quotas with 2 slots, 1 for each tenant, and 5 starts a minute.
fn cluster(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    for name in ["q", "other"] {
        let mut quota = Box::new(Quota::new(name));
        let length = Length::Seconds {
            per_seconds: 60,
            style: Style::Sliding,
            burst: None,
        };
        quota.rates = vec![QuotaRate::new("requests", 5, length)];
        (quota.max, quota.per_tenant.max) = (Some(2), Some(1));
        cluster.apply(Command::PutQuota {
            quota,
            if_revision: None,
            calendars: Vec::new(),
        });
    }
    cluster
}

fn permit_of(quota: &str, id: &str, tenant: Option<&str>, lender: Option<&str>) -> Command {
    let request = job(id).with([Limit::quota(quota)]).0;
    let mut attributes = vec![Attribute::Confirm];
    attributes.extend(tenant.map(|tenant| Attribute::Tenant(tenant.into())));
    attributes.extend(lender.map(|lender| Attribute::Borrows(lender.into())));
    Command::Submit(Box::new(request)).with(attributes)
}

fn permit(id: &str, tenant: Option<&str>, lender: Option<&str>) -> Command {
    permit_of("q", id, tenant, lender)
}

fn release(id: &str) -> Command {
    Command::Completed {
        job: id.into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    }
}

#[test]
fn borrower_passes_the_slot_queue_and_waits_for_the_rate() {
    for tenant in [None, Some("t")] {
        let mut cluster = cluster(LATEST);
        cluster.apply_all(vec![
            permit("a", tenant, None),
            permit("b", Some("u"), None),
            permit("waiting", tenant, None),
        ]);
        cluster.apply_all(vec![
            permit("a1", tenant, Some("a")),
            permit("a2", tenant, Some("a1")),
        ]);
        cluster.restart();
        cluster.apply_all(vec![
            release("a2"),
            permit("a3", tenant, Some("a1")),
            release("a3"),
        ]);
        cluster.apply(permit("sixth", tenant, Some("a1")));
        assert_eq!(cluster.starts, ["a", "b", "a1", "a2", "a3"]);

        cluster.restart();
        cluster.tick();
        cluster.apply_all(vec![release("sixth"), release("a1")]);
        assert_eq!(cluster.starts[5..], ["sixth"], "a borrower frees no slot");
        cluster.apply(release("a"));
        assert_eq!(cluster.starts[5..], ["sixth", "waiting"]);
    }
}

#[test]
fn format_4_lender_is_an_active_permit_of_the_same_quota() {
    let mut cluster = cluster(Formats::of(4));
    cluster.apply_all(vec![
        permit("ended", None, None),
        release("ended"),
        permit("a", Some("t"), None),
    ]);
    cluster.apply_all(vec![
        permit("queued", Some("t"), None),
        permit_of("other", "foreign", None, None),
    ]);
    let without_quota =
        Command::Submit(Box::new(job("x").0)).with(vec![Attribute::Borrows("a".into())]);
    let wrong = ["unknown", "ended", "queued", "foreign"].map(|id| permit("x", None, Some(id)));
    for command in wrong.into_iter().chain([without_quota]) {
        let outcome = cluster.apply(command);
        assert!(
            matches!(&outcome, Outcome::Refused(Refusal::Invalid(it)) if it.field == "borrows"),
            "{outcome:?}"
        );
    }
    assert!(cluster.state.job("x").is_none());
}

#[test]
fn forced_cancellation_ends_the_borrowers_too() {
    let mut cluster = cluster(LATEST);
    let lenders = [
        ("a", None),
        ("b", None),
        ("a1", Some("a")),
        ("b1", Some("b")),
        ("a2", Some("a1")),
        ("a3", Some("a2")),
    ];
    cluster.apply_all(Vec::from(
        lenders.map(|(id, lender)| permit(id, None, lender)),
    ));
    cluster.apply(Command::Cancel { job: "a".into() }.with(vec![Attribute::Force]));
    let is_final = |id: &str| cluster.state.job_status(id).is_some_and(|it| it.is_final());
    assert_eq!(
        lenders.map(|(id, _)| is_final(id)),
        [true, false, true, false, true, true]
    );
}

#[test]
fn format_3_refuses_a_borrower() {
    let mut cluster = cluster(Formats::of(3));
    cluster.apply(permit("a", None, None));
    assert!(matches!(
        cluster.apply(permit("a1", None, Some("a"))),
        Outcome::Refused(_)
    ));
}

/// Holders nest and release in a pseudo-random order. The pool checks its invariants after each command.
#[test]
fn nested_permits_never_deadlock_or_exceed_the_slots() {
    for seed in 1..=40_u64 {
        let mut random = Random(seed);
        let (mut cluster, mut twin) = (cluster(LATEST), cluster(LATEST));
        // Each holder has a tenant and a stack of permits.
        let mut holders =
            [None, None, Some("t"), Some("t"), Some("u")].map(|it| (it, Vec::<String>::new()));
        let is_active = |cluster: &Cluster, id: &str| {
            cluster
                .state
                .job(id)
                .is_some_and(|it| matches!(it.job.state, State::Active(_)))
        };
        for step in 0..400 {
            let (tenant, stack) = &mut holders[random.pick(&[0, 1, 2, 3, 4])];
            let may_nest = step < 100 && stack.len() < 4;
            let commands = match stack.last().cloned() {
                Some(top) if !is_active(&cluster, &top) => {
                    cluster.now = cluster.now.plus_s(15);
                    twin.now = cluster.now;
                    Vec::new()
                }
                top if may_nest && (top.is_none() || random.one_in(2)) => {
                    stack.push(format!("p{step}"));
                    vec![permit(&format!("p{step}"), *tenant, top.as_deref())]
                }
                _ => Vec::from_iter(stack.pop().map(|id| release(&id))),
            };
            twin.apply_all(commands.clone());
            cluster.apply_all(commands);
            if random.one_in(10) {
                cluster.restart();
            }
            assert_eq!(
                cluster.state.digest(),
                twin.state.digest(),
                "seed {seed}, step {step}"
            );
            let outermost = holders.iter().filter_map(|(_, stack)| stack.first());
            assert!(
                outermost.filter(|id| is_active(&cluster, id)).count() <= 2,
                "seed {seed}"
            );
        }
        assert!(
            holders.iter().all(|(_, stack)| stack.is_empty()),
            "seed {seed}: {holders:?}"
        );
    }
}

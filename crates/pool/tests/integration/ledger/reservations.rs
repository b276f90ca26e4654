//! Maximum costs, free work and usage that arrives later (S160–S162).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, QuotaRate, QuotaUse};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};

use super::{charge, cluster, monthly, noon, november, quota, tokens};
use crate::many_tenants::rows::Random;
use crate::quotas::harness::{Cluster, costs, job};

fn sliding(count: u64, per_seconds: u64) -> QuotaRate {
    let (style, burst) = (Style::Sliding, None);
    QuotaRate::new(
        "tokens",
        count,
        Length::Seconds {
            per_seconds,
            style,
            burst,
        },
    )
}

/// A parent with a budget of 1,000, and 600 for each tenant.
fn family() -> Cluster {
    let (mut cluster, mut parent) = (cluster(), quota("org", &[monthly(1_000)], &[]));
    parent.per_tenant.rates = vec![monthly(600)];
    cluster.store(&parent);
    cluster.store(&quota(
        "llm",
        &[sliding(200, 60), sliding(9_000, 86_400)],
        &["org"],
    ));
    cluster.store(&quota("other", &[], &["org"]));
    cluster
}

fn permit(id: &str, tenant: &str, estimate: u64, most: u64) -> Command {
    Command::Submit(Box::new(job(id).with([Limit::quota("llm")]).0)).with(vec![
        Attribute::Confirm,
        Attribute::Tenant(tenant.into()),
        Attribute::Costs(costs("tokens", estimate)),
        Attribute::CostsMax(costs("tokens", most).into()),
    ])
}

fn completion(id: &str, attributes: Vec<Attribute>) -> Command {
    Command::Completed {
        job: id.into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    }
    .with(attributes)
}

fn usage_id(id: &str) -> Vec<Attribute> {
    vec![Attribute::UsageId(id.into())]
}

fn read(id: &str, total: u64) -> Command {
    charge("other", None, total).with(usage_id(id))
}

impl Cluster {
    /// What the shared budget, tenant `a` and the report count.
    fn counts(&self) -> [u64; 3] {
        [
            self.spent("org", None),
            self.spent("org", Some("a")),
            tokens(&self.report("org", november())),
        ]
    }
}

#[test]
fn budgets_hold_the_maximum_until_the_attempt_ends() {
    for (end, spent) in [
        (
            completion("first", vec![Attribute::Costs(costs("tokens", 70))]),
            70,
        ),
        (completion("first", Vec::new()), 10),
    ] {
        let mut cluster = family();
        cluster.apply_all(vec![
            permit("first", "a", 10, 400),
            permit("second", "a", 10, 400),
        ]);
        assert_eq!(
            (cluster.counts(), cluster.spent("llm", None)),
            ([400, 400, 10], 10)
        );
        assert_eq!(cluster.state.job_status("second"), Some(JobStatus::Queued));
        cluster.apply(end);
        assert_eq!(cluster.counts(), [400 + spent, 400 + spent, 10 + spent]);
    }
}

#[test]
fn attempt_that_ends_without_a_report_costs_its_maximum() {
    let cancel = Command::Cancel { job: "a".into() };
    for end in [
        Command::LeaseExpired { job: "a".into() },
        cancel.with(vec![Attribute::Force]),
    ] {
        let mut cluster = family();
        cluster.apply_all(vec![permit("a", "a", 10, 400), end]);
        assert_eq!(cluster.counts(), [400; 3]);
        let rates = cluster.budgets("llm", None);
        assert_eq!([rates[0].used, rates[1].used], [10, 10]);
        assert_eq!(cluster.state.check_invariants(), Ok(()));
    }
}

#[test]
fn charge_with_only_unknown_units_keeps_the_reservation() {
    let mut misspelt = Box::new(QuotaUse::new("llm"));
    (misspelt.is_charge, misspelt.costs) = (true, costs("token", 300));
    let mut cluster = family();
    cluster.apply_all(vec![
        permit("a", "a", 10, 400),
        completion("a", usage_id("r")),
        Command::UseQuota(misspelt).with(usage_id("r")),
    ]);
    assert_eq!(cluster.counts(), [400, 400, 10]);
    cluster.succeed(read("r", 5));
    assert_eq!(cluster.counts(), [5; 3]);
}

#[test]
fn settlement_may_open_a_budget_only_if_running_work_holds_enough() {
    let mut cluster = family();
    cluster.apply_all(vec![
        charge("other", Some("a"), 100),
        permit("runs", "a", 10, 400),
        charge("other", Some("b"), 500),
    ]);
    for (window, units, expected) in [
        ("cap:org", 400, true),
        ("cap:org", 401, false),
        ("quota:org/tokens/month/a", 500, true),
        ("quota:org/tokens/month/b", 101, false),
    ] {
        assert_eq!(
            cluster
                .state
                .may_open_on_settlement(window, units, cluster.now),
            expected,
            "{window} {units}"
        );
    }
}

#[test]
fn unread_result_is_counted_and_awaited_for_a_minute() {
    let mut cluster = family();
    cluster.apply_all(vec![
        permit("a", "a", 10, 400),
        completion("a", usage_id("r")),
    ]);
    for window in ["cap:org", "quota:org/tokens/month/a"] {
        let is_awaited = |after_s| {
            cluster
                .state
                .may_open_on_settlement(window, 600, cluster.now.plus_s(after_s))
        };
        assert_eq!([59, 61].map(is_awaited), [true, false]);
    }
    assert_eq!(
        ["org", "other"].map(|quota| cluster.state.unsettled_usage(quota)),
        [1, 0]
    );
    cluster.succeed(read("r", 5));
    assert_eq!(cluster.state.unsettled_usage("org"), 0);
}

#[test]
fn maximum_above_a_whole_budget_is_rejected() {
    let Outcome::Refused(Refusal::Invalid(error)) = family().apply(permit("a", "a", 1, 601)) else {
        panic!("it was accepted");
    };
    assert_eq!(error.field, "cost_max.tokens");
}

#[test]
fn free_work_passes_overspent_budgets_and_their_queues() {
    let mut cluster = family();
    cluster.apply_all(vec![
        charge("llm", Some("a"), 5_000),
        permit("paid-a", "a", 1, 1),
        permit("paid-b", "b", 1, 1),
    ]);
    cluster.starts.clear();
    cluster.apply_all(vec![
        permit("free-a", "a", 0, 0),
        permit("free-b", "b", 0, 0),
    ]);
    assert_eq!(cluster.starts, ["free-a", "free-b"]);
    assert!(!cluster.admits("llm", Some("c"), 0));

    cluster.apply_all(vec![
        Command::BackOff {
            scope: "cap:org".into(),
            for_s: 5,
        },
        permit("paused", "b", 0, 0),
    ]);
    assert_eq!(cluster.state.job_status("paused"), Some(JobStatus::Queued));
    cluster.restart();
    cluster.tick();
    assert_eq!(
        (cluster.now, &*cluster.starts[2]),
        (noon(10).plus_s(5), "paused")
    );
}

#[test]
fn later_usage_is_charged_once_to_the_original_quota_and_tenant() {
    let mut cluster = family();
    cluster.apply_all(vec![
        permit("a", "a", 10, 400),
        completion("a", usage_id("r")),
    ]);
    assert_eq!(cluster.counts(), [400, 400, 10]);
    for (total, expected) in [(300, 300), (300, 300), (100, 300), (350, 350)] {
        cluster.restart();
        cluster.succeed(read("r", total));
        assert_eq!(cluster.counts(), [expected; 3]);
        let rates = cluster.budgets("llm", None);
        assert_eq!([rates[0].used, rates[1].used], [10, expected]);
    }
    let of_reader = charge("other", Some("reader"), 400).with(usage_id("r"));
    assert_eq!(
        cluster.apply(of_reader),
        Outcome::Refused(Refusal::UsageOfOtherTenant)
    );
    cluster.succeed(
        charge("other", Some("reader"), 400)
            .with([usage_id("r"), vec![Attribute::IfKnown]].concat()),
    );
    assert_eq!(
        (cluster.counts(), cluster.spent("org", Some("reader"))),
        ([400; 3], 0)
    );
}

#[test]
fn usage_that_is_read_before_the_completion_counts_once() {
    let mut cluster = family();
    let if_known = charge("llm", None, 9).with([usage_id("r"), vec![Attribute::IfKnown]].concat());
    cluster.apply_all(vec![permit("a", "a", 10, 400), if_known]);
    assert_eq!(cluster.counts(), [400, 400, 10]);
    cluster.apply_all(vec![read("r", 300), completion("a", usage_id("r"))]);
    assert_eq!(cluster.counts(), [300, 0, 300]);
}

#[test]
fn unit_that_no_reader_reports_keeps_its_estimate() {
    let mut request = Box::new(QuotaUse::new("llm"));
    request.is_charge = true;
    let mut commands = [
        Command::UseQuota(request).with(usage_id("r")),
        completion("a", usage_id("r")),
    ];
    for _ in 0..2 {
        let mut cluster = family();
        cluster.apply(permit("a", "a", 10, 400));
        cluster.apply_all(commands.to_vec());
        assert_eq!(cluster.counts(), [10; 3]);
        commands.reverse();
    }
}

#[test]
fn usage_outlasts_the_deletion_of_its_quota() {
    let mut cluster = family();
    cluster.apply_all(vec![
        permit("a", "a", 10, 400),
        completion("a", usage_id("r")),
    ]);
    cluster.apply(Command::DeleteQuota {
        quota: "llm".into(),
        if_revision: None,
    });
    cluster.succeed(read("r", 300));
    assert_eq!(cluster.counts(), [300; 3]);
}

#[test]
fn usage_ids_are_forgotten_after_35_days() {
    let mut cluster = family();
    cluster.succeed(read("r", 300));
    for (day, expected) in [(44, 0), (45, 300)] {
        cluster.advance_to(noon(day));
        cluster.succeed(read("r", 300));
        assert_eq!(cluster.spent("org", None), expected);
    }
}

#[test]
fn busiest_quota_loses_its_usage_ids_first() {
    let mut cluster = family();
    let bytes = fermata_pool::memory::BUDGET_BYTES_MIN;
    cluster.apply_all(vec![
        Command::SetMemoryBudget { bytes },
        permit("a", "a", 10, 400),
        completion("a", usage_id("r")),
        read("old", 1),
    ]);
    cluster.now = cluster.now.plus_s(1);
    cluster.apply_all(
        (0..bytes / 16 / 768)
            .map(|n| read(&n.to_string(), 0))
            .collect(),
    );
    cluster.apply_all(vec![read("old", 1), read("r", 300)]);
    assert_eq!(cluster.counts(), [302, 300, 302]);
}

#[test]
fn work_with_a_maximum_never_overspends() {
    for seed in 0..24 {
        let (mut pools, mut random) = ([family(), family()], Random(seed));
        let (mut actual, mut unread, mut bill) = (Vec::new(), Vec::<usize>::new(), 0);
        for step in 0.. {
            let (is_draining, running) = (step >= 120, &mut pools[0].starts);
            let command = match random.below(10) {
                _ if is_draining && running.is_empty() && unread.is_empty() => break,
                0..4 if !running.is_empty() => {
                    let id = running.swap_remove(random.below(running.len() as u64) as usize);
                    let number: usize = id.parse().unwrap();
                    bill += actual[number];
                    if random.below(3) == 0 {
                        unread.extend([number; 2]);
                        completion(&id, usage_id(&id))
                    } else {
                        completion(&id, vec![Attribute::Costs(costs("tokens", actual[number]))])
                    }
                }
                4 | 5 if !unread.is_empty() => {
                    let number = unread.swap_remove(random.below(unread.len() as u64) as usize);
                    read(&number.to_string(), actual[number])
                }
                _ if is_draining => continue,
                6 => {
                    let mut parent = quota("org", &[monthly(1_000), sliding(300, 60)], &[]);
                    parent.rates.rotate_left(random.below(2) as usize);
                    parent.per_tenant.rates = vec![monthly(500 + random.below(100))];
                    parent.max = Some(1 + random.below(8));
                    pools.iter_mut().for_each(|pool| pool.store(&parent));
                    Command::Takeover
                }
                _ => {
                    let most = 60 * random.below(4);
                    actual.push(random.below(most + 1));
                    let tenant = ["a", "a", "b", "c"][random.below(4) as usize];
                    permit(&(actual.len() - 1).to_string(), tenant, most / 10, most)
                }
            };
            pools[1].restart();
            for cluster in &mut pools {
                cluster.now = cluster.now.plus_s(5);
                let outcome = cluster.apply(command.clone());
                assert!(
                    !matches!(outcome, Outcome::Refused(_)),
                    "seed {seed}: {outcome:?}"
                );
                assert_eq!(cluster.state.check_invariants(), Ok(()), "seed {seed}");
            }
            assert_eq!(
                pools[0].state.digest(),
                pools[1].state.digest(),
                "seed {seed}"
            );
        }
        let [_, of_tenant, reported] = pools[0].counts();
        let shared = pools[0]
            .budgets("org", None)
            .iter()
            .map(|rate| rate.used)
            .max()
            .unwrap();
        assert_eq!([shared, reported], [bill; 2], "seed {seed}");
        assert!(
            (500..=1_000).contains(&bill) && of_tenant <= 600,
            "seed {seed}: {bill}"
        );
    }
}

#[test]
fn report_of_an_unused_quota_has_the_requested_range() {
    let report = family().report("other", november());
    assert_eq!(
        (report.since..report.until, tokens(&report)),
        (november(), 0)
    );
}

//! One example for each rule.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest, Override, Submission};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Quota, QuotaOverride, VendorReading};
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};
use fermata_pool::quota::Throttle;

use super::callers::{BACKLOG, Callers, assign, completion, gold, permit, put, run, tokens};
use super::harness::{BEGIN, Cluster, Formats, LATEST, costs};

const STYLES: [Style; 3] = [Style::Sliding, Style::Fixed, Style::TokenBucket];

pub(super) fn quota(name: &str, parents: &[&str], max: Option<u64>, count: u64) -> Quota {
    let mut quota = Quota::new(name);
    (quota.max, quota.rates) = (max, tokens(count, Style::Sliding));
    quota.options.parents = parents.iter().map(|name| (*name).into()).collect();
    quota
}

fn cluster(quotas: &[&Quota]) -> Cluster {
    cluster_on(LATEST, quotas)
}

fn cluster_on(formats: Formats, quotas: &[&Quota]) -> Cluster {
    let mut cluster = Cluster::new(formats);
    for quota in quotas {
        assert!(matches!(cluster.apply(put(quota)), Outcome::Stored { .. }));
    }
    cluster
}

fn used(cluster: &Cluster, quota: &str, tenant: Option<&str>) -> u64 {
    cluster
        .state
        .quota_usage(quota, tenant, cluster.now)
        .expect("a quota")
        .rates[0]
        .used
}

fn invalid_field(outcome: Outcome) -> String {
    match outcome {
        Outcome::Refused(Refusal::Invalid(error)) => error.field,
        other => panic!("{other:?}"),
    }
}

fn throttle(window: Option<&str>) -> Attribute {
    Attribute::Throttle(Throttle {
        retry_after_s: 1,
        window: window.map(Into::into),
    })
}

#[test]
fn blocked_child_leaves_the_parent_to_its_sibling() {
    let mut cluster = cluster(&[
        &quota("org", &[], Some(2), 20),
        &quota("a", &["org"], None, 10),
        &quota("b", &["org"], None, 50),
    ]);
    for (id, child, cost) in [
        ("a1", "a", 10),
        ("a2", "a", 10),
        ("b1", "b", 7),
        ("b2", "b", 5),
    ] {
        cluster.apply(permit(id, (child, ""), cost, 0));
    }
    assert_eq!(cluster.starts, ["a1", "b1"]);
    cluster.apply(completion(&cluster, "b1").with(vec![Attribute::Costs(costs("tokens", 4))]));
    assert_eq!(
        ["org", "a", "b"].map(|name| used(&cluster, name, None)),
        [19, 10, 9]
    );
    cluster.apply(completion(&cluster, "b2").with(vec![throttle(Some("cap:org"))]));
    assert_eq!(cluster.state.backoff_until("cap:org", cluster.now), None);
}

#[test]
fn children_take_turns_and_two_busy_parents_starve_nobody() {
    let mut cluster = cluster(&[
        &quota("db", &[], Some(1), 9_999),
        &quota("api", &[], Some(1), 9_999),
        &quota("x", &["db", "api"], None, 9_999),
        &quota("y", &["api", "db"], None, 9_999),
    ]);
    let groups = [("db", 70), ("api", 110), ("x", 30), ("y", 30)].map(|(quota, run_ms)| Callers {
        quota,
        run_ms,
        tenant: "",
        ..BACKLOG
    });
    let starts = run(&mut cluster, &groups, (0, 2), |_| Vec::new());
    assert!(starts.iter().all(|starts| *starts >= 5.0), "{starts:?}");
}

#[test]
fn bad_parents_change_nothing() {
    let chain = [
        ("a", &[][..]),
        ("b", &["a"]),
        ("c", &["b"]),
        ("d", &["c"]),
        ("e", &["d", "a"]),
        ("x", &[]),
    ]
    .map(|(name, parents)| quota(name, parents, None, 9));
    let mut cluster = cluster(&chain.each_ref());
    for (name, parent, field) in [
        ("a", "e", "parents[0]"),
        ("a", "a", "parents[0]"),
        ("a", "typo", "parents[0]"),
        ("a", "x", "parents"),
        ("x", "e", "parents"),
    ] {
        assert_eq!(
            invalid_field(cluster.apply(put(&quota(name, &[parent], None, 9)))),
            field
        );
    }
    assert!(matches!(
        cluster.apply(Command::DeleteQuota {
            quota: "a".into(),
            if_revision: None
        }),
        Outcome::Refused(Refusal::InUse { .. })
    ));
    assert!(
        cluster
            .state
            .quotas("")
            .map(|stored| stored.definition)
            .eq(&chain)
    );
}

#[test]
fn plan_applies_at_once_and_keeps_what_was_used() {
    for style in STYLES {
        let mut quota = Quota::new("q");
        (quota.per_tenant.rates, quota.options.plans) =
            (tokens(10, Style::Sliding), gold(1, tokens(20, style)));
        let mut cluster = cluster(&[&quota]);
        cluster.apply_all(Vec::from(
            ["1", "2", "3"].map(|id| permit(id, ("q", "a"), 8, 0)),
        ));
        assert_eq!(
            invalid_field(cluster.apply(assign("q", "a", Some("typo")))),
            "plan"
        );
        cluster.apply(assign("q", "a", Some("gold")));
        assert_eq!(cluster.starts, ["1", "2"]);
        assert_eq!(invalid_field(cluster.apply(put(&Quota::new("q")))), "plans");
        cluster.apply(assign("q", "a", None));
        assert_eq!(used(&cluster, "q", Some("a")), 16);
    }
}

#[test]
fn reserve_covers_the_queue() {
    let mut quota = quota("q", &[], Some(1), 99);
    (quota.queue, quota.reserve_percent) = (10, 20);
    let mut cluster = cluster(&[&quota]);
    let outcomes = cluster.apply_all(
        (0..13)
            .map(|id| permit(&id.to_string(), ("q", ""), 1, -i8::from(id < 10)))
            .collect(),
    );
    let is_full = |id: &usize| matches!(&outcomes[*id], Outcome::Job(job) if job.status == JobStatus::Aborted { reason: Reason::QueueFull });
    assert_eq!(Vec::from_iter((0..13).filter(is_full)), [9, 12]);
}

#[test]
fn small_jobs_pass_one_that_no_longer_fits() {
    for style in STYLES {
        let sized = |count| {
            let mut quota = Quota::new("q");
            quota.rates = tokens(count, style);
            quota
        };
        let mut cluster = cluster(&[&sized(100)]);
        cluster.apply_all(Vec::from(
            [("first", 30), ("large", 80), ("small", 5)]
                .map(|(id, cost)| permit(id, ("q", ""), cost, 0)),
        ));
        cluster.apply_all(vec![put(&sized(50)), permit("new", ("q", ""), 5, 0)]);
        assert_eq!(cluster.state.oversized_job("cap:q"), Some("large"));
        cluster.restart();
        cluster.apply(put(&sized(200)));
        assert_eq!(cluster.starts, ["first", "small", "new", "large"]);
    }
}

#[test]
fn lone_tenant_gets_each_window_at_once() {
    let mut times = Vec::new();
    run(
        &mut cluster(&[&quota("q", &[], None, 100)]),
        &[BACKLOG],
        (0, 3),
        |ms| {
            times.push(ms);
            Vec::new()
        },
    );
    times.dedup();
    assert_eq!(times, [0, 5_000, 10_000]);
}

fn following(formats: Formats) -> Cluster {
    let mut quota = quota("q", &[], None, 100);
    quota.options.follow_vendor = true;
    cluster_on(formats, &[&quota])
}

fn pace(cluster: &Cluster) -> Option<u64> {
    cluster
        .state
        .vendor_limit("cap:q", cluster.now)
        .map(|limit| limit.count)
}

#[test]
fn format_4_readings_only_lower_a_rate_in_order_and_for_a_while() {
    let mut cluster = following(Formats::of(4));
    for id in ["high", "older", "newer", "stale"] {
        cluster.now = cluster.now.plus_us(1_000);
        cluster.apply(permit(id, ("q", ""), 1, 0));
    }
    for (id, limit, second, expected) in [
        ("high", 900, 1, None),
        ("newer", 50, 1, Some(50)),
        ("older", 10, 1, Some(50)),
        ("stale", 10, 6, Some(50)),
    ] {
        let mut reading = VendorReading::default();
        (reading.unit, reading.limit, cluster.now) = ("tokens".into(), limit, BEGIN.plus_s(second));
        cluster.apply(completion(&cluster, id).with(vec![Attribute::Vendor(vec![reading])]));
        assert_eq!(pace(&cluster), expected, "{id}");
    }
    cluster.now = BEGIN.plus_s(26);
    assert_eq!(pace(&cluster), None);
}

#[test]
fn format_4_repeated_refusals_lower_a_rate_and_it_recovers() {
    let mut cluster = following(Formats::of(4));
    cluster.apply(permit("a", ("q", "t"), 1, 0));
    cluster.apply(completion(&cluster, "a").with(vec![throttle(None), Attribute::TenantOnly]));
    assert!(
        cluster
            .state
            .backoffs("", BEGIN)
            .map(|(id, _)| id)
            .eq(["quota:q/*/*/t"])
    );
    for expected in [None, Some(80), Some(64)] {
        cluster.tick();
        cluster.apply(completion(&cluster, "a").with(vec![throttle(None)]));
        assert_eq!(pace(&cluster), expected);
    }
    for (seconds, expected) in [(5, Some(67)), (45, None)] {
        cluster.now = cluster.now.plus_s(seconds);
        cluster.apply_all(Vec::new());
        assert_eq!(pace(&cluster), expected);
    }
}

#[test]
fn format_4_permit_borrows_unless_it_has_a_max_of_its_own() {
    let mut cluster = cluster_on(
        Formats::of(4),
        &[
            &quota("org", &[], Some(1), 20),
            &quota("a", &["org"], None, 10),
            &quota("b", &["org"], None, 10),
            &quota("limited", &["org"], Some(1), 10),
            &quota("unrelated", &[], None, 10),
        ],
    );
    let borrow = |quota, lender: &str| {
        let mut command = permit(quota, (quota, ""), 1, 0);
        if let Command::With { attributes, .. } = &mut command {
            attributes.push(Attribute::Borrows(lender.into()));
        }
        command
    };
    cluster.apply_all(vec![
        permit("a", ("a", ""), 1, 0),
        permit("waiting", ("b", ""), 1, 0),
        borrow("org", "a"),
        borrow("b", "org"),
    ]);
    assert_eq!((cluster.starts.len(), used(&cluster, "org", None)), (3, 3));
    for quota in ["limited", "unrelated"] {
        assert_eq!(invalid_field(cluster.apply(borrow(quota, "a"))), "borrows");
    }
    cluster.apply(Command::Cancel { job: "a".into() }.with(vec![Attribute::Force]));
    let is_final = |id| {
        cluster
            .state
            .job_status(id)
            .is_some_and(|status| status.is_final())
    };
    assert_eq!(["org", "b", "waiting"].map(is_final), [true, true, false]);
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

#[test]
fn batch_dry_run_rejects_a_cost_above_the_tenants_plan() {
    let mut org = quota("org", &[], None, 20);
    org.options.plans = gold(1, tokens(3, Style::Sliding));
    let mut cluster = cluster(&[&org]);
    cluster.apply(assign("org", "t", Some("gold")));
    let request = JobRequest {
        id: "j".into(),
        limits: vec![Limit::quota("org")],
        ..JobRequest::default()
    };
    let attributes = [
        Attribute::Costs(costs("tokens", 4)),
        Attribute::Tenant("t".into()),
    ];
    let batch = [Submission::new(&request, &attributes)];
    let calendar = |_| cluster.state.stamp().boundaries;
    let dry_run = cluster
        .state
        .dry_run_batch(&batch, cluster.now, &calendar)
        .unwrap();
    let refusal = dry_run.predict(&batch[0]).unwrap_err();
    assert_eq!(invalid_field(Outcome::Refused(refusal)), "cost.tokens");
}

#[test]
fn paused_child_lets_go_of_the_parents_rate() {
    let mut cluster = cluster(&[
        &quota("org", &[], None, 10),
        &quota("a", &["org"], None, 10),
    ]);
    for (id, quota, cost) in [("first", "org", 5), ("large", "a", 10)] {
        cluster.apply(permit(id, (quota, ""), cost, 0));
    }
    cluster.now = cluster.now.plus_s(1);
    cluster.apply(permit("small", ("org", ""), 1, 0));
    assert_eq!(used(&cluster, "org", None), 5);
    let mut pause = Box::<QuotaOverride>::default();
    (pause.quota, pause.rates) = ("a".into(), tokens(0, Style::Sliding));
    cluster.apply(Command::OverrideQuota(pause));
    assert_eq!(used(&cluster, "org", None), 6);
}

#[test]
fn count_of_zero_does_not_pause_a_child_without_rates() {
    let mut child = quota("a", &["org"], None, 10);
    child.rates.clear();
    let mut cluster = cluster(&[&quota("org", &[], None, 10), &child]);
    for id in ["first", "second"] {
        cluster.apply(permit(id, ("a", ""), 10, 0));
    }
    let sizes = Override {
        count: Some(0),
        ..Override::default()
    };
    assert_eq!(
        cluster.apply(Command::PutOverride {
            scope: "cap:a".into(),
            sizes
        }),
        Outcome::Done
    );
    assert_eq!(cluster.state.next_deadline(), Some(cluster.now.plus_s(5)));
}

#[test]
fn pace_follows_its_rate_through_a_new_order() {
    let mut cluster = following(LATEST);
    let mut quota = cluster
        .state
        .quota("q")
        .expect("a quota")
        .definition
        .clone();
    let mut requests = quota.rates[0].clone();
    requests.unit = "requests".into();
    quota.rates.push(requests);
    cluster.apply_all(vec![put(&quota), permit("a", ("q", ""), 1, 0)]);
    let mut reading = VendorReading::default();
    (reading.unit, reading.limit) = ("tokens".into(), 50);
    cluster.apply(completion(&cluster, "a").with(vec![Attribute::Vendor(vec![reading])]));
    let before = cluster.state.vendor_limit("cap:q", cluster.now);
    assert!(before.is_some());

    quota.rates.reverse();
    cluster.apply(put(&quota));
    let after =
        ["cap:q", "quota:q/tokens/5s"].map(|id| cluster.state.vendor_limit(id, cluster.now));
    assert_eq!(after, [None, before]);
}

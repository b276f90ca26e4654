//! Pins the attributes and rows of format 4 (S115–S138).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Term};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{
    Assignment, Length, Plan, Quota, QuotaOverride, QuotaRate, QuotaReset, QuotaUse, VendorReading,
};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

#[test]
fn entry_with_the_new_attributes() {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Submit(Box::default()).with(vec![Attribute::Borrows("outer".into())]),
            Command::UseQuota(Box::new(QuotaUse::new("q"))).with(vec![Attribute::Lease(10)]),
            Command::Cancel { job: "j".into() }.with(vec![Attribute::Force]),
        ],
    };
    assert!(entry.commands.iter().all(|command| command.format() == 4));
    let bytes = fixture_of(4, "entry-attributes", &encode_entry(&entry).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry);
}

fn put_quota(count: u64) -> Command {
    let mut quota = Box::new(Quota::new("q"));
    for (per_seconds, style, burst) in [
        (10, Style::Fixed, None),
        (20, Style::Sliding, None),
        (30, Style::TokenBucket, None),
        (40, Style::TokenBucket, Some(1_000_000_000_000)),
    ] {
        quota.per_tenant.rates.push(QuotaRate::new(
            "requests",
            count,
            Length::Seconds {
                per_seconds,
                style,
                burst,
            },
        ));
    }
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

#[test]
fn snapshot_with_a_receipt_a_tenant_an_edit_and_a_migration() {
    let take = |tenant: &str| {
        let mut take = Box::new(QuotaUse::new("q"));
        (take.id, take.tenant) = (Some(tenant.into()), Some(tenant.into()));
        Command::UseQuota(take)
    };
    let at = Instant::from_ms(1_780_000_000_123);
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            put_quota(5),
            Command::BackOff {
                scope: "quota:q/requests/10s/old".into(),
                for_s: 5,
            },
            Command::RaiseFormat { to: 4 },
            take("new"),
            put_quota(6),
        ],
    };
    let mut state = ClusterState::new();
    state.apply(1, &entry);
    let state = restored_fixture(4, "snapshot-tenants", state);
    let rates = state.quota_usage("q", Some("new"), at).unwrap().rates;
    assert_eq!(
        Vec::from_iter(rates.iter().map(|rate| rate.remaining)),
        [5, 5, 5, 999_999_999_999]
    );
    assert_eq!(state.takes_granted("new", &[]), Some(1));
    assert!(state.has_maintenance());
}

#[test]
fn entry_and_snapshot_with_an_override_and_a_reset() {
    let length = Length::Seconds {
        per_seconds: 10,
        style: Style::Fixed,
        burst: None,
    };
    let mut raise = Box::<QuotaOverride>::default();
    (raise.quota, raise.tenant) = ("q".into(), Some("a".into()));
    raise.rates.push(QuotaRate::new("requests", 9, length));
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.tenant) = ("q".into(), Some("a".into()));
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 4 },
            put_quota(5),
            Command::By {
                actor: "ops".into(),
                command: Box::new(Command::OverrideQuota(raise)),
            },
            Command::ResetQuota(reset),
        ],
    };
    let bytes = fixture_of(4, "entry-controls", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    let state = restored_fixture(4, "snapshot-controls", state);
    assert_eq!(state.override_author("quota:q/requests/10s/a"), Some("ops"));
}

#[test]
fn entry_and_snapshot_with_a_parent_a_plan_and_a_pace() {
    let (mut child, mut plan, mut reading) = (
        Quota::new("child"),
        Plan::default(),
        VendorReading::default(),
    );
    child.rates.push(QuotaRate::new(
        "requests",
        9,
        Length::Seconds {
            per_seconds: 10,
            style: Style::Sliding,
            burst: None,
        },
    ));
    (plan.name, plan.weight, plan.limits.rates) = ("gold".into(), 3, child.rates.clone());
    (
        child.options.parents,
        child.options.plans,
        child.options.follow_vendor,
    ) = (vec!["q".into()], vec![plan], true);
    (reading.unit, reading.limit) = ("requests".into(), 4);
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant, assignment.plan) =
        ("child".into(), "a".into(), Some("gold".into()));
    let request = JobRequest {
        id: "j".into(),
        limits: vec![Limit::quota("child")],
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    let completion = Command::Completed {
        job: "j".into(),
        attempt: 1,
        code: 1,
        description: "".into(),
        from: None,
    };
    let at = Instant::from_ms(1_780_000_000_123);
    let commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 4 },
        put_quota(5),
        Command::put_quota(
            child.clone(),
            None,
            Vec::new(),
            vec![Attribute::PeriodStarts(vec![at])],
        ),
        Command::AssignPlan(assignment),
        Command::Submit(Box::new(request))
            .with(vec![Attribute::Confirm, Attribute::Tenant("a".into())]),
        completion
            .clone()
            .with(vec![Attribute::Vendor(vec![reading])]),
        completion.with(vec![Attribute::TenantOnly]),
        Command::Dismiss(JobNumber(1)),
    ];
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands,
    };
    let bytes = fixture_of(4, "entry-options", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    let state = restored_fixture(4, "snapshot-options", state);
    assert_eq!(state.quota("child").unwrap().definition, &child);
    assert_eq!(state.tenant_plan("child", "a"), Some("gold"));
    assert_eq!(state.vendor_limit("cap:child", at).unwrap().count, 4);
}

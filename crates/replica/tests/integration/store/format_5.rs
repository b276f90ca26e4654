//! Pins the commands and rows of format 5.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Term, TimeChange};
use fermata_pool::ledger::{Denials, QuotaCredit};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{
    Assignment, Length, Period, Quota, QuotaLimits, QuotaOverride, QuotaRate, QuotaReset, QuotaUse,
    ZoneCalendar,
};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::{RowReader, encode_row};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture, unhex};

#[test]
fn time_is_set_only_from_format_5() {
    let to = Stamp::utc(Instant::from_ms(1_780_000_000_123));
    let calendar = ZoneCalendar::new("UTC", Period::Day, vec![to.boundaries.day]);
    let set_time = Command::SetTime(Box::new(TimeChange::new(to, vec![calendar])));
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(to.at.plus_s(1_000_000)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 4 },
            set_time.clone(),
            Command::RaiseFormat { to: 5 },
            set_time,
        ],
    };
    let bytes = fixture_of(5, "entry-time", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    let state = restored_fixture(5, "snapshot-time", state);
    assert_eq!((state.stamp(), state.time_changes()), (to, 1));
}

#[test]
fn limits_have_separate_overrides() {
    let stamp = Stamp::utc(Instant::from_ms(1_780_000_000_123));
    let length = Length::Seconds {
        per_seconds: 60,
        style: Style::Fixed,
        burst: None,
    };
    let mut quota = Quota::new("q");
    quota.rates = Vec::from(["requests", "tokens"].map(|it| QuotaRate::new(it, 9, length.clone())));
    let (mut of_rates, mut of_max) = (QuotaOverride::default(), QuotaOverride::default());
    (of_rates.quota, of_rates.rates) = ("q".into(), quota.rates.clone());
    (of_rates.expires_at, of_rates.note) = (Some(stamp.at.plus_s(600)), "slow".into());
    (of_max.quota, of_max.max) = ("q".into(), Some(0));
    let mut cleared = QuotaLimits::default();
    (cleared.quota, cleared.rates) = ("q".into(), quota.rates[1..].to_vec());
    let entry = Entry {
        term: Term(1),
        stamp,
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 5 },
            Command::put_quota(quota, None, Vec::new(), Vec::new()),
            Command::OverrideQuota(Box::new(of_rates)),
            Command::OverrideQuota(Box::new(of_max)),
            Command::ClearQuotaOverride(Box::new(cleared)),
        ],
    };
    let bytes = fixture_of(5, "entry-overrides", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    let state = restored_fixture(5, "snapshot-overrides", state);
    assert_eq!(state.overrides("").count(), 1);
    let limits = [
        state.override_of_max("cap:q"),
        state.override_of_rate("cap:q"),
    ];
    let ends = limits.map(|limit| limit.unwrap().expires_at);
    assert_eq!(ends, [None, Some(stamp.at.plus_s(600))]);
}

fn ledger_commands(stamp: Stamp) -> Vec<Command> {
    let (period, time_zone) = (Period::Month, "UTC".into());
    let budget = QuotaRate::new("requests", 9, Length::Period { period, time_zone });
    let mut quota = Quota::new("q");
    (quota.rates, quota.per_tenant.rates) = (vec![budget.clone()], vec![budget.clone()]);
    quota.units = vec!["tokens".into()];
    let calendar = ZoneCalendar::new("UTC", period, vec![stamp.at.plus_s(86_400)]);
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant) = ("q".into(), "acme".into());
    let mut take = Box::new(QuotaUse::new("q"));
    take.tenant = Some("acme".into());
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.rates) = ("q".into(), vec![budget.clone()]);
    let mut credit = Box::<QuotaCredit>::default();
    (credit.quota, credit.tenant) = ("q".into(), Some("acme".into()));
    (credit.rates, credit.id) = (vec![budget], Some("order".into()));
    let mut denials = Denials::default();
    (denials.quota, denials.tenant, denials.count) = ("q".into(), Some("acme".into()), 3);
    let request = JobRequest {
        id: "running".into(),
        limits: vec![Limit::quota("q")],
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    vec![
        Command::put_quota(quota, None, vec![calendar], Vec::new()),
        Command::AssignPlan(assignment).with(vec![Attribute::BillingDay(17), Attribute::Replaces]),
        Command::UseQuota(take.clone()),
        Command::ResetQuota(reset),
        Command::UseQuota(take),
        Command::CreditQuota(credit),
        Command::CountDenials(vec![denials]),
        Command::Submit(Box::new(request)),
    ]
}

#[test]
fn ledger_keeps_charges_resets_and_credits() {
    let stamp = Stamp::utc(Instant::from_ms(1_780_000_000_123));
    let mut commands = vec![Command::Takeover, Command::RaiseFormat { to: 5 }];
    commands.extend(ledger_commands(stamp));
    let entry = Entry {
        term: Term(1),
        stamp,
        commands,
    };
    let bytes = fixture_of(5, "entry-ledger", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    let state = restored_fixture(5, "snapshot-ledger", state);
    let counts = [None, Some("acme")].map(|tenant| {
        let usage = state.quota_usage("q", tenant, stamp.at).unwrap();
        (usage.rates[0].used, usage.rates[0].credit)
    });
    assert_eq!(counts, [(2, 0), (1, 9)]);
}

/// No small state stays in every step of the migration (S155), so its row is pinned alone.
#[test]
fn ledger_migration_row_keeps_its_steps() {
    let frozen = unhex(include_str!("../../fixtures/v5/rows-migration.hex"));
    let (mut reader, mut encoded) = (RowReader::default(), Vec::new());
    reader.push(&frozen);
    let at = Instant::from_ms(1_780_000_000_123);
    for step in ["Hours", "Tenants", "Budgets(\"acme\")"] {
        let row = reader.next_row().unwrap().unwrap();
        // The fields are private.
        let fields = format!("raised_at: {at:?}, book: 7, step: {step}");
        let expected = format!("LedgerMigration(Migration {{ {fields} }})");
        assert_eq!(format!("{row:?}"), expected);
        encode_row(&row, &mut encoded).unwrap();
    }
    assert_eq!(encoded, frozen);
}

//! Pins the commands and rows of format 5 that concern refusals, maximum costs and usage IDs.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::named_quota::{QuotaUse, VendorReading, VendorRefusal};
use fermata_pool::outcome::JobStatus;
use fermata_pool::quota::Cost;
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};
use super::format_5_parents::{permit, put};

#[test]
fn slowdowns_free_queues_and_usage_ids_are_restored() {
    let costs = vec![Cost {
        window: "requests".into(),
        amount: 0,
    }];
    let (mut reading, mut refusal) = (VendorReading::default(), VendorRefusal::default());
    (reading.unit, reading.limit, reading.remaining) = ("requests".into(), 50, Some(0));
    (reading.reset_ms, reading.per_seconds, refusal.retry_after_s) =
        (Some(9_000), Some(0), Some(7_200));
    let completion = Command::Completed {
        job: "a".into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    let mut charge = Box::new(QuotaUse::new("llm"));
    charge.is_charge = true;
    let commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 5 },
        put("llm", |quota| quota.options.follow_vendor = true),
        permit("a", "llm", &[]),
        completion.with(vec![
            Attribute::Vendor(vec![reading]),
            Attribute::Refused(refusal),
            Attribute::UsageId("r".into()),
        ]),
        permit(
            "free",
            "llm",
            &[
                Attribute::Costs(costs.clone()),
                Attribute::CostsMax(costs.into()),
            ],
        ),
        Command::UseQuota(charge).with(vec![
            Attribute::UsageId("unknown".into()),
            Attribute::IfKnown,
        ]),
    ];
    let (mut state, at) = (ClusterState::new(), Instant::from_ms(1_780_000_000_000));
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands,
    };
    let bytes = fixture_of(5, "entry-vendors", &encode_entry(&entry).unwrap());
    state.apply(1, &decode_entry(&bytes).unwrap());
    let mut state = restored_fixture(5, "snapshot-vendors", state);
    assert_eq!(state.job_status("free"), Some(JobStatus::Queued));
    assert_eq!(state.next_deadline(), Some(at.plus_s(9)));

    let mut usage_ids = 0;
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        usage_ids += u32::from(matches!(row, Row::DeferredUsage(..)));
    }) {}
    assert_eq!(usage_ids, 1);
}

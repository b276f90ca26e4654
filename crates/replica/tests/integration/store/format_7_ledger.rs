//! Pins the row of a reset that covers each tenant's own month (S150).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::named_quota::{
    Assignment, Length, Period, Quota, QuotaRate, QuotaReset, QuotaUse, ZoneCalendar,
};
use fermata_pool::snapshot::Row;
use fermata_pool::time::Instant;

use super::encoding::restored_fixture;
use super::format_6::{encoded_rows, pool_after};

#[test]
fn months_of_a_reset_are_restored() {
    let (period, time_zone) = (Period::Month, "UTC".into());
    let budget = QuotaRate::new("requests", 9, Length::Period { period, time_zone });
    let mut quota = Quota::new("q");
    quota.per_tenant.rates = vec![budget.clone()];
    let calendar = ZoneCalendar::new("UTC", period, vec![Instant::from_ms(1_780_272_000_000)]);
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant) = ("q".into(), "a".into());
    let mut take = Box::new(QuotaUse::new("q"));
    take.tenant = Some("a".into());
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.rates) = ("q".into(), vec![budget]);
    let commands = [
        Command::put_quota(quota, None, vec![calendar], Vec::new()),
        Command::AssignPlan(assignment).with(vec![Attribute::BillingDay(9)]),
        Command::UseQuota(take),
        Command::ResetQuota(reset),
    ];

    let mut pool = restored_fixture(7, "snapshot-resets", pool_after(7, commands));
    assert!(!encoded_rows(&mut pool, |row| matches!(row, Row::ResetMonths(..))).is_empty());
}

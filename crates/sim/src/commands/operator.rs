//! An operator who overrides, credits, resets and edits the related quotas while they are in use
//! (S124 to S132, S141, S151).

use fermata_calendar::Zone;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::ledger::{Denials, QuotaCredit};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{
    Assignment, Period, Quota, QuotaLimits, QuotaOverride, QuotaReset, ZoneCalendar,
};
use fermata_pool::time::Instant;

use super::client::Client;
use super::family::{self, CHAT, EMBED, PARENT, PLAN, QUOTAS, REQUESTS, TENANTS, TOKENS, ZONE};
use crate::clock::EPOCH_US;

const ACTIONS: u64 = 12;
const MONTH_US_MAX: i64 = 31 * 86_400_000_000;

pub(super) async fn run(client: Client) {
    for action in (client.draw(0..ACTIONS)..).take_while(|_| client.continues()) {
        client.pause(100..500).await;
        let tenant = client.pick(&TENANTS);
        // The server sends `PrepareEdit` only for large backlogs, but it acts on small ones too. If
        // no edit follows, as after a failover, the queues that it suspended must resume by
        // themselves (S147).
        if client.one_in(4) {
            let quota = client.pick(&[PARENT, PARENT, CHAT]).into();
            client.commit(Command::PrepareEdit { quota }).await;
        }
        match action % ACTIONS {
            0 => pause(&client).await,
            1 => {
                put(
                    &client,
                    client.pick(&[PARENT, CHAT, EMBED]),
                    client.draw(0..6),
                )
                .await;
            }
            2 => override_max(&client, client.pick(&QUOTAS), client.draw(1..6)).await,
            3 => override_rates(&client, None).await,
            4 => reset(&client, None).await,
            5 => override_rates(&client, Some(tenant)).await,
            6 => assign(&client, tenant).await,
            7 => reset(&client, Some(tenant)).await,
            8 => put(&client, PARENT, client.draw(0..6)).await,
            9 => clear_rate(&client, client.pick(&[None, Some(tenant)])).await,
            10 => credit(&client, tenant).await,
            _ => clear_all(&client).await,
        }
    }
}

/// The start of the run's month, and the ends of this month and the next.
fn months() -> (Instant, Vec<Instant>) {
    let zone = Zone::built_in(ZONE).ok();
    let after = |at_us: &i64| Some(zone.as_ref()?.month_after(*at_us));
    let all = std::iter::successors(after(&(EPOCH_US - MONTH_US_MAX)), after);
    let mut all = all.map(|at_us| Instant::EPOCH.plus_us(at_us));
    (all.next().unwrap_or(Instant::EPOCH), all.take(2).collect())
}

/// Stores a quota. Its calendar is short, so the next leader extends it (S83).
pub(super) async fn put(client: &Client, name: &str, version: u64) {
    let mut quota = family::definition(name, version);
    if name == PARENT {
        quota.units.push("images".into());
    }
    store(client, quota).await;
}

pub(super) async fn store(client: &Client, quota: Quota) {
    let (mut calendars, mut attributes) = (Vec::new(), Vec::new());
    if quota.periods().next().is_some() {
        let (start, ends) = months();
        calendars.push(ZoneCalendar::new(ZONE, Period::Month, ends));
        attributes.push(Attribute::PeriodStarts(vec![start]));
    }
    let command = Command::put_quota(quota, None, calendars, attributes);
    client.try_commit(client.audited(command)).await;
}

async fn pause(client: &Client) {
    let quota = client.pick(&[PARENT, CHAT, EMBED]);
    override_max(client, quota, 0).await;
    client.pause(300..1_000).await;
    let mut limits = Box::<QuotaLimits>::default();
    (limits.quota, limits.max) = (quota.into(), true);
    client
        .commit_audited(Command::ClearQuotaOverride(limits))
        .await;
}

/// Clears the override of one rate, which need not have one.
async fn clear_rate(client: &Client, tenant: Option<&str>) {
    let mut limits = Box::<QuotaLimits>::default();
    (limits.quota, limits.tenant) = (PARENT.into(), tenant.map(Into::into));
    limits.rates = vec![family::rate(REQUESTS, 0, Style::Sliding)];
    client
        .commit_audited(Command::ClearQuotaOverride(limits))
        .await;
}

async fn override_max(client: &Client, quota: &str, max: u64) {
    let mut request = Box::<QuotaOverride>::default();
    (request.quota, request.max) = (quota.into(), Some(max as u32));
    send_override(client, request).await;
}

async fn override_rates(client: &Client, tenant: Option<&str>) {
    let mut request = Box::<QuotaOverride>::default();
    (request.quota, request.tenant) = (PARENT.into(), tenant.map(Into::into));
    let requests = client.pick(&[0, 4, 8, 60]);
    request.rates = vec![family::rate(REQUESTS, requests, Style::Sliding)];
    if tenant.is_none() && client.one_in(2) {
        let tokens = client.pick(&[5, 50, 400]);
        request.rates = vec![family::rate(TOKENS, tokens, Style::Fixed), family::budget()];
    }
    send_override(client, request).await;
}

async fn send_override(client: &Client, mut request: Box<QuotaOverride>) {
    if !client.one_in(3) {
        let at_us = client.user.observer.committed_us() + client.draw(300_000..1_500_000) as i64;
        request.expires_at = Some(Instant::EPOCH.plus_us(at_us));
    }
    // The expiry may have passed, or conflict with that of another override (S124).
    let command = client.audited(Command::OverrideQuota(request));
    client.try_commit(command).await;
}

async fn clear(client: &Client, quota: &str) {
    let scopes: Vec<Box<str>> = client.read(|state| {
        state
            .quota_overrides(quota)
            .map(|(id, _)| id.into())
            .collect()
    });
    for scope in scopes {
        client
            .commit_audited(Command::DeleteOverride { scope })
            .await;
    }
}

pub(super) async fn clear_all(client: &Client) {
    for quota in QUOTAS {
        clear(client, quota).await;
    }
}

async fn reset(client: &Client, tenant: Option<&str>) {
    let mut request = Box::<QuotaReset>::default();
    (request.quota, request.tenant) = (PARENT.into(), tenant.map(Into::into));
    match (tenant, client.draw(0..3)) {
        (None, 0) => request.rates.push(family::budget()),
        (None, 1) => request.quota = CHAT.into(),
        _ => {}
    }
    client.commit_audited(Command::ResetQuota(request)).await;
}

async fn assign(client: &Client, tenant: &str) {
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant) = (PARENT.into(), tenant.into());
    assignment.plan = (!client.one_in(3)).then(|| PLAN.into());
    let day = Some(client.draw(1..32) as u8);
    let replaces = day.filter(|day| day % 2 == 0).map(|_| Attribute::Replaces);
    let attributes = Vec::from_iter(day.map(Attribute::BillingDay).into_iter().chain(replaces));
    client
        .commit_audited(Command::AssignPlan(assignment).with(attributes))
        .await;
}

/// Also stands in for the worker, which counts the takes that it denies.
async fn credit(client: &Client, tenant: &str) {
    let mut request = Box::<QuotaCredit>::default();
    (request.quota, request.rates) = (PARENT.into(), vec![family::budget()]);
    request.clears = client.one_in(3);
    client.commit_audited(Command::CreditQuota(request)).await;
    let mut denials = Denials::default();
    (denials.quota, denials.tenant, denials.count) = (CHAT.into(), Some(tenant.into()), 3);
    client.commit(Command::CountDenials(vec![denials])).await;
}

//! What the state reports about the related quotas, before and after an entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Entry};
use fermata_pool::named_quota::QuotaReset;
use fermata_pool::named_quota::pool_of;
use fermata_pool::outcome::{Applied, JobStatus, Outcome};
use fermata_pool::query::RateUsage;
use fermata_pool::time::Instant;

use crate::commands::family::{self, QUOTAS, TENANTS};

/// A quota, or one tenant of it.
pub(super) type Scope = (&'static str, Option<&'static str>);

pub(super) struct Reading {
    pub(super) slots: u64,
    pub(super) queued: u64,
    /// The `max` in effect.
    pub(super) max: Option<u64>,
    /// The rates of requests, by name. A start costs one, and no report corrects that.
    pub(super) requests: BTreeMap<String, RateUsage>,
}

/// A permit that started, or a take that was granted.
pub(super) struct Start {
    pub(super) job: Arc<str>,
    pub(super) quota: &'static str,
    pub(super) tenant: Option<&'static str>,
    pub(super) is_take: bool,
    pub(super) lender: Option<Arc<str>>,
}

impl Start {
    pub(super) fn is_in(&self, (quota, tenant): Scope) -> bool {
        family::is_under(self.quota, quota) && (tenant.is_none() || tenant == self.tenant)
    }
}

/// One applied entry.
pub(super) struct Step {
    pub(super) applied: Applied,
    /// The accepted commands, without their actors and attributes.
    pub(super) commands: Vec<Command>,
    pub(super) starts: Vec<Start>,
    pub(super) before: BTreeMap<Scope, Reading>,
    pub(super) after: BTreeMap<Scope, Reading>,
    /// Whether the entry's timestamp ended an override.
    pub(super) ends_override: bool,
}

impl Step {
    pub(super) fn apply(state: &mut ClusterState, index: u64, entry: &Entry) -> Step {
        let at = entry.stamp.at.max(state.stamp().at);
        let before = read(state, at);
        let ends_override = QUOTAS.iter().any(|quota| {
            let ids = state.quota_overrides(quota).map(|(id, _)| id);
            let overrides =
                ids.flat_map(|id| [state.override_of_max(id), state.override_of_rate(id)]);
            overrides
                .flatten()
                .any(|it| it.expires_at.is_some_and(|expiry| expiry <= at))
        });
        let applied = state.apply(index, entry);
        let accepted = results(entry, &applied).filter(|(_, is_accepted)| *is_accepted);
        Step {
            commands: accepted.flat_map(|(it, _)| equivalents(it)).collect(),
            starts: starts(state, &applied),
            before,
            after: read(state, applied.at),
            applied,
            ends_override,
        }
    }

    /// How often the limits may have changed during the entry.
    pub(super) fn limit_changes(&self) -> usize {
        let changes = self.commands.iter().filter(|it| may_change_limits(it));
        changes.count() + usize::from(self.ends_override)
    }

    /// Each scope that existed throughout, with its readings before and after.
    pub(super) fn scopes(&self) -> impl Iterator<Item = (Scope, &Reading, &Reading)> {
        let after = self.after.iter();
        after.filter_map(|(scope, after)| Some((*scope, self.before.get(scope)?, after)))
    }
}

/// A reset that keeps budgets must act on each quota as its own default reset does.
fn equivalents(command: &Command) -> Vec<Command> {
    match command {
        Command::By { command, .. } => equivalents(command),
        Command::With { attributes, .. } if attributes.contains(&Attribute::KeepBudgets) => {
            Vec::from_iter(QUOTAS.iter().map(|quota| {
                let reset = QuotaReset {
                    quota: (*quota).into(),
                    ..QuotaReset::default()
                };
                Command::ResetQuota(Box::new(reset))
            }))
        }
        command => vec![unwrapped(command).clone()],
    }
}

fn unwrapped(command: &Command) -> &Command {
    match command {
        Command::By { command, .. } | Command::With { command, .. } => unwrapped(command),
        other => other,
    }
}

/// Each command, and whether it or any of its items was accepted.
pub(super) fn results<'a>(
    entry: &'a Entry,
    applied: &'a Applied,
) -> impl Iterator<Item = (&'a Command, bool)> {
    let mut outcomes = applied.outcomes.as_deref().unwrap_or_default();
    entry.commands.iter().map_while(move |command| {
        let own = outcomes.split_off(..command.items())?;
        Some((
            command,
            own.iter()
                .any(|outcome| !matches!(outcome, Outcome::Refused(_))),
        ))
    })
}

/// Lists the harmless commands, so that a newly added command relaxes the checks instead of
/// causing a false violation.
fn may_change_limits(command: &Command) -> bool {
    !matches!(
        command,
        Command::Takeover
            | Command::Submit(_)
            | Command::Started { .. }
            | Command::Completed { .. }
            | Command::Cancel { .. }
            | Command::UseQuota(_)
            | Command::TakeBatch(_)
            | Command::PermitBatch(_)
            | Command::CallerSeen { .. }
            | Command::LeaseExpired { .. }
    )
}

fn read(state: &ClusterState, at: Instant) -> BTreeMap<Scope, Reading> {
    let tenants = || TENANTS.map(Some).into_iter().chain([None]);
    let scopes = QUOTAS.map(|quota| tenants().map(move |tenant| (quota, tenant)));
    let scopes = scopes.into_iter().flatten();
    scopes
        .filter_map(|scope| Some((scope, read_scope(state, scope, at)?)))
        .collect()
}

fn read_scope(state: &ClusterState, (name, tenant): Scope, at: Instant) -> Option<Reading> {
    let quota = state.quota(name)?.definition;
    let usage = state.quota_usage(name, tenant, at)?;
    let (max, rates) = match tenant {
        Some(tenant) => {
            let limits = state.tenant_limits(quota, tenant);
            (limits.max, &limits.rates)
        }
        None => {
            let max = state.pool(&pool_of(name), at)?.amount;
            (max.map(u64::from), &quota.rates)
        }
    };
    let rates = rates.iter().zip(usage.rates);
    let requests = rates.filter(|(rate, _)| *rate.unit == *family::REQUESTS);
    Some(Reading {
        slots: usage.running,
        queued: usage.queued,
        max,
        requests: requests.map(|(rate, it)| (rate.name(), it)).collect(),
    })
}

fn starts(state: &ClusterState, applied: &Applied) -> Vec<Start> {
    let starts = applied.moves.iter().filter_map(|moved| {
        let (quota, tenant, is_take) = family::parse_id(&moved.job)?;
        let has_started = match moved.status {
            JobStatus::Starting { .. } => true,
            JobStatus::Complete { .. } => is_take,
            _ => false,
        };
        has_started.then(|| Start {
            job: Arc::clone(&moved.job),
            quota,
            tenant,
            is_take,
            lender: lender_of(state, &moved.job),
        })
    });
    starts.collect()
}

pub(super) fn lender_of(state: &ClusterState, job: &str) -> Option<Arc<str>> {
    find_attribute!(state.job_attributes(state.job(job)?.number), Borrows).cloned()
}

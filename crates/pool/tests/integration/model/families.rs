//! The model's parents and plans (S131, S132), and the heads that an edit concerns (S147).

use std::collections::BTreeSet;

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::Command;
use fermata_pool::named_quota::{Assignment, Plan, Quota, TenantLimits};

use super::commands::Response;
use super::history::{Fact, Gate, Job, Model, Scope};
use super::job_spec;
use super::named_quotas::{bucket_id, pool_id, rates_of, reserve_at};

pub(crate) const QUEUE_DEFAULT: u64 = 10_000;

/// A quota that a job must pass, with its tenant's plan there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Level<'a> {
    pub(crate) quota: &'a Quota,
    pub(crate) plan: Option<&'a Plan>,
}

impl<'a> Level<'a> {
    pub(crate) fn new(facts: &[Fact], quota: &'a Quota, tenant: Option<&str>) -> Self {
        let latest = || {
            facts.iter().rev().find_map(|fact| match fact {
                Fact::Configured(Command::AssignPlan(it)) if it.quota == quota.name => {
                    (Some(&*it.tenant) == tenant).then_some(it.plan.as_ref())
                }
                _ => None,
            })
        };
        let plan = quota
            .options
            .plans
            .iter()
            .find(|plan| latest() == Some(Some(&plan.name)));
        Level { quota, plan }
    }

    pub(crate) fn limits(self) -> &'a TenantLimits {
        self.plan
            .map_or(&self.quota.per_tenant, |plan| &plan.limits)
    }

    /// The gates that all tenants share.
    pub(crate) fn gates(self) -> Vec<Gate> {
        let state = pool_id(self.quota);
        let mut gates = vec![Gate::Slot(state.clone()), Gate::Rate(state)];
        gates.extend(
            rates_of(self.quota, None)
                .into_iter()
                .skip(1)
                .map(|(scope, _)| Gate::Rate(scope)),
        );
        gates
    }
}

/// Moves a quota's options from the attributes into its definition.
pub(crate) fn with_options(put: &Command, attributes: &[Attribute]) -> Command {
    let mut put = put.clone();
    if let (Command::PutQuota { quota, .. }, Some(options)) =
        (&mut put, find_attribute!(attributes, QuotaOptions))
    {
        quota.options.clone_from(options);
    }
    put
}

/// A copy of the quota whose per-tenant limits are those of this tenant.
pub(crate) fn seen_by(facts: &[Fact], quota: &Quota, tenant: Option<&str>) -> Quota {
    let mut copy = quota.clone();
    copy.per_tenant = Level::new(facts, quota, tenant).limits().clone();
    copy
}

/// A quota and then its ancestors, nearest first.
pub(crate) fn lineage<'a>(quotas: &[&'a Quota], quota: &'a Quota, by_name: bool) -> Vec<&'a Quota> {
    let (mut found, mut next) = (vec![quota], 0);
    while let Some(child) = found.get(next).copied() {
        let mut parents = Vec::from_iter(&child.options.parents);
        if by_name {
            parents.sort();
        }
        for parent in parents {
            if found.iter().all(|known| known.name != *parent) {
                found.extend(quotas.iter().find(|quota| quota.name == *parent));
            }
        }
        next += 1;
    }
    found
}

/// Whether an edit changes only numbers (S147).
fn keeps_shape(before: &Quota, after: &Quota) -> bool {
    let shape = |quota: &Quota| {
        let parents = BTreeSet::from_iter(quota.options.parents.clone());
        let rates = Vec::from_iter(quota.rates.iter().map(|rate| bucket_id("", rate, None)));
        let plans = quota.options.plans.iter();
        let plans = plans.map(|plan| (Some(plan.name.clone()), &plan.limits));
        let limits = plans.chain([(None, &quota.per_tenant)]);
        let limits = Vec::from_iter(limits.map(|(name, it)| (name, it.max, it.rates.clone())));
        (parents, rates, limits)
    };
    shape(before) == shape(after)
}

impl<'a> Job<'a> {
    pub(crate) fn govern(&mut self, facts: &[Fact], quotas: &[&'a Quota], by_name: bool) {
        self.quota = job_spec::governing(quotas, self.limits);
        let Some(own) = self.quota else { return };
        let level = |quota| Level::new(facts, quota, self.tenant());
        self.levels = lineage(quotas, own, by_name)
            .into_iter()
            .map(level)
            .collect();
        self.has_relatives = self.levels.len() > 1
            || quotas
                .iter()
                .any(|other| other.options.parents.contains(&own.name));
    }

    pub(crate) fn level(&self, pool: &str) -> Option<Level<'a>> {
        let name = pool.strip_prefix("cap:")?;
        self.levels
            .iter()
            .copied()
            .find(|level| *level.quota.name == *name)
    }

    /// Whether this is the job's pool or that of an ancestor.
    pub(crate) fn is_under(&self, pool: &str) -> bool {
        self.level(pool).is_some() || self.limits.is_some() && *job_spec::pool_of(self) == *pool
    }

    /// The position of the level that has this shared gate.
    pub(crate) fn depth_of(&self, gate: &Gate) -> Option<usize> {
        self.levels
            .iter()
            .position(|level| level.gates().contains(gate))
    }

    pub(crate) fn plan_weight(&self) -> u64 {
        self.levels
            .iter()
            .find_map(|level| level.plan)
            .map_or(1, |plan| plan.weight)
    }
}

impl Model {
    pub(crate) fn has_valid_parents(&self, quota: &Quota) -> bool {
        quota.options.parents.iter().all(|parent| {
            self.quota(parent).is_some_and(|(parent, _)| {
                lineage(&self.quotas(), parent, true)
                    .iter()
                    .all(|it| it.name != quota.name)
            })
        })
    }

    /// Makes the heads due that the edit or creation of a quota concerns (S82, S147).
    pub(crate) fn follow_edit(&mut self, before: Option<&Quota>, after: &Quota) {
        let mut pools = vec![pool_id(after)];
        if self.has_format(5) {
            if let Some(before) = before.filter(|before| keeps_shape(before, after)) {
                return self.follow_resize(before, after);
            }
        } else if before.map_or(&[][..], |it| &it.options.parents) != after.options.parents {
            let (quotas, versions) = (self.quotas(), before.into_iter().chain([after]));
            pools.extend(
                versions
                    .flat_map(|it| lineage(&quotas, it, true))
                    .map(pool_id),
            );
        }
        self.reconsider(&pools, |_| true);
    }

    fn follow_resize(&mut self, before: &Quota, after: &Quota) {
        if before == after {
            return;
        }
        self.update_accounts(&[], None);
        let gates = Level::new(&self.facts, after, None).gates();
        let holders = self.waits().into_iter().filter(|(_, wait)| {
            gates.contains(&wait.gate) || wait.kept.iter().any(|gate| gates.contains(gate))
        });
        let due = Vec::from_iter(holders.map(|(head, _)| Fact::Due(head.job)));
        self.facts.extend(due);
    }

    /// Orders the pools of quotas by age.
    pub(crate) fn creation_of(&self, pool: &str) -> Option<usize> {
        self.facts.iter().position(|fact| match fact {
            Fact::Configured(Command::PutQuota { quota, .. }) => *pool_id(quota) == *pool,
            _ => false,
        })
    }

    pub(crate) fn assign_plan(&mut self, command: &Command, assignment: &Assignment) -> Response {
        let Some((quota, _)) = self.quota(&assignment.quota) else {
            return Response::Refused("unknown_quota");
        };
        let (quota, tenant) = (quota.clone(), Some(&*assignment.tenant));
        let is_unknown = |name: &_| quota.options.plans.iter().all(|plan| plan.name != *name);
        if assignment.plan.as_ref().is_some_and(is_unknown) {
            return Response::Refused("invalid_request");
        }
        let earlier = self.earlier_rates(&quota, tenant);
        self.configure(command);
        self.carry_over(&earlier, &quota, tenant);
        self.reconsider(&[pool_id(&quota)], |job| job.tenant() == tenant);
        Response::Done
    }

    /// Makes the affected heads of these pools and their descendants due.
    fn reconsider(&mut self, pools: &[Scope], is_affected: impl Fn(&Job<'_>) -> bool) {
        let is_under = |job: &Job<'_>| pools.iter().any(|pool| job.is_under(pool));
        let jobs = self.jobs();
        let edited = Vec::from_iter(jobs.iter().filter(|it| is_under(it)).map(job_spec::pool_of));
        self.drop_lost_turns(|pool| edited.contains(pool));
        self.update_accounts(&[], None);
        for head in self.heads() {
            let job = self.job(head.job);
            if is_under(&job) && is_affected(&job) {
                self.push(Fact::Due(head.job));
            }
        }
    }

    /// The quotas whose queue limits apply to a job (S145).
    pub(crate) fn queue_levels<'a>(&self, job: &Job<'a>) -> Vec<Level<'a>> {
        let count = if self.has_format(5) { usize::MAX } else { 1 };
        job.levels.iter().copied().take(count).collect()
    }

    /// Whether one of a job's quotas has no room for it, or for its tenant (S84, S137, S145).
    pub(crate) fn is_queue_full(&self, job: &Job<'_>, level: Level<'_>) -> bool {
        let (jobs, pool, max) = (self.jobs(), pool_id(level.quota), level.quota.queue);
        let is_own = |other: &Job<'_>| other.quota == Some(level.quota);
        let mut waiting = Vec::from_iter(jobs.iter().filter(|it| it.in_queue));
        waiting.retain(|it| is_own(it) || (self.has_format(5) && it.is_under(&pool)));
        let of_tenant = waiting.iter().filter(|it| it.tenant() == job.tenant());
        let tenant_max = job.tenant().and(level.limits().queue);
        if tenant_max.is_some_and(|max| of_tenant.count() as u64 >= max) {
            return true;
        }
        let counts = |other: &Job<'_>| max != QUEUE_DEFAULT || is_own(other);
        waiting.retain(|other| counts(other));
        let reserve = u64::from(self.has_format(4)) * reserve_at(job, &pool, max);
        counts(job) && waiting.len() as u64 + reserve >= max
    }

    /// Whether a job waits for an ancestor's rate while a nearer quota is paused.
    pub(crate) fn is_paused_below(&self, job: &Job<'_>, awaited: &Gate) -> bool {
        let nearer = job.levels.iter().take(job.depth_of(awaited).unwrap_or(0));
        matches!(awaited, Gate::Rate(_))
            && nearer
                .flat_map(|level| level.gates())
                .any(|gate| match gate {
                    Gate::Rate(scope) => {
                        (self.is_suspended(&scope) || self.override_count(&scope) == Some(0))
                            && !self.is_open(job, &Gate::Rate(scope))
                    }
                    Gate::Slot(pool) => self.effective_amount(job, &pool) == Some(0),
                    Gate::Event | Gate::TenantSlot(_) | Gate::Worker => false,
                })
    }
}

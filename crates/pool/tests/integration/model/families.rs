//! The model's parents and plans (S131, S132).

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::Command;
use fermata_pool::named_quota::{Assignment, Plan, Quota, TenantLimits};

use super::commands::Response;
use super::history::{Fact, Gate, Job, Model, Scope};
use super::job_spec;
use super::named_quotas::{pool_id, rates_of};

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
        let pool = pool_id(self.quota);
        let mut gates = vec![Gate::Slot(pool.clone()), Gate::Rate(pool)];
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
fn lineage<'a>(quotas: &[&'a Quota], quota: &'a Quota) -> Vec<&'a Quota> {
    let (mut found, mut next) = (vec![quota], 0);
    while let Some(child) = found.get(next).copied() {
        for parent in &child.options.parents {
            if found.iter().all(|known| known.name != *parent) {
                found.extend(quotas.iter().find(|quota| quota.name == *parent));
            }
        }
        next += 1;
    }
    found
}

impl<'a> Job<'a> {
    pub(crate) fn govern(&mut self, facts: &[Fact], quotas: &[&'a Quota]) {
        self.quota = job_spec::governing(quotas, self.limits);
        let Some(own) = self.quota else { return };
        let level = |quota| Level::new(facts, quota, self.tenant());
        self.levels = lineage(quotas, own).into_iter().map(level).collect();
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
                lineage(&self.quotas(), parent)
                    .iter()
                    .all(|it| it.name != quota.name)
            })
        })
    }

    /// The pools whose jobs are evaluated again after an edit, including those of their descendants.
    pub(crate) fn pools_of_edit(&self, before: &Quota, after: &Quota) -> Vec<Scope> {
        if before.options.parents == after.options.parents {
            return vec![pool_id(after)];
        }
        [before, after]
            .into_iter()
            .flat_map(|quota| lineage(&self.quotas(), quota))
            .map(pool_id)
            .collect()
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
        self.reconsider(|job| job.tenant() == tenant && job.is_under(&pool_id(&quota)));
        Response::Done
    }

    /// Makes the heads that an edit concerns due.
    pub(crate) fn reconsider(&mut self, is_affected: impl Fn(&Job<'_>) -> bool) {
        self.drop_lost_turns();
        self.update_accounts(&[]);
        for head in self.heads() {
            if is_affected(&self.job(head.job)) {
                self.push(Fact::Due(head.job));
            }
        }
    }

    /// Whether a job waits for an ancestor's rate while a nearer quota is paused.
    pub(crate) fn is_paused_below(&self, job: &Job<'_>, awaited: &Gate) -> bool {
        let nearer = job.levels.iter().take(job.depth_of(awaited).unwrap_or(0));
        matches!(awaited, Gate::Rate(_))
            && nearer
                .flat_map(|level| level.gates())
                .any(|gate| match gate {
                    Gate::Rate(scope) => {
                        (self.backoff(&scope).is_some() || self.override_count(&scope) == Some(0))
                            && !self.is_open(job, &Gate::Rate(scope))
                    }
                    Gate::Slot(pool) => self.effective_amount(job, &pool) == Some(0),
                    Gate::TenantSlot(_) | Gate::Server => false,
                })
    }
}

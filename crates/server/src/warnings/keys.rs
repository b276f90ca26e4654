//! What would make an isolated or billing key useless or unsafe.

use fermata_api::warnings::EditWarning;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::format::TENANT_READS;
use fermata_pool::named_quota::{Quota, QuotaRate};

use crate::convert::names;

const DAY_S: u32 = 86_400;

pub(crate) fn warnings(state: &ClusterState, key: &ApiKey) -> Vec<EditWarning> {
    let (mut warnings, restrictions) = (Vec::new(), state.restrictions(key));
    if !key.is_billing() && !state.reads_bound(key) && restrictions.is_none_or(|it| !it.reads_own) {
        return warnings;
    }
    let has_tenants = restrictions.is_some_and(|it| it.tenants.is_some());
    if has_tenants && key.owner != key.id && !state.reads_tenants(key) {
        let message = format!(
            "this key sees all jobs of its owner {:?}, whatever their tenant; replace it once the cluster has \
             format {TENANT_READS}",
            key.owner
        );
        warnings.push(EditWarning::new("other_tenants", message));
    }
    let unknown = |kind, name| {
        EditWarning::new(
            "unknown_name",
            format!("{kind} {name:?} not found; see `fermata {kind} list`"),
        )
    };
    // A key that may set limits can also list keys of inline limits.
    let missing = key
        .capacity_keys
        .iter()
        .filter(|name| !key.may_set_limits() && state.quota(name).is_none());
    warnings.extend(missing.map(|name| unknown("quota", name)));
    for (quota, tenant) in isolated_uses(state, key) {
        for warning in unprotected_budgets(
            state,
            &Vec::from_iter(state.quota_lineage(quota)),
            tenant,
            "this key",
        ) {
            warnings.extend((!warnings.contains(&warning)).then_some(warning));
        }
    }
    let allowed = restrictions.and_then(|it| it.targets.as_ref());
    for id in &key.events {
        match (state.event(id).map(|it| &it.definition.targets), allowed) {
            (None, _) => warnings.push(unknown("event", id)),
            (Some(targets), Some(allowed))
                if !targets.is_empty() && !targets.iter().any(|it| allowed.contains(it)) =>
            {
                let message = format!(
                    "event {id:?} has the targets {targets:?} and the key has {allowed:?}, so its launches \
                     for workers fail; change the event, or create a key with --target"
                );
                warnings.push(EditWarning::new("targets", message));
            }
            _ => {}
        }
    }
    warnings
}

/// Each quota that an isolated submitter lists, with its default tenant.
fn isolated_uses<'a>(
    state: &'a ClusterState,
    key: &'a ApiKey,
) -> impl Iterator<Item = (&'a str, Option<&'a str>)> {
    let isolated = state
        .restrictions(key)
        .filter(|it| it.reads_own && key.role == Role::Submitter);
    isolated.into_iter().flat_map(|restrictions| {
        let tenant = restrictions
            .tenants
            .iter()
            .flatten()
            .next()
            .map(|name| &**name);
        key.capacity_keys
            .iter()
            .map(move |quota| (&**quota, tenant))
    })
}

/// Warns of shared rates of a day or more that one key could use up, because neither a per-tenant
/// rate nor a smaller rate of a descendant limits it.
pub(super) fn unprotected_budgets(
    state: &ClusterState,
    lineage: &[&Quota],
    tenant: Option<&str>,
    subject: &str,
) -> Vec<EditWarning> {
    let is_long = |rate: &&QuotaRate| rate.settings().window_s >= DAY_S;
    let of_tenant = lineage
        .iter()
        .filter_map(|quota| Some(&state.tenant_limits(quota, tenant?).rates));
    let (of_tenant, mut warnings) = (Vec::from_iter(of_tenant.flatten()), Vec::new());
    for (depth, quota) in lineage.iter().enumerate() {
        for rate in quota.rates.iter().filter(is_long) {
            let nearer = lineage[..depth]
                .iter()
                .flat_map(|it| &it.rates)
                .filter(is_long);
            let mut bounds = nearer.chain(of_tenant.iter().copied());
            if !bounds.any(|bound| bound.unit == rate.unit && bound.count < rate.count) {
                let message = format!(
                    "{subject} can use up {} of quota \"{}\" for all teams; limit each team with \
                     `fermata quota set --tenant-rate`",
                    names::rate(rate),
                    quota.name
                );
                warnings.push(EditWarning::new("unprotected_budget", message));
            }
        }
    }
    warnings
}

//! Converts API keys.

use fermata_api::auth::{self, KeyRequest, KeyView, ReadScope};
use fermata_api::jobs::Priority;
use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, KeyHash, Restrictions, Role, StoredKey};
use fermata_pool::attribute::Attribute;
use fermata_pool::format::TENANT_READS;
use fermata_pool::limits::InvalidField;
use fermata_pool::time::Instant;

use super::from_api::invalid;
use super::to_api::time;

/// Sets the restrictions of a `KeyView` or `SessionView`, which have the same fields.
macro_rules! show_restrictions {
    ($view:ident, $restrictions:expr, $reads_bound:expr) => {{
        use fermata_api::{auth::ReadScope, jobs::Priority};
        use $crate::convert::keys::names;
        let it = $restrictions;
        $view.read = if it.reads_own {
            ReadScope::Own
        } else if $reads_bound {
            ReadScope::Bound
        } else {
            ReadScope::All
        };
        $view.targets = it.targets.as_deref().map(names);
        $view.groups = it.groups.as_deref().map(names);
        $view.tenants = it.tenants.as_deref().map(names);
        $view.priority_max = it.priority_max.and_then(|max| Priority::new(max.into()));
        $view.unfinished_max = it.unfinished_max;
        $view.backoff_max_s = it.backoff_max_s;
    }};
}

pub(crate) use show_restrictions;

/// A key that is bound or has tenants reads only those, unless the request says otherwise (S230).
fn read_scope(body: &KeyRequest) -> Result<ReadScope, ProblemDetails> {
    let is_bound = !(body.events.is_empty() && body.capacity_keys.is_empty());
    let is_bound_submitter =
        (is_bound || body.tenants.is_some()) && body.role == auth::Role::Submitter;
    Ok(match (body.read, body.role) {
        (Some(ReadScope::Bound), _) if !is_bound_submitter => {
            let allowed =
                "all or own, unless the key is a submitter with events, capacity_keys or tenants";
            return Err(invalid(InvalidField::new("read", "bound", allowed)));
        }
        (Some(scope), _) => scope,
        (None, _) if is_bound_submitter => ReadScope::Bound,
        (None, auth::Role::Billing | auth::Role::Admin) => ReadScope::All,
        (None, _) if is_bound => ReadScope::Own,
        (None, _) => ReadScope::All,
    })
}

/// The key, and the attributes of the command that creates it.
pub(crate) fn from_request(
    body: KeyRequest,
    hash: KeyHash,
    format: u32,
) -> Result<(ApiKey, Vec<Attribute>), ProblemDetails> {
    let read = read_scope(&body)?;
    let is_bound = !(body.events.is_empty() && body.capacity_keys.is_empty());
    // An older format can give what `own` or `bound` meant there, if the request asks for it. Otherwise the attribute
    // makes the request fail, and name the nodes that hold the format back.
    let suits_older_format =
        body.read == Some(ReadScope::Own) || (is_bound && body.read == Some(ReadScope::Bound));
    let reads_tenants = body.tenants.is_some()
        && read != ReadScope::All
        && (format >= TENANT_READS || !suits_older_format);
    let is_billing = body.role == auth::Role::Billing;
    if is_billing && body.capacity_keys.is_empty() {
        return Err(invalid(InvalidField::new(
            "capacity_keys",
            "no quota",
            "at least one quota for the role billing",
        )));
    }
    // A stored viewer with this right is a billing key.
    if body.limits && body.role != auth::Role::Submitter {
        return Err(invalid(InvalidField::new(
            "limits",
            "a value",
            "none unless the role is submitter",
        )));
    }
    let restrictions = Restrictions {
        reads_own: read == ReadScope::Own,
        targets: body.targets.map(stored),
        groups: body.groups.map(stored),
        tenants: body.tenants.map(stored),
        priority_max: body.priority_max.map(Priority::get),
        unfinished_max: body.unfinished_max,
        backoff_max_s: body.backoff_max_s,
    };
    let key = ApiKey {
        owner: body.owner.as_deref().unwrap_or(&body.id).into(),
        id: body.id.into(),
        hash,
        role: match body.role {
            auth::Role::Admin => Role::Admin,
            auth::Role::Worker => Role::Worker,
            auth::Role::Submitter => Role::Submitter,
            _ => Role::Viewer,
        },
        limits: body.limits || is_billing,
        events: stored(body.events),
        capacity_keys: stored(body.capacity_keys),
        worker: body.server.map(Box::from),
        expires_at: body.expires_at.map(|at| Instant::from_ms(at.unix_ms())),
    };
    key.check(&restrictions).map_err(invalid)?;
    let restrictions =
        (restrictions != Restrictions::NONE).then(|| Attribute::Restrictions(restrictions.into()));
    let bound = (read == ReadScope::Bound).then_some(Attribute::ReadsBound);
    let tenants = reads_tenants.then_some(Attribute::ReadsTenants);
    let attributes = [restrictions, bound, tenants].into_iter().flatten();
    Ok((key, attributes.collect()))
}

fn stored<T: From<String>>(names: Vec<String>) -> Vec<T> {
    names.into_iter().map(T::from).collect()
}

pub(crate) fn view(state: &ClusterState, stored: &StoredKey, now: Instant) -> KeyView {
    let key = &stored.key;
    let mut view = KeyView::new(&key.id, role_of(key), time(stored.created_at));
    view.owner = key.owner.to_string();
    view.limits = key.may_set_limits();
    view.events = names(&key.events);
    view.capacity_keys = names(&key.capacity_keys);
    view.server = key.worker.as_deref().map(str::to_owned);
    view.expires_at = key.expires_at.map(time);
    view.expired = key.is_expired(now);
    let restrictions = state.restrictions(key).cloned().unwrap_or_default();
    show_restrictions!(view, restrictions, state.reads_bound(key));
    view
}

pub(crate) fn role_of(key: &ApiKey) -> auth::Role {
    if key.is_billing() {
        auth::Role::Billing
    } else {
        role(key.role)
    }
}

pub(crate) fn role(role: Role) -> auth::Role {
    match role {
        Role::Viewer => auth::Role::Viewer,
        Role::Submitter => auth::Role::Submitter,
        Role::Worker => auth::Role::Worker,
        Role::Admin => auth::Role::Admin,
    }
}

pub(crate) fn names<T: ToString>(names: &[T]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

//! Identifies one count of a quota's rate: the shared one, or a tenant's.

use alloc::borrow::Cow;
use alloc::sync::Arc;

use crate::model::id::ScopeId;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::parts::definitions::Definitions;
use crate::schema::header::StoredQuota;

/// A rate of a stored quota, and whose count of it is meant.
///
/// `Gates::read_rate`, `Scopes::charge_rate` and `Scopes::refund_rate` take this, so that callers
/// need not know where a count is kept. The quota's first rate uses the window of its pool, and the
/// others have a bucket each. A tenant's count is in its row, in a scope, or only in the ledger.
#[derive(Clone, Debug)]
pub(crate) struct RateRef<'a> {
    /// The pool of the quota.
    pub(crate) pool: ScopeNumber,
    pub(crate) quota: &'a Quota,
    pub(crate) rate: &'a QuotaRate,
    owner: Owner<'a>,
}

#[derive(Clone, Debug)]
enum Owner<'a> {
    /// All tenants share the window with this scope and ID.
    Shared(ScopeNumber, &'a str),
    Tenant(Cow<'a, Arc<str>>),
}

impl<'a> RateRef<'a> {
    /// The rates that all tenants of a quota share.
    pub(crate) fn shared(pool: ScopeNumber, stored: &'a StoredQuota) -> impl Iterator<Item = Self> {
        let StoredQuota { quota, windows, .. } = stored;
        let rates = quota.rates.iter().zip(windows);
        rates.map(move |(rate, (scope, id))| Self {
            pool,
            quota,
            rate,
            owner: Owner::Shared(*scope, id),
        })
    }

    pub(crate) fn of_tenant(
        pool: ScopeNumber,
        quota: &'a Quota,
        rate: &'a QuotaRate,
        tenant: &'a Arc<str>,
    ) -> Self {
        let owner = Owner::Tenant(Cow::Borrowed(tenant));
        Self {
            pool,
            quota,
            rate,
            owner,
        }
    }

    /// The ID of its window, as stored and as users see it.
    pub(crate) fn id(&self) -> Cow<'a, str> {
        match &self.owner {
            Owner::Shared(_, id) => Cow::Borrowed(id),
            Owner::Tenant(name) => self.rate.bucket_id(&self.quota.name, Some(name)).into(),
        }
    }

    pub(crate) fn tenant(&self) -> Option<&Arc<str>> {
        match &self.owner {
            Owner::Shared(..) => None,
            Owner::Tenant(name) => Some(name),
        }
    }

    /// The scope of a shared rate, which exists for as long as the rate does.
    pub(crate) fn shared_scope(&self) -> Option<ScopeNumber> {
        match self.owner {
            Owner::Shared(scope, _) => Some(scope),
            Owner::Tenant(_) => None,
        }
    }

    pub(crate) fn is_tenants(&self) -> bool {
        self.tenant().is_some()
    }

    /// Whether the rate has a calendar period, so that its count follows the ledger.
    pub(crate) fn is_budget(&self) -> bool {
        self.rate.period().is_some()
    }
}

impl Definitions {
    /// The rates of a tenant in the quota of a pool, or with `None` the shared ones.
    pub(crate) fn rates_in<'a>(
        &'a self,
        pool: ScopeNumber,
        tenant: Option<&'a Arc<str>>,
    ) -> impl Iterator<Item = RateRef<'a>> {
        let stored = self.quota_at(pool);
        let shared = stored.filter(|_| tenant.is_none()).into_iter();
        let own = stored.zip(tenant).into_iter();
        let own = own.flat_map(move |(stored, tenant)| {
            let rates = self.rates_of(&stored.quota, Some(tenant)).iter();
            rates.map(move |rate| RateRef::of_tenant(pool, &stored.quota, rate, tenant))
        });
        shared
            .flat_map(move |stored| RateRef::shared(pool, stored))
            .chain(own)
    }

    /// The shared rates of the quota of a pool, and then the tenant's.
    pub(crate) fn rates_used_by<'a>(
        &'a self,
        pool: ScopeNumber,
        tenant: Option<&'a Arc<str>>,
    ) -> impl Iterator<Item = RateRef<'a>> {
        let own = tenant.map(|tenant| self.rates_in(pool, Some(tenant)));
        self.rates_in(pool, None).chain(own.into_iter().flatten())
    }

    /// Whether a window is that of a quota's rate of a day or longer, which most resets keep.
    pub(crate) fn is_long_rate(&self, id: &str) -> bool {
        let rate = self.rate_named(id);
        rate.is_some_and(|rate| !rate.rate.settings().is_short())
    }

    /// The rate that has this window ID.
    pub(crate) fn rate_named(&self, id: &str) -> Option<RateRef<'_>> {
        let (name, tenant) = match ScopeId::parse(id)? {
            ScopeId::Capacity(name) => (Cow::Borrowed(name), None),
            other => other.quota_window().map(|id| (id.quota, id.tenant))?,
        };
        let (pool, stored) = self.quota_named(&name).ok()?;
        let Some(tenant) = tenant else {
            return RateRef::shared(pool, stored).find(|rate| rate.id() == id);
        };
        let quota = &stored.quota;
        let mut rates = self.rates_of(quota, Some(tenant)).iter();
        Some(RateRef {
            pool,
            quota,
            rate: rates.find(|rate| rate.bucket_id(&name, Some(tenant)) == id)?,
            owner: Owner::Tenant(Cow::Owned(tenant.into())),
        })
    }
}

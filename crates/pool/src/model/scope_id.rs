//! The typed form of a pool's or bucket's ID (S9, S78).

use alloc::borrow::Cow;
use alloc::string::String;
use core::fmt;

use fermata_ids::{ANY, CAPACITY, EVENT, JOB, NODE, QUOTA_RATE, RATE, join};

/// The ID of a pool or bucket, split at its prefix. [`check_scope_name`] validates the rest.
///
/// [`check_scope_name`]: crate::id::check_scope_name
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeId<'a> {
    /// `cap:KEY`: the pool of a capacity key, or of the quota with that name.
    Capacity(&'a str),
    /// `event:ID`: an event's own pool.
    Event(&'a str),
    /// `node:NODE@JOB`: the pool of one node of a workflow job.
    Node {
        /// The node.
        node: &'a str,
        /// The workflow job.
        job: &'a str,
    },
    /// `job:ID`: the pool of a single job.
    Job(&'a str),
    /// `rate:KEY`: the bucket of a `rate` limit.
    Rate(&'a str),
    /// `quota:NAME/UNIT/LENGTH[/TENANT]`: a rate of a quota. See [`ScopeId::quota_window`].
    QuotaRate(&'a str),
}

/// The parts of a `quota:` ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaWindow<'a> {
    /// The quota's name.
    pub quota: Cow<'a, str>,
    /// What the rate counts.
    pub unit: &'a str,
    /// `day`, `week`, `month`, or seconds as in `60s`.
    pub length: &'a str,
    /// Set if the rate is a tenant's.
    pub tenant: Option<&'a str>,
}

/// Maximum length of a key, in bytes.
pub const KEY_BYTES_MAX: usize = 128;

/// Whether the text matches `[a-z][a-z0-9_]{0,31}`, as the unit of a rate does (S78).
#[must_use]
pub fn is_unit(text: &str) -> bool {
    fermata_ids::is_unit(text)
}

impl<'a> ScopeId<'a> {
    /// Returns `None` for text that has none of the six forms.
    #[must_use]
    #[inline]
    pub fn parse(id: &'a str) -> Option<Self> {
        Some(match fermata_ids::split(id)? {
            (CAPACITY, key) => Self::Capacity(key),
            (EVENT, event) => Self::Event(event),
            (NODE, rest) => {
                let (node, job) = rest.split_once('@')?;
                Self::Node { node, job }
            }
            (JOB, job) => Self::Job(job),
            (RATE, key) => Self::Rate(key),
            (QUOTA_RATE, rest) => Self::QuotaRate(rest),
            _ => return None,
        })
    }

    /// The ID as text, built with one allocation.
    #[must_use]
    pub fn name(self) -> String {
        match self {
            Self::Capacity(key) => join(CAPACITY, key),
            Self::Event(event) => join(EVENT, event),
            Self::Node { node, job } => [NODE, node, "@", job].concat(),
            Self::Job(job) => join(JOB, job),
            Self::Rate(key) => join(RATE, key),
            Self::QuotaRate(rest) => join(QUOTA_RATE, rest),
        }
    }

    /// Whether this is a bucket, which has a rate but no slots or queue.
    #[must_use]
    pub fn is_bucket(self) -> bool {
        matches!(self, Self::Rate(_) | Self::QuotaRate(_))
    }

    /// The key of a `cap:` ID.
    #[must_use]
    pub fn capacity_key(self) -> Option<&'a str> {
        match self {
            Self::Capacity(key) => Some(key),
            _ => None,
        }
    }

    /// The event of an `event:` ID.
    #[must_use]
    pub fn event(self) -> Option<&'a str> {
        match self {
            Self::Event(event) => Some(event),
            _ => None,
        }
    }

    /// The capacity key, rate key or quota by which an API key is bound to this scope.
    #[must_use]
    pub fn binding_key(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Capacity(key) | Self::Rate(key) => Some(key.into()),
            _ => Some(self.quota_window()?.quota),
        }
    }

    /// The parts of a `quota:` ID, if they are valid.
    #[must_use]
    pub fn quota_window(self) -> Option<QuotaWindow<'a>> {
        let Self::QuotaRate(rest) = self else {
            return None;
        };
        let (quota, unit, length, tenant) = fermata_ids::split_quota_rate(rest)?;
        Some(QuotaWindow {
            quota,
            unit,
            length,
            tenant,
        })
    }
}

impl fmt::Display for ScopeId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

impl<'a> QuotaWindow<'a> {
    /// Returns `None` unless the text is a valid `quota:` ID.
    #[must_use]
    pub fn parse(id: &'a str) -> Option<Self> {
        ScopeId::parse(id)?.quota_window()
    }

    /// What the IDs of all buckets of a quota begin with.
    #[must_use]
    pub fn prefix(quota: &str) -> String {
        if quota.contains(['%', '/']) {
            let escaped = quota.replace('%', "%25").replace('/', "%2F");
            return [QUOTA_RATE, &escaped, "/"].concat();
        }
        [QUOTA_RATE, quota, "/"].concat()
    }

    /// The ID under which a tenant backs off, whatever rates it has (S128).
    #[must_use]
    pub fn whole_tenant(quota: &str, tenant: &str) -> String {
        QuotaWindow {
            quota: quota.into(),
            unit: ANY,
            length: ANY,
            tenant: Some(tenant),
        }
        .name()
    }

    /// Whether this names a whole tenant instead of a rate.
    #[must_use]
    pub fn is_whole_tenant(&self) -> bool {
        self.unit == ANY
    }

    pub(crate) fn name(&self) -> String {
        let (slash, tenant) = self.tenant.map_or(("", ""), |tenant| ("/", tenant));
        [
            &Self::prefix(&self.quota),
            self.unit,
            "/",
            self.length,
            slash,
            tenant,
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_round_trips() {
        for id in [
            "cap:a:b",
            "event:e",
            "node:n@j",
            "job:j",
            "rate:é",
            "quota:q/tokens/day",
        ] {
            assert_eq!(ScopeId::parse(id).unwrap().name(), id);
        }
        for other in ["", "cap", "pool:x", "node:n", "Cap:x"] {
            assert_eq!(ScopeId::parse(other), None);
        }
    }

    #[test]
    fn quota_and_tenant_may_contain_separators() {
        let id = "quota:a%2Fb%252F/tokens/60s/team/eu";
        let window = QuotaWindow::parse(id).unwrap();
        assert_eq!((&*window.quota, window.tenant), ("a/b%2F", Some("team/eu")));
        assert_eq!(window.name(), id);
    }

    #[test]
    fn invalid_quota_window_is_bound_to_no_key() {
        let key = |id| ScopeId::parse(id).unwrap().binding_key();
        assert_eq!(key("quota:llm/tokens/month").as_deref(), Some("llm"));
        assert_eq!(key("quota:llm/tokens/year"), None);
        assert_eq!(key("event:llm"), None);
    }
}

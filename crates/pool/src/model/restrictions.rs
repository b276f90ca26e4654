//! The optional restrictions of an API key (S106). Since format 3.

use crate::model::access::BINDINGS_MAX;
use crate::model::id::{check_id, check_key};
use crate::model::limits::{InvalidField, within};
use crate::model::quota::LONG_BACKOFF_S_MAX;
use crate::model::validation::{check_priority, check_targets};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;
use serde::{Deserialize, Serialize};

/// The upper bound of [`Restrictions::unfinished_max`], as for the cluster's setting.
const UNFINISHED_MAX: u64 = 10_000_000;

/// What a key may not do although its role allows it. `None` restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restrictions {
    /// Whether the key sees only its owner's jobs and what it is bound to.
    pub reads_own: bool,
    /// The workers and groups on which a submitter's jobs may run.
    pub targets: Option<Vec<Box<str>>>,
    /// The groups that a worker may join.
    pub groups: Option<Vec<Box<str>>>,
    /// The tenants that a submitter may use. The first is its default.
    pub tenants: Option<Vec<Arc<str>>>,
    /// The highest priority that a submitter may use.
    pub priority_max: Option<i8>,
    /// A submitter adds no job while its owner has this many unfinished ones.
    pub unfinished_max: Option<u64>,
    /// The longest backoff that the key can cause, in seconds.
    pub backoff_max_s: Option<u64>,
}

/// Who chose a worker's groups (S108). Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupSource {
    /// An admin key, so worker keys cannot change them.
    Admin,
    /// A worker key that lists no groups, so no admin has approved them.
    Worker,
}

impl Restrictions {
    /// Those of a key that has none.
    pub const NONE: Restrictions = Restrictions {
        reads_own: false,
        targets: None,
        groups: None,
        tenants: None,
        priority_max: None,
        unfinished_max: None,
        backoff_max_s: None,
    };

    /// The tenant of a request that names none.
    #[must_use]
    pub fn default_tenant(&self) -> Option<Arc<str>> {
        self.tenants.as_ref()?.first().cloned()
    }

    /// Whether the key may name a tenant.
    #[must_use]
    pub fn allows_tenant(&self, tenant: &str) -> bool {
        let listed = self.tenants.as_ref();
        listed.is_none_or(|listed| listed.iter().any(|it| **it == *tenant))
    }

    /// Whether a key that is kept to its tenants has its owner's jobs of this one (S230). A team's key also has those
    /// without a tenant, such as the jobs of its schedules.
    #[must_use]
    pub fn covers_jobs_of(&self, tenant: Option<&str>) -> bool {
        match tenant {
            Some(tenant) => self.allows_tenant(tenant),
            None => self.reads_own || self.default_tenant().is_none(),
        }
    }

    /// Lowers a priority that the request did not choose to the highest allowed one.
    #[must_use]
    pub fn cap_priority(&self, priority: i8) -> i8 {
        self.priority_max.map_or(priority, |max| priority.min(max))
    }

    /// Checks the tenant and priority of a job, take or charge.
    ///
    /// # Errors
    /// The first one that the key may not use.
    pub fn authorize_work(&self, tenant: Option<&str>, priority: i8) -> Result<(), InvalidField> {
        match (&self.tenants, tenant) {
            (Some(tenants), Some(tenant)) => check_listed("tenant", tenant, tenants)?,
            (Some(tenants), None) if !tenants.is_empty() => {
                return Err(InvalidField::new("tenant", "no tenant", one_of(tenants)));
            }
            _ => {}
        }
        match self.priority_max {
            Some(max) if priority > max => {
                let allowed = format!("at most {max}, the key's `priority_max`");
                Err(InvalidField::new(
                    "priority",
                    format!("priority {priority}"),
                    allowed,
                ))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn targets_and_groups(&self) -> impl Iterator<Item = &str> {
        let lists = self.targets.iter().chain(&self.groups);
        lists.flatten().map(|name| &**name)
    }

    pub(crate) fn check(&self) -> Result<(), InvalidField> {
        check_targets("targets", self.targets.as_deref().unwrap_or_default())?;
        check_names(
            "groups",
            self.groups.as_deref().unwrap_or_default(),
            check_id,
        )?;
        check_names(
            "tenants",
            self.tenants.as_deref().unwrap_or_default(),
            check_key,
        )?;
        check_priority(self.priority_max.unwrap_or(0)).map_err(|mut error| {
            error.field = "priority_max".into();
            error
        })?;
        within(
            "unfinished_max",
            self.unfinished_max.unwrap_or(1),
            1,
            UNFINISHED_MAX,
        )?;
        within(
            "backoff_max_s",
            self.backoff_max_s.unwrap_or(0),
            0,
            LONG_BACKOFF_S_MAX,
        )
    }
}

/// Validates a list of names in a key.
pub(crate) fn check_names<T: Deref<Target = str>>(
    field: &str,
    names: &[T],
    check: fn(&str, &str) -> Result<(), InvalidField>,
) -> Result<(), InvalidField> {
    if names.len() > BINDINGS_MAX {
        let given = format!("{} items", names.len());
        return Err(InvalidField::new(
            field,
            given,
            format!("at most {BINDINGS_MAX}"),
        ));
    }
    let mut names = names.iter().enumerate();
    names.try_for_each(|(position, name)| check(&format!("{field}[{position}]"), name))
}

/// Checks that a name is in one of the key's lists.
pub(crate) fn check_listed<T: Deref<Target = str>>(
    field: &str,
    name: &str,
    listed: &[T],
) -> Result<(), InvalidField> {
    if listed.iter().any(|it| **it == *name) {
        Ok(())
    } else {
        Err(InvalidField::new(
            field,
            format!("{} {name:?}", field.trim_end_matches('s')),
            one_of(listed),
        ))
    }
}

pub(crate) fn one_of<T: Deref<Target = str>>(names: &[T]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("{:?}", &**name)).collect();
    if names.is_empty() {
        "none, because the key's list is empty".into()
    } else {
        format!("one that the key lists: {}", names.join(", "))
    }
}

//! Decides which jobs and servers an API key may use (S58, S59).
//!
//! The HTTP server calls these checks before it proposes. Launches and claims are checked again
//! when they are applied, because a concurrent command may have taken the id or the server.

use crate::engine::resolve::PendingSpecs;
use crate::model::access::{ApiKey, BOOTSTRAP, Role};
use crate::model::attribute::find_attribute;
use crate::model::id::parse_quota_bucket;
use crate::model::job::JobNumber;
use crate::model::job_spec::{Rules, Source, SourcedLimit};
use crate::model::limits::{InvalidField, Limit, LimitKind};
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::submission::Submission;
use crate::state::Pool;
use alloc::format;
use alloc::sync::Arc;

impl Pool {
    /// The owner of the key that last claimed a server.
    #[must_use]
    pub fn server_owner(&self, server: &str) -> Option<&str> {
        let (number, _) = self.server_named(server).ok()?;
        self.server_owners.get(&number).map(|owner| &**owner)
    }

    /// The owner of the key that launched a job.
    #[must_use]
    pub fn job_owner(&self, job: JobNumber) -> Option<&str> {
        self.job_origins.get(&job)?.owner.as_deref()
    }

    /// Whether a key may act as the launcher of a job. A job without an owner belongs to every key
    /// whose bindings cover it.
    #[must_use]
    pub fn owns_job(&self, key: &ApiKey, job: JobNumber) -> bool {
        if key.role != Role::Submitter {
            return key.role == Role::Admin;
        }
        if let Some(owner) = self.job_origins.get(&job).and_then(|it| it.owner.as_ref()) {
            return *owner == key.owner;
        }
        let terms = self
            .jobs
            .get(&job)
            .and_then(|job| self.terms.get(&job.terms));
        terms.is_some_and(|terms| match &terms.event {
            _ if !key.is_bound() => true,
            Some(event) => key.events.contains(event) || key.has_pool_of(&terms.limits),
            None => terms.limits.iter().any(|it| key.has_key_of(&it.limit)),
        })
    }

    /// Checks that a worker key may act for a server, which need not exist.
    ///
    /// # Errors
    /// The key is bound to another server, or another owner's worker uses this one.
    pub fn authorize_server(&self, key: &ApiKey, server: &str) -> Result<(), InvalidField> {
        if key.role == Role::Admin {
            return Ok(());
        }
        if let Some(bound) = key.server.as_deref().filter(|bound| *bound != server) {
            let allowed = format!("\"{bound}\", which the key is bound to");
            return Err(InvalidField::new(
                "id",
                format!("server \"{server}\""),
                allowed,
            ));
        }
        if self.server_owner(server) == Some(&key.owner) {
            return Ok(());
        }
        if key.server.is_none() && self.allowed_groups(key).is_some() {
            if self.server_owner(server).is_some() {
                let given = format!("server \"{server}\" of another owner");
                return Err(InvalidField::new(
                    "id",
                    given,
                    "a new server or the owner's",
                ));
            }
            self.check_groups_listed(key, server)?;
        }
        if key.server.is_none() && self.is_reserved_from(key, server) {
            let allowed = "a server to which no key of another owner is bound";
            return Err(InvalidField::new(
                "id",
                format!("server \"{server}\""),
                allowed,
            ));
        }
        let is_in_use = self
            .server_named(server)
            .is_ok_and(|(_, it)| it.online || it.jobs > 0);
        match self.server_owner(server) {
            Some(owner) if is_in_use => Err(InvalidField::new(
                "id",
                match self.restrictions(key).is_some_and(|it| it.reads_own) {
                    true => format!("server \"{server}\" of another owner"),
                    false => format!("server \"{server}\" of owner \"{owner}\""),
                },
                "a server of the key's owner, or one that is offline and has no jobs",
            )),
            _ => Ok(()),
        }
    }

    /// Otherwise an unbound key could take the server while its worker restarts.
    fn is_reserved_from(&self, key: &ApiKey, server: &str) -> bool {
        self.keys("")
            .any(|it| it.key.server.as_deref() == Some(server) && it.key.owner != key.owner)
    }

    /// Checks that a submitter key may make these launches, in order.
    ///
    /// # Errors
    /// The position and field of the first launch that it may not make.
    pub fn authorize_submissions(
        &self,
        key: &ApiKey,
        submissions: &[(usize, Submission<'_>)],
    ) -> Result<(), (usize, InvalidField)> {
        let has_children = submissions.iter().any(|(_, it)| it.launch.parent.is_some());
        let mut pending = PendingSpecs::new();
        for (position, submission) in submissions {
            self.authorize_launch(key, submission, Some(&pending))
                .and_then(|()| self.authorize_isolation(key, submission, Some(&pending)))
                .and_then(|()| self.authorize_lease(key, submission.launch))
                .map_err(|field| (*position, field))?;
            if has_children {
                self.add_pending(submission, &mut pending);
            }
        }
        Ok(())
    }

    /// Lets later launches of a batch name this one as their parent.
    pub(super) fn add_pending(&self, submission: &Submission<'_>, pending: &mut PendingSpecs) {
        if let Ok(resolved) = self.resolve_launch(submission, Some(pending)) {
            pending
                .entry(submission.launch.id.clone())
                .or_insert(Arc::clone(&resolved.interned.terms));
        }
    }

    fn authorize_launch(
        &self,
        key: &ApiKey,
        submission: &Submission<'_>,
        pending: Option<&PendingSpecs>,
    ) -> Result<(), InvalidField> {
        if key.role == Role::Admin {
            return Ok(());
        }
        let Submission {
            launch, options, ..
        } = submission;
        key.authorize_limits(&launch.limits)?;
        if options.drops_inherited_rates && !key.limits {
            let allowed = "true, because the key lacks the `limits` right";
            return Err(InvalidField::new("inherit_rates", false, allowed));
        }
        if key.is_bound()
            && !key.limits
            && launch.targets.as_ref().is_some_and(|it| !it.is_empty())
            && self.restrictions(key).is_none_or(|it| it.targets.is_none())
        {
            let allowed = "none, because the key is bound and lacks the `limits` right";
            return Err(InvalidField::new("targets", "targets", allowed));
        }
        // A retry creates nothing, and must succeed even if the event has changed since.
        if self.is_own_job(key, "id", &launch.id)? {
            return Ok(());
        }
        self.authorize_id(key, &launch.id)?;
        if let Some(parent) = &launch.parent {
            self.is_own_job(key, "workflow.job", &parent.job)?;
        }
        // The launch itself fails with the same error.
        let Ok(definition) = self.definition_of(launch, pending) else {
            return Ok(());
        };
        let Some(event) = definition.event else {
            let is_covered = !key.is_bound()
                || definition.node.is_some()
                || launch.limits.iter().any(|limit| key.has_key_of(limit));
            let allowed = "an event or capacity key that the key is bound to";
            return is_covered
                .then_some(())
                .ok_or_else(|| InvalidField::new("event", "no event", allowed));
        };
        let deny = |allowed| {
            Err(InvalidField::new(
                "event",
                format!("event \"{}\"", event.id),
                allowed,
            ))
        };
        let own_node = definition
            .node
            .filter(|node| node.event.as_ref() == Some(&event.id));
        // A node has its own pool and limits, so it would take any event out of that event's pool.
        if !key.limits && definition.node.is_some() && own_node.is_none() {
            return deny("the workflow node's own event, unless the key has the `limits` right");
        }
        // The launch's own limits do not count, or naming a bound key would unlock every event.
        let node_limits = own_node.map_or(&[][..], |node| &node.limits);
        let inherited = || self.resolve(&[], Some(event), node_limits);
        if key.is_bound() && !key.events.contains(&event.id) && !key.has_pool_of(&inherited()) {
            return deny("an event that the key is bound to, directly or by its capacity key");
        }
        if let Some(quota) = launch.limits.iter().find_map(Limit::quota_name)
            && !key.limits
            && leaves_limits(quota, &inherited())
        {
            let allowed = "none or the event's own, because the key lacks the `limits` right";
            return Err(InvalidField::new("quota", format!("{quota:?}"), allowed));
        }
        Ok(())
    }

    /// Returns whether the job exists, and fails if it is another owner's.
    fn is_own_job(&self, key: &ApiKey, field: &str, job: &str) -> Result<bool, InvalidField> {
        match self.holder_of_id(job) {
            Some(number) if !self.owns_job(key, number) => {
                let given = format!("job \"{job}\" of another owner");
                Err(InvalidField::new(field, given, "a job of the key's owner"))
            }
            known => Ok(known.is_some()),
        }
    }

    /// The key that a command names, or `None` for the bootstrap key.
    pub(super) fn sender(&self, id: &str) -> Result<Option<&ApiKey>, Refusal> {
        if id == BOOTSTRAP {
            return Ok(None);
        }
        let revoked = || InvalidField::new("authorization", "a revoked key", "a valid key");
        let stored = self.key(id).ok_or_else(revoked).map_err(Refusal::Invalid)?;
        Ok(Some(&stored.key))
    }

    /// Runs a check for the key that a command names, and returns the key's owner.
    fn authorized_owner(
        &self,
        id: &Arc<str>,
        check: impl FnOnce(&ApiKey) -> Result<(), InvalidField>,
    ) -> Result<Arc<str>, Refusal> {
        let Some(key) = self.sender(id)? else {
            return Ok(Arc::clone(id));
        };
        check(key).map_err(Refusal::Invalid)?;
        Ok(Arc::clone(&key.owner))
    }

    /// Checks the key that sent a launch, if any, and returns its owner.
    pub(super) fn authorize_sender(
        &self,
        submission: &Submission<'_>,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let check = |key: &ApiKey| {
            self.authorize_launch(key, submission, None)?;
            match self.features().isolates_keys() {
                true => self.authorize_isolation(key, submission, None),
                false => Ok(()),
            }
        };
        let key = find_attribute!(submission.attributes, Key);
        key.map(|id| self.authorized_owner(id, check)).transpose()
    }

    /// Checks the key that sent a take or charge, if any, and returns its owner (S86).
    pub(super) fn authorize_use(
        &self,
        request: &QuotaUse,
        key: Option<&Arc<str>>,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let check = |key: &ApiKey| {
            key.authorize_quota(&request.quota)?;
            if let Some(restrictions) = self.restrictions(key) {
                restrictions.authorize_work(request.tenant.as_deref(), request.priority)?;
                self.authorize_costs(key, &request.costs)?;
            }
            request
                .id
                .iter()
                .try_for_each(|id| self.is_own_job(key, "id", id).map(|_| ()))
        };
        key.map(|id| self.authorized_owner(id, check)).transpose()
    }

    pub(super) fn claim_server(
        &mut self,
        server: &str,
        key: &Arc<str>,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.server_named(server)?;
        let owner = self.authorized_owner(key, |key| self.authorize_server(key, server))?;
        self.server_owners.insert(number, owner);
        Ok(Outcome::Done)
    }
}

impl ApiKey {
    /// Checks that the key may take from a bucket, or back off a pool or bucket (S58).
    ///
    /// # Errors
    /// The key lacks the `limits` right, or is bound to other events and keys.
    pub fn authorize_scope(&self, scope: &str) -> Result<(), InvalidField> {
        let deny = |allowed| Err(InvalidField::new("id", format!("\"{scope}\""), allowed));
        let listed = match scope.split_once(':') {
            Some(("cap" | "rate", key)) => self.lists_key(key),
            Some(("quota", _)) => parse_quota_bucket(scope).is_some_and(|it| self.lists_key(&it.0)),
            Some(("event", event)) => self.events.iter().any(|it| **it == *event),
            _ => false,
        };
        match self.role {
            Role::Admin => Ok(()),
            Role::Submitter if self.limits && (listed || !self.is_bound()) => Ok(()),
            Role::Submitter if self.limits => deny("an event or key that the key is bound to"),
            _ => deny("none, because the key lacks the `limits` right"),
        }
    }

    /// Checks that the key may name a quota, take from it or charge it (S79, S86).
    ///
    /// # Errors
    /// The key may not launch jobs, or is bound to other events and keys.
    pub fn authorize_quota(&self, quota: &str) -> Result<(), InvalidField> {
        let allowed = match self.role {
            Role::Admin => return Ok(()),
            Role::Submitter if !self.is_bound() || self.lists_key(quota) => return Ok(()),
            Role::Submitter => "a capacity key that the key is bound to",
            Role::Viewer | Role::Worker => "none, because the key may not launch jobs",
        };
        Err(InvalidField::new("quota", format!("{quota:?}"), allowed))
    }

    pub(super) fn lists_key(&self, key: &str) -> bool {
        self.capacity_keys.iter().any(|it| **it == *key)
    }

    pub(super) fn is_bound(&self) -> bool {
        !self.events.is_empty() || !self.capacity_keys.is_empty()
    }

    fn has_key_of(&self, limit: &Limit) -> bool {
        shared_key(limit).is_some_and(|name| self.lists_key(name))
    }

    /// Inherited rate keys do not count, because unrelated events share them.
    fn has_pool_of(&self, limits: &[SourcedLimit]) -> bool {
        limits
            .iter()
            .any(|it| sets_pool(&it.limit) && self.has_key_of(&it.limit))
    }

    fn authorize_limits(&self, limits: &[Limit]) -> Result<(), InvalidField> {
        // Every permit turns retries off, which bypasses nothing.
        let is_no_retry = |it: &Limit| matches!(&it.kind, LimitKind::Retry(it) if it.amount == 0);
        if !self.limits
            && !limits
                .iter()
                .all(|it| is_no_retry(it) || it.quota_name().is_some())
        {
            let allowed = "none, because the key lacks the `limits` right";
            return Err(InvalidField::new("limits", "limits", allowed));
        }
        if let Some(quota) = limits.iter().find_map(Limit::quota_name) {
            self.authorize_quota(quota)?;
        }
        let is_foreign = |limit: &Limit| shared_key(limit).is_some() && !self.has_key_of(limit);
        match limits.iter().position(is_foreign) {
            Some(position) if self.is_bound() => Err(InvalidField::new(
                format!("limits[{position}]"),
                "another capacity or rate key",
                "one that the key is bound to",
            )),
            _ => Ok(()),
        }
    }
}

/// Whether naming a quota would take a job away from its event's own pool limits (S79).
fn leaves_limits(quota: &str, inherited: &[SourcedLimit]) -> bool {
    let is_own = |it: &SourcedLimit| it.source != Source::Universal && sets_pool(&it.limit);
    inherited.iter().any(is_own) && Rules::of(inherited).cap_key.as_deref() != Some(quota)
}

fn sets_pool(limit: &Limit) -> bool {
    matches!(limit.kind, LimitKind::Job(_) | LimitKind::Quota(_))
}

/// The capacity or rate key through which a limit affects other jobs.
fn shared_key(limit: &Limit) -> Option<&str> {
    let name = match &limit.kind {
        LimitKind::Job(job) => job.cap_key.as_deref()?,
        LimitKind::Rate(rate) => &rate.key,
        LimitKind::Quota(quota) => &quota.name,
        LimitKind::Queue(_) | LimitKind::Time(_) | LimitKind::Retry(_) => return None,
    };
    (limit.enabled && !name.is_empty()).then_some(name)
}

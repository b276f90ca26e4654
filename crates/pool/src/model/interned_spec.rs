//! A job spec with the values derived from it, such as its pool's name and its rates.

use crate::collections::digest::hash_of;
use crate::model::attribute::Attribute;
use crate::model::command::{Executor, Parent};
use crate::model::format::Features;
use crate::model::id::ScopeId;
use crate::model::job_spec::{Bucket, JobSpec, Rules, Source, SourcedLimit};
use crate::model::limits::{Limit, LimitKind, Mode};
use crate::model::memory::spec_bytes;
use crate::model::rate::{Rate, saturate};
use crate::model::resource::Resource;
use crate::model::retention::RetentionGroup;
use crate::model::worker::{dedicated_targets, event_targets};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A job spec with the values derived from it.
#[derive(Debug)]
pub(crate) struct InternedSpec {
    pub(crate) spec: Arc<JobSpec>,
    pub(crate) rules: Rules,
    /// The pool's rate in full, since `rules` saturates.
    pub(crate) pool_rate: Option<Rate>,
    /// The full rate of each bucket in `rules`.
    bucket_rates: Vec<Rate>,
    /// The buckets, then the workers unless the caller executes the job.
    pub(crate) shared: Vec<Resource>,
    /// `cap:KEY` or `event:ID`, or `None` if each job has its own pool. A workflow child without a
    /// key uses its node's pool instead (S9).
    pub(crate) pool_name: Option<Box<str>>,
    /// The size that counts toward the memory budget.
    pub(crate) bytes: u64,
    /// Whether the job names its quota, and so always waits for it (S80).
    pub(crate) names_quota: bool,
    /// Whether this is the spec of a take or charge (S86).
    pub(crate) is_take: bool,
    pub(crate) group: RetentionGroup,
    pub(crate) has_job_limit: bool,
    /// The amount of the `queue` limit, which `rules` has only beside another limit and above 0.
    queue: Option<u32>,
    /// A hash of the gates that its jobs need, apart from those of every job in their pool (S169).
    pub(crate) gates: u64,
    /// Its event, in a form that indexes can share.
    pub(crate) event: Option<Arc<str>>,
    pub(crate) targets: Arc<[Box<str>]>,
    /// Its targets if they are to match the workers that are dedicated to its event too (S184).
    pub(crate) event_targets: Arc<[Box<str>]>,
    /// Its targets while its event is dedicated (S218).
    pub(crate) dedicated_targets: Arc<[Box<str>]>,
}

impl InternedSpec {
    pub(crate) fn of(spec: Arc<JobSpec>) -> InternedSpec {
        let rules = Rules::of(&spec.limits);
        let pool_name = match (&rules.cap_key, &spec.event) {
            (Some(key), _) => Some(ScopeId::Capacity(key).name().into_boxed_str()),
            (None, Some(event)) => Some(ScopeId::Event(event).name().into_boxed_str()),
            (None, None) => None,
        };
        let (mut pool_rate, mut bucket_rates) = (None, Vec::new());
        let (mut names_quota, mut is_take) = (false, false);
        let (mut has_job_limit, mut queue) = (false, None);
        for sourced in &spec.limits {
            match &sourced.limit.kind {
                LimitKind::Job(job) => (has_job_limit, pool_rate) = (true, Rate::of_pool(job)),
                LimitKind::Rate(rate) => bucket_rates.push(Rate::of_bucket(rate)),
                LimitKind::Quota(quota) => (names_quota, is_take) = (true, quota.is_take),
                LimitKind::Queue(limit) => queue = Some(saturate(limit.amount)),
                LimitKind::Time(_) | LimitKind::Retry(_) => {}
            }
        }
        let buckets = rules.buckets.iter();
        let buckets = buckets.map(|bucket| Resource::bucket(&bucket.name));
        let targets = Arc::from(&*spec.targets);
        let workers = (spec.executor == Executor::Worker)
            .then(|| Resource::Workers(Arc::clone(&targets), rules.weight));
        let for_event = |convert: fn(&str, &[Box<str>]) -> Vec<_>| match &spec.event {
            Some(event) => convert(event, &spec.targets).into(),
            None => Arc::clone(&targets),
        };
        InternedSpec {
            event: spec.event.as_deref().map(Arc::from),
            event_targets: for_event(event_targets),
            dedicated_targets: for_event(dedicated_targets),
            targets,
            bytes: spec_bytes(&spec),
            group: RetentionGroup::of(&spec),
            shared: buckets.chain(workers).collect(),
            has_job_limit,
            queue,
            // A quota's rates replace the job's own.
            gates: hash_gates(&spec, &rules, pool_rate.is_some() && !names_quota),
            spec,
            rules,
            pool_rate,
            bucket_rates,
            pool_name,
            names_quota,
            is_take,
        }
    }

    pub(crate) fn of_take(quota: &str) -> InternedSpec {
        let limit = SourcedLimit {
            limit: Limit::of_quota(quota, true),
            source: Source::Submission,
        };
        InternedSpec::of(Arc::new(JobSpec {
            limits: Vec::from([limit]),
            executor: Executor::Caller,
            ..JobSpec::default()
        }))
    }

    /// The `queue` limit. Before format 6, it counts only beside a limit that could block the job (S4).
    pub(crate) fn queue_limit(&self, features: Features) -> Option<u32> {
        if features.waits_for_workers() {
            self.queue.filter(|amount| *amount > 0)
        } else {
            self.rules.queue
        }
    }

    /// Whether its jobs may wait at any gate. xyOps aborts those that have a `job` limit and no queue, and a
    /// queue of 0 asks for the same (S16, S216).
    pub(crate) fn has_queue(&self, features: Features) -> bool {
        let has_default_queue =
            features.waits_by_default() && !self.has_job_limit && self.queue.is_none();
        has_default_queue || self.names_quota || self.queue_limit(features).is_some()
    }

    /// Whether its jobs wait for a worker even without a queue, as they do in Warp (S174).
    pub(crate) fn waits_for_worker(&self, features: Features) -> bool {
        let is_warp_limit = self.rules.mode.is_some() || !self.rules.buckets.is_empty();
        features.waits_for_workers() && is_warp_limit
    }

    /// Whether its jobs need more than one place on a worker.
    pub(crate) fn is_heavy(&self) -> bool {
        self.rules.weight > 1 && self.spec.executor == Executor::Worker
    }

    /// What its jobs do when no slot is free, if its `job` limit says so (S175).
    pub(crate) fn slot_mode(&self) -> Option<Mode> {
        let has_other_use = self.pool_rate.is_some() || self.names_quota;
        self.rules.mode.filter(|_| !has_other_use)
    }

    /// Whether a job with this parent is in a `job:ID` pool (S9).
    pub(crate) fn has_own_pool(&self, parent: Option<&Parent>) -> bool {
        self.pool_name.is_none() && parent.is_none()
    }

    /// The name and rate of each bucket, in the job's order.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (&str, Rate)> {
        (self.bucket_rules()).map(|(bucket, rate)| (&*bucket.name, rate))
    }

    /// The same with each bucket's whole rule.
    pub(crate) fn bucket_rules(&self) -> impl Iterator<Item = (&Bucket, Rate)> {
        let rates = self.bucket_rates.iter().copied();
        self.rules.buckets.iter().zip(rates)
    }

    /// The rate of this bucket, if the job uses it.
    pub(crate) fn bucket_rate(&self, name: &str) -> Option<Rate> {
        let bucket = self.buckets().find(|(bucket, _)| *bucket == name);
        bucket.map(|(_, rate)| rate)
    }

    /// The declared rate of a bucket that the job uses, or else of its pool.
    pub(crate) fn rate_at(&self, scope: &str) -> Option<Rate> {
        self.bucket_rate(scope).or(self.pool_rate)
    }
}

/// Hashes the gates of a spec. The order of its keys and targets does not matter. The event counts
/// even without a gate, because a backlog could not change lanes at once when the event is paused.
fn hash_gates(spec: &JobSpec, rules: &Rules, has_pool_rate: bool) -> u64 {
    let buckets = BTreeSet::from_iter(rules.buckets.iter().map(|bucket| &bucket.name));
    let workers = (spec.executor == Executor::Worker)
        .then(|| (BTreeSet::from_iter(&spec.targets), rules.weight));
    hash_of(&(&spec.event, has_pool_rate, buckets, workers))
}

/// The name of the pool of a job with this parent and id (S9).
pub(crate) fn pool_name<'a>(
    interned: &'a InternedSpec,
    parent: Option<&Parent>,
    id: &str,
) -> Cow<'a, str> {
    match (parent, &interned.pool_name) {
        (Some(parent), _) if interned.rules.cap_key.is_none() => Cow::Owned(
            ScopeId::Node {
                node: &parent.node,
                job: &parent.job,
            }
            .name(),
        ),
        (_, Some(shared)) => Cow::Borrowed(shared),
        (_, None) => Cow::Owned(ScopeId::Job(id).name()),
    }
}

/// The parent whose node's pool a job with these attributes is in, unless it has a capacity key (S9, S219).
pub(crate) fn pool_parent<'a>(
    parent: Option<&'a Parent>,
    attributes: &[Attribute],
) -> Option<&'a Parent> {
    parent.filter(|_| !attributes.contains(&Attribute::EventPool))
}

//! The versions of a task that programs have declared, and which of them a worker runs (S251). Stored since format 9.
//!
//! The leader reads these records to decide which version an event follows, and then edits the event.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::collections::digest::hash_of;
use crate::model::id::{check_id, check_key};
use crate::model::limits::{InvalidField, LIMITS_MAX, Limit, within};
use crate::model::time::Instant;
use crate::model::triggers::{SCHEDULE_BYTES_MAX, SCHEDULES_MAX};
use crate::model::worker::EVENT_FILTER_MAX;

/// How many versions a task keeps.
pub const VERSIONS_MAX: usize = 16;
/// How long a running worker waits, after the last one with a newer version has left, before its own applies.
pub const ROLLBACK_DELAY_S: u64 = 300;
/// How long a worker counts as online after its declaration, since it has yet to register and poll.
const STARTING_S: u64 = 10;

/// A hash of a task's name, settings and signature.
pub type VersionId = u64;
/// A hash of the versions that a worker runs. The workers of one program can run the same jobs.
pub type ProgramId = u64;

/// The fields of an event that a task declares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSettings {
    /// Its limits, including its quota.
    pub limits: Vec<Limit>,
    /// Whether it declares the delay of its `retry` limit, which otherwise is the default.
    pub has_retry_delay: bool,
    /// How many of its jobs may run at once.
    pub max: Option<u64>,
    /// Its cron expressions.
    pub schedule: Vec<Box<str>>,
    /// Their time zone.
    pub time_zone: Option<Box<str>>,
    /// The event that is told of its failures.
    pub notify: Option<Box<str>>,
    /// The default priority of its jobs.
    pub priority: Option<i8>,
}

impl TaskSettings {
    /// Only bounds the size. The values are validated when an edit applies them.
    pub(crate) fn check(&self) -> Result<(), InvalidField> {
        // One more is the quota.
        within("limits", self.limits.len() as u64, 0, LIMITS_MAX as u64 + 1)?;
        let lengths = self.schedule.iter().map(|it| it.len() as u64);
        within("schedule", lengths.len() as u64, 0, SCHEDULES_MAX as u64)?;
        let longest = lengths.max().unwrap_or(0);
        within("schedule", longest, 0, SCHEDULE_BYTES_MAX as u64)?;
        (self.time_zone.as_ref()).map_or(Ok(()), |zone| check_key("time_zone", zone))?;
        (self.notify.as_ref()).map_or(Ok(()), |event| check_id("notify", event))
    }
}

/// One version of a task, as a starting worker or a deploy step declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDeclaration {
    /// The task's event.
    pub event: Box<str>,
    /// The module of the task's function, if the task is named after that.
    pub module: Option<Box<str>>,
    /// The version.
    pub id: VersionId,
    /// What it declares.
    pub settings: TaskSettings,
    /// Whether a deploy step declares it, which makes even a known version the newest.
    pub is_definition: bool,
}

/// A version that the cluster has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskVersion {
    /// Its hash.
    pub id: VersionId,
    /// What it declares.
    pub settings: TaskSettings,
    /// When it was last declared, or a worker that ran it last went offline.
    pub seen_at: Instant,
    /// Whether a worker declared it at `seen_at`.
    pub is_starting: bool,
    /// When a deploy step last declared it.
    pub defined_at: Option<Instant>,
}

impl TaskVersion {
    /// Whether it holds off a starting worker with an older version, even while none of its own is online.
    #[must_use]
    pub fn awaits_workers(&self, now: Instant) -> bool {
        let is_defined = (self.defined_at).is_some_and(|at| now < at.plus_s(ROLLBACK_DELAY_S));
        is_defined || (self.is_starting && now < self.seen_at.plus_s(STARTING_S))
    }

    /// Whether it holds off a running worker with an older version, even while none of its own is online.
    #[must_use]
    pub fn has_just_left(&self, now: Instant) -> bool {
        now < self.seen_at.plus_s(ROLLBACK_DELAY_S)
    }
}

/// What the cluster has seen of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRecord {
    /// The first module that declared it without naming it.
    pub module: Option<Box<str>>,
    /// Oldest first.
    pub versions: Vec<TaskVersion>,
}

impl TaskRecord {
    /// The versions that are newer than this one. An unknown version would be the newest.
    #[must_use]
    pub fn newer_than(&self, id: VersionId) -> &[TaskVersion] {
        let position = self.versions.iter().position(|it| it.id == id);
        position.map_or(&[], |at| &self.versions[at + 1..])
    }

    /// A full record drops the version that has been offline the longest.
    pub(crate) fn declare(
        &mut self,
        declaration: &TaskDeclaration,
        now: Instant,
        is_online: impl Fn(VersionId) -> bool,
    ) {
        self.module = self.module.take().or_else(|| declaration.module.clone());
        let is_same = |it: &TaskVersion| it.id == declaration.id;
        if declaration.is_definition {
            self.versions.retain(|it| !is_same(it));
        }
        if let Some(known) = self.versions.iter_mut().find(|it| is_same(it)) {
            (known.seen_at, known.is_starting) = (now, true);
            return;
        }
        let versions = self.versions.iter().enumerate();
        let dropped = versions.min_by_key(|(_, it)| (is_online(it.id), it.seen_at));
        if let Some((position, _)) = dropped.filter(|_| self.versions.len() >= VERSIONS_MAX) {
            self.versions.remove(position);
        }
        self.versions.push(TaskVersion {
            id: declaration.id,
            settings: declaration.settings.clone(),
            seen_at: now,
            is_starting: !declaration.is_definition,
            defined_at: declaration.is_definition.then_some(now),
        });
    }
}

/// The versions that one worker runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerTasks {
    /// Sorted.
    versions: Arc<[VersionId]>,
    /// Whether its key may edit events. Otherwise its versions hold off older ones, but never apply.
    pub may_edit: bool,
}

impl WorkerTasks {
    /// The versions may be in any order.
    #[must_use]
    pub fn new(mut versions: Vec<VersionId>, may_edit: bool) -> Self {
        versions.sort_unstable();
        let versions = versions.into();
        Self { versions, may_edit }
    }

    pub(crate) fn versions(&self) -> &[VersionId] {
        &self.versions
    }

    pub(crate) fn has(&self, id: VersionId) -> bool {
        self.versions.binary_search(&id).is_ok()
    }

    pub(crate) fn program(&self) -> ProgramId {
        hash_of(self.versions())
    }

    pub(crate) fn check(&self) -> Result<(), InvalidField> {
        let count = self.versions.len() as u64;
        within("task_versions", count, 1, EVENT_FILTER_MAX as u64)
    }
}

//! Which version of each task its event should follow (S251).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::attribute::find_attribute;
use crate::model::job::JobNumber;
use crate::model::task::{TaskRecord, TaskSettings, TaskVersion, VersionId};
use crate::model::time::Instant;

/// The versions of tasks that online workers run.
#[derive(Debug)]
pub struct OnlineVersions<'a> {
    /// The ID of one such worker, and whether it may edit events. One that may is preferred.
    workers: BTreeMap<VersionId, (&'a str, bool)>,
}

impl<'a> OnlineVersions<'a> {
    /// A worker that runs this version.
    #[must_use]
    pub fn worker(&self, id: VersionId) -> Option<&'a str> {
        self.workers.get(&id).map(|(worker, _)| *worker)
    }

    /// The newest version that keeps a starting worker from applying its own.
    #[must_use]
    pub fn outranking<'r>(
        &self,
        record: &'r TaskRecord,
        id: VersionId,
        now: Instant,
    ) -> Option<&'r TaskVersion> {
        let mut newer = record.newer_than(id).iter();
        newer.rfind(|it| self.worker(it.id).is_some() || it.awaits_workers(now))
    }

    /// The version that a running worker applies now, and that worker.
    fn due<'r>(&self, record: &'r TaskRecord, now: Instant) -> Option<(&'r TaskVersion, &'a str)> {
        let is_recent = |it: &&TaskVersion| self.worker(it.id).is_some() || it.has_just_left(now);
        let newest = record.versions.iter().rfind(is_recent)?;
        let (worker, may_edit) = self.workers.get(&newest.id)?;
        may_edit.then_some((newest, *worker))
    }
}

/// A version of a task that a running worker has, and that its event should follow but does not.
#[derive(Clone, Copy, Debug)]
pub struct DueVersion<'a> {
    /// The task's event.
    pub event: &'a str,
    /// The version.
    pub version: &'a TaskVersion,
    /// The worker.
    pub worker: &'a str,
}

impl ClusterState {
    /// The versions that programs have declared of a task.
    #[must_use]
    pub fn task(&self, event: &str) -> Option<&TaskRecord> {
        self.definitions.task(event)
    }

    /// What code has last applied to an event. An admin may have edited it since.
    #[must_use]
    pub fn declared_settings(&self, event: &str) -> Option<&TaskSettings> {
        let attributes = self.definitions.event_attributes(event);
        find_attribute!(attributes, Declared).map(|it| &**it)
    }

    /// Costs a step for each task of each distinct program that is online.
    #[must_use]
    pub fn online_versions(&self) -> OnlineVersions<'_> {
        let mut workers = BTreeMap::new();
        for (worker, tasks) in self.fleet.online_tasks() {
            for id in tasks.versions() {
                if tasks.may_edit || !workers.contains_key(id) {
                    workers.insert(*id, (&**worker, tasks.may_edit));
                }
            }
        }
        OnlineVersions { workers }
    }

    /// The versions that running workers apply now.
    #[must_use]
    pub fn due_versions(&self, now: Instant) -> Vec<DueVersion<'_>> {
        let online = self.online_versions();
        Vec::from_iter(self.definitions.tasks().filter_map(|(event, record)| {
            let (version, worker) = online.due(record, now)?;
            (self.declared_settings(event) != Some(&version.settings)).then_some(DueVersion {
                event,
                version,
                worker,
            })
        }))
    }

    /// Whether a newer version of a running job's task than its worker's is online or being deployed, or was when that
    /// worker's program returned the job (S252).
    #[must_use]
    pub fn has_newer_code(&self, number: JobNumber) -> bool {
        let found = self.jobs.get(number).and_then(|job| {
            let tasks = self.fleet.tasks_of(job.current()?.worker?)?;
            Some((tasks, self.task(self.jobs.spec(job.spec)?.event.as_ref()?)?))
        });
        found.is_some_and(|(tasks, record)| {
            let own = record.versions.iter().rfind(|it| tasks.has(it.id));
            let mut newer = own.map_or(&[][..], |it| record.newer_than(it.id)).iter();
            let returned_by = self.jobs.unsupported_by(number);
            newer.any(|it| it.awaits_workers(self.now()) || self.fleet.is_online(it.id))
                || (!returned_by.is_empty() && returned_by.contains(&tasks.program()))
        })
    }

    /// Whether an online worker runs any version of a task.
    #[must_use]
    pub fn is_task_online(&self, event: &str) -> bool {
        let mut versions = self.task(event).into_iter().flat_map(|it| &it.versions);
        versions.any(|it| self.fleet.is_online(it.id))
    }

    /// Whether a worker has returned a job because its code cannot run it (S252).
    #[must_use]
    pub fn was_unsupported(&self, job: &str) -> bool {
        let number = self.jobs.number_of_job(job);
        number.is_some_and(|it| !self.jobs.unsupported_by(it).is_empty())
    }
}

//! Stores the versions of each task (S251).

use crate::model::id::check_key;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::task::{TaskDeclaration, TaskRecord, VersionId, WorkerTasks};
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;

impl Definitions {
    pub(crate) fn task(&self, event: &str) -> Option<&TaskRecord> {
        self.tables.tasks.find(event)
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = (&str, &TaskRecord)> {
        self.tables.tasks.iter().map(|(id, record)| (&**id, record))
    }

    pub(crate) fn declare_task(
        &mut self,
        declaration: &TaskDeclaration,
        now: Instant,
        is_online: impl Fn(VersionId) -> bool,
    ) -> Result<Outcome, Refusal> {
        let (event, module) = (declaration.event.clone(), declaration.module.as_ref());
        (module.map_or(Ok(()), |module| check_key("module", module)))
            .and_then(|()| declaration.settings.check())
            .map_err(Refusal::Invalid)?;
        if self.event(&event).is_none() {
            return Err(Refusal::EventMissing { event });
        }
        let mut record = self.task(&event).cloned().unwrap_or_default();
        record.declare(declaration, now, is_online);
        self.tables.tasks.insert(event, record);
        Ok(Outcome::Done)
    }

    /// Records that a worker no longer runs its version of a task.
    pub(crate) fn record_departure(&mut self, event: &str, worker: &WorkerTasks, now: Instant) {
        if self.task(event).is_some() {
            self.tables.tasks.change(&event.into(), |record| {
                for version in record.versions.iter_mut().filter(|it| worker.has(it.id)) {
                    (version.seen_at, version.is_starting) = (now, false);
                }
            });
        }
    }
}

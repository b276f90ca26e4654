//! The versions of tasks that each worker runs, which together are its *program* (S251, S252).

use alloc::sync::Arc;

use crate::collections::sorted::SortedSet;
use crate::model::job::WorkerNumber;
use crate::model::task::{ProgramId, VersionId, WorkerTasks};
use crate::parts::fleet::Fleet;

/// The online workers that run tasks, by program and by whether they may edit events.
pub(super) type OnlinePrograms = SortedSet<(ProgramId, bool, WorkerNumber)>;

impl Fleet {
    pub(crate) fn tasks_of(&self, number: WorkerNumber) -> Option<&WorkerTasks> {
        self.tables.worker_tasks.get(&number)
    }

    pub(crate) fn set_tasks(&mut self, number: WorkerNumber, tasks: Option<&WorkerTasks>) {
        if let Some(old) = self.tables.worker_tasks.remove(&number) {
            self.online_programs.toggle(key(number, &old), false);
        }
        if let Some(tasks) = tasks {
            self.tables.worker_tasks.insert(number, tasks.clone());
            self.index_program(number);
        }
    }

    /// The IDs of the online workers of a program.
    pub(crate) fn workers_of(&self, program: ProgramId) -> impl Iterator<Item = &Arc<str>> {
        let from = (program, false, WorkerNumber(0));
        let workers = self.online_programs.range(from..);
        let workers = workers.take_while(move |(of, ..)| *of == program);
        workers.filter_map(|(.., number)| Some(&self.get(*number)?.definition.id))
    }

    /// The ID and the tasks of one online worker for each program and right to edit.
    pub(crate) fn online_tasks(&self) -> impl Iterator<Item = (&Arc<str>, &WorkerTasks)> {
        let next = |(program, may_edit, _): &(ProgramId, bool, WorkerNumber)| {
            let after = (*program, *may_edit, WorkerNumber(u32::MAX));
            self.online_programs.range(after..).next().copied()
        };
        let firsts = core::iter::successors(self.online_programs.first().copied(), next);
        firsts.filter_map(|(.., it)| Some((&self.get(it)?.definition.id, self.tasks_of(it)?)))
    }

    /// Whether an online worker runs this version of a task.
    pub(crate) fn is_online(&self, version: VersionId) -> bool {
        self.online_tasks().any(|(_, tasks)| tasks.has(version))
    }

    /// Call this when a worker may have come online or gone offline.
    pub(super) fn index_program(&mut self, number: WorkerNumber) {
        if let Some((tasks, worker)) = self.tasks_of(number).zip(self.get(number)) {
            let (key, is_online) = (key(number, tasks), worker.online);
            self.online_programs.toggle(key, is_online);
        }
    }

    pub(super) fn derive_online_programs(&self) -> OnlinePrograms {
        let rows = self.tables.worker_tasks.iter();
        let online = rows.filter(|(number, _)| self.get(**number).is_some_and(|it| it.online));
        online.map(|(number, tasks)| key(*number, tasks)).collect()
    }
}

fn key(number: WorkerNumber, tasks: &WorkerTasks) -> (ProgramId, bool, WorkerNumber) {
    (tasks.program(), tasks.may_edit, number)
}

//! Running totals of the memory that jobs use (S57).

use crate::collections::tally::Tally;
use crate::model::job::SpecNumber;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;

/// A row that counts once, however many jobs refer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedRow {
    Spec(SpecNumber),
    Params(u64),
    /// The lane of a spec's jobs whose tenant has this hash.
    Lane(SpecNumber, u64),
}

pub(super) type SharedRows = [Option<(SharedRow, u64)>; 2];

/// The bytes that one job owns, and the rows that it shares with their sizes.
#[derive(Clone, Debug)]
pub(crate) struct Footprint {
    pub(crate) own_bytes: u64,
    pub(crate) shared: SharedRows,
    /// Its lane, and what the lanes of its spec share, until it has finished. They count from the submission,
    /// because a job that comes to wait later cannot be rejected then.
    pub(crate) lane: SharedRows,
    pub(crate) is_finished: bool,
    pub(crate) owner: Option<Arc<str>>,
    pub(crate) is_run: bool,
    /// Whether it has finished, and cannot be evicted yet.
    pub(crate) is_pinned: bool,
    /// The share of the cluster's room that it counts in, with the workflow or event.
    pub(crate) share: Option<(ShareKind, Arc<str>)>,
}

/// Work that the cluster drives, which must leave room for other work (S236, S241).
#[derive(Clone, Copy, Debug)]
pub(crate) enum ShareKind {
    /// The unfinished runs of a workflow.
    Runs,
    /// The unfinished steps of a workflow, or the unfinished children that have an event.
    Steps,
    /// The unfinished or held parents that have an event, with the records of their children.
    Parents,
}

/// The size of a set of jobs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Total {
    pub(crate) bytes: u64,
    references: BTreeMap<SharedRow, u64>,
}

impl Total {
    pub(super) fn add(&mut self, own_bytes: u64, shared: SharedRows) {
        self.bytes += own_bytes;
        for (row, bytes) in shared.into_iter().flatten() {
            let references = self.references.entry(row).or_default();
            *references += 1;
            if *references == 1 {
                self.bytes += bytes;
            }
        }
    }

    pub(super) fn remove(&mut self, own_bytes: u64, shared: SharedRows) {
        self.bytes = self.bytes.saturating_sub(own_bytes);
        for (row, bytes) in shared.into_iter().flatten() {
            match self.references.get_mut(&row) {
                Some(references) if *references > 1 => *references -= 1,
                _ => {
                    self.references.remove(&row);
                    self.bytes = self.bytes.saturating_sub(bytes);
                }
            }
        }
    }

    pub(crate) fn refers_to(&self, row: SharedRow) -> bool {
        self.references.contains_key(&row)
    }

    /// The same total with the reference counts of only these rows, for a dry run.
    pub(crate) fn partial(&self, rows: &[SharedRow]) -> Total {
        let counted = |row: &SharedRow| Some((*row, *self.references.get(row)?));
        Total {
            bytes: self.bytes,
            references: rows.iter().filter_map(counted).collect(),
        }
    }
}

/// The number and the own bytes of some jobs, by workflow or event.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shares {
    pub(crate) jobs: Tally<Arc<str>>,
    pub(crate) bytes: Tally<Arc<str>>,
}

impl Shares {
    /// Those of only these workflows, for a dry run.
    pub(crate) fn partial(&self, workflows: impl Iterator<Item = Arc<str>>) -> Shares {
        let mut copy = Shares::default();
        for workflow in workflows {
            copy.jobs
                .add(&workflow, self.jobs.get(&workflow).cast_signed());
            copy.bytes
                .add(&workflow, self.bytes.get(&workflow).cast_signed());
        }
        copy
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sizes {
    pub(crate) all: Total,
    pub(crate) unfinished: Total,
    /// In neither of those, since older formats do not count it.
    pub(crate) lanes: Total,
    /// The unfinished runs of workflows with their lanes, and their number.
    pub(crate) runs: Total,
    pub(crate) run_count: u64,
    /// By [`ShareKind`].
    pub(crate) shares: [Shares; 3],
    /// The number and the own bytes of the finished jobs that are held.
    pub(crate) held_count: u64,
    pub(crate) held_bytes: u64,
    /// The number of unfinished jobs of each owner that has any (S106).
    pub(crate) owners: BTreeMap<Arc<str>, u64>,
}

impl Sizes {
    fn count_in_share(&mut self, job: &Footprint, sign: i64) {
        if let Some((kind, name)) = &job.share {
            let shares = &mut self.shares[*kind as usize];
            shares.jobs.add(name, sign);
            shares.bytes.add(name, sign * job.own_bytes.cast_signed());
        }
    }

    pub(crate) fn add(&mut self, job: &Footprint) {
        self.all.add(job.own_bytes, job.shared);
        self.count_in_share(job, 1);
        if job.is_pinned {
            self.held_count += 1;
            self.held_bytes += job.own_bytes;
        } else if !job.is_finished {
            self.unfinished.add(job.own_bytes, job.shared);
            self.lanes.add(0, job.lane);
            if job.is_run {
                self.runs.add(job.own_bytes, job.shared);
                self.runs.add(0, [job.lane[0], None]);
                self.run_count += 1;
            }
            if let Some(owner) = &job.owner {
                *self.owners.entry(Arc::clone(owner)).or_default() += 1;
            }
        }
    }

    pub(crate) fn remove(&mut self, job: &Footprint) {
        self.all.remove(job.own_bytes, job.shared);
        self.count_in_share(job, -1);
        if job.is_pinned {
            self.held_count -= 1;
            self.held_bytes -= job.own_bytes;
        } else if !job.is_finished {
            self.unfinished.remove(job.own_bytes, job.shared);
            self.lanes.remove(0, job.lane);
            if job.is_run {
                self.runs.remove(job.own_bytes, job.shared);
                self.runs.remove(0, [job.lane[0], None]);
                self.run_count = self.run_count.saturating_sub(1);
            }
            if let Some(owner) = &job.owner {
                match self.owners.get_mut(owner) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => {
                        self.owners.remove(owner);
                    }
                }
            }
        }
    }
}

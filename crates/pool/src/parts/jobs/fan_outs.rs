//! Stores the fan-out of each parent, and moves it through its phases (S240–S243).
//!
//! ```text
//! Spawning ─► Open ─► (Cancelled) ─► Closed ─► Discarded
//!    │          ▲                      │           ▲
//!    │          └─────── rerun ────────┘           │
//!    └──────────── the attempt fails ──────────────┘
//! ```
//!
//! A change of phase takes constant time. `children.rs` then brings the records up to date, one at a time.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::children::{Child, ChildId, ChildRequest, FanOut, FanOutId, Phase};
use crate::model::job::{End, JobNumber, Note, State};
use crate::model::limits::DURATION_S_MAX;
use crate::model::memory::child_bytes;
use crate::model::outcome::Reason;
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::children::ChildIndex;

impl Jobs {
    /// `None` once it is discarded.
    pub(crate) fn fan_out(&self, id: FanOutId) -> Option<&FanOut> {
        let stored = self.tables.fan_outs.get(&id);
        stored.filter(|it| it.phase != Phase::Discarded)
    }

    /// The fan-out that a job has spawned or taken over, even if a rerun has taken it since.
    pub(crate) fn fan_out_of(&self, job: JobNumber) -> Option<(FanOutId, &FanOut)> {
        if self.tables.fan_outs.len() == 0 {
            return None;
        }
        let attempt = self.get(job)?.attempt;
        let taken_over = find_attribute!(self.attributes(job), FanOut).copied();
        let id = taken_over.unwrap_or(FanOutId { job, attempt });
        Some((id, self.fan_out(id)?))
    }

    /// The fan-out whose parent the job is now.
    pub(crate) fn own_fan_out(&self, job: JobNumber) -> Option<(FanOutId, &FanOut)> {
        self.fan_out_of(job).filter(|(_, it)| it.parent == job)
    }

    /// `None` unless the job is a child.
    pub(crate) fn child_id(&self, job: JobNumber) -> Option<ChildId> {
        find_attribute!(self.attributes(job), Child).copied()
    }

    /// `None` unless the job is a child, and its parent is retained.
    pub(crate) fn parent_of(&self, job: JobNumber) -> Option<JobNumber> {
        Some(self.fan_out(self.child_id(job)?.fan_out)?.parent)
    }

    /// The parents and runs above a job, nearest first.
    pub(crate) fn enclosing_jobs(&self, job: JobNumber) -> impl Iterator<Item = JobNumber> {
        let above = |job: &JobNumber| {
            let run = self.step_id(*job).map(|step| step.run);
            run.or_else(|| self.parent_of(*job))
        };
        core::iter::successors(above(&job), above)
    }

    /// The fan-outs whose children run, from that of the parent `newest` back to the oldest.
    pub(crate) fn open_fan_outs(
        &self,
        newest: JobNumber,
    ) -> impl Iterator<Item = (FanOutId, &FanOut)> {
        let (job, attempt) = (JobNumber(u64::MAX), u32::MAX);
        let open = (self.children.open).range(..=(newest, FanOutId { job, attempt }));
        open.rev()
            .filter_map(|(_, id)| Some((*id, self.fan_out(*id)?)))
    }

    pub(crate) fn first_unsettled_fan_out(&self) -> Option<FanOutId> {
        self.children.unsettled.first().copied()
    }

    /// Use [`Self::resize`] around a change of its size, its parent or whether that is held.
    pub(super) fn change_fan_out(&mut self, id: FanOutId, change: impl FnOnce(&mut FanOut)) {
        let is_unsettled = self.tables.fan_outs.change(&id, |fan_out| {
            let before = (fan_out.parent, fan_out.is_open());
            change(fan_out);
            if before != (fan_out.parent, fan_out.is_open()) {
                self.children.open.remove(&(before.0, id));
                (self.children.open).toggle((fan_out.parent, id), fan_out.is_open());
            }
            fan_out.is_unsettled()
        });
        (self.children.unsettled).toggle(id, is_unsettled == Some(true));
    }

    /// Appends children to those of a running attempt.
    pub(crate) fn add_children(
        &mut self,
        id: FanOutId,
        first_id: (u64, u64),
        requests: &[Arc<ChildRequest>],
    ) {
        let mut fan_out = self.fan_out(id).cloned().unwrap_or(FanOut {
            parent: id.job,
            first_id,
            ..FanOut::default()
        });
        for request in requests {
            let child = Child {
                request: Arc::clone(request),
                ..Child::default()
            };
            (self.tables.children).insert(id.child(fan_out.counts.total), child);
            fan_out.counts.total += 1;
            fan_out.bytes += child_bytes(request);
            fan_out.delay_s_max = fan_out.delay_s_max.max(request.delay_s.min(DURATION_S_MAX));
        }
        self.resize(id.job, |jobs| jobs.tables.fan_outs.insert(id, fan_out));
    }

    /// Lets the children of a successful attempt run. Call this before the attempt is released.
    pub(crate) fn open_fan_out(&mut self, id: FanOutId, now: Instant) {
        self.change_fan_out(id, |fan_out| {
            fan_out.opened_at = now;
            fan_out.begin(Phase::Open);
        });
    }

    /// Makes a job without an attempt wait for its children. `end` is that of its own work.
    pub(crate) fn await_children(&mut self, number: JobNumber, end: End) {
        let Some((_, fan_out)) = self.own_fan_out(number) else {
            return;
        };
        let (now, children) = (end.at, fan_out.counts.unfinished());
        self.resize(number, |jobs| {
            jobs.transition(number, |job| {
                job.state = State::AwaitsChildren(Box::new(end));
                job.log(now, Note::AwaitsChildren { children });
            });
        });
    }

    /// Gives a new job the children and the value of a finished parent, and begins another round.
    pub(crate) fn take_over_fan_out(&mut self, id: FanOutId, rerun: JobNumber, now: Instant) {
        let Some(&FanOut { parent, counts, .. }) = self.fan_out(id) else {
            return;
        };
        self.add_attribute(parent, Attribute::ChildCounts(counts));
        let begin_round = |fan_out: &mut FanOut| {
            (fan_out.parent, fan_out.is_pinned) = (rerun, false);
            (fan_out.counts.failed, fan_out.reused) = (0, counts.succeeded);
            fan_out.round += 1;
        };
        self.resize(parent, |jobs| {
            jobs.resize(rerun, |jobs| jobs.change_fan_out(id, begin_round));
        });
        if let Some(value) = self.tables.values.get(&parent).cloned() {
            self.set_value(rerun, value);
        }
        self.open_fan_out(id, now);
        self.await_children(rerun, *End::immediate(now));
    }

    /// Returns false if the parent was cancelled in this way before.
    pub(crate) fn cancel_fan_out(
        &mut self,
        parent: JobNumber,
        is_forced: bool,
        now: Instant,
    ) -> bool {
        let phase = Phase::Cancelled { is_forced };
        let is_new = |it: &FanOut| it.phase == Phase::Open || (is_forced && it.phase != phase);
        let Some((id, _)) = self.own_fan_out(parent).filter(|(_, it)| is_new(it)) else {
            return false;
        };
        self.change_fan_out(id, |fan_out| fan_out.begin(phase));
        self.transition(parent, |job| {
            if let State::AwaitsChildren(end) = &mut job.state {
                end.result = Err(Reason::Cancelled);
            }
            job.log(now, Note::Stopping(Reason::Cancelled));
        });
        true
    }

    /// Call this before the parent finishes.
    pub(crate) fn close_fan_out(&mut self, id: FanOutId) {
        self.change_fan_out(id, |fan_out| fan_out.begin(Phase::Closed));
    }

    /// Drops the children of an attempt that ends without having opened its fan-out.
    pub(super) fn discard_spawned(&mut self, job: JobNumber) {
        if (self.own_fan_out(job)).is_some_and(|(_, it)| it.phase == Phase::Spawning) {
            self.resize(job, |jobs| jobs.discard_fan_out(job));
        }
    }

    /// The job's size must not be counted.
    pub(super) fn discard_fan_out(&mut self, job: JobNumber) {
        if let Some((id, _)) = self.own_fan_out(job) {
            self.change_fan_out(id, |fan_out| fan_out.begin(Phase::Discarded));
        }
    }

    pub(super) fn is_pinned(&self, job: JobNumber) -> bool {
        self.own_fan_out(job).is_some_and(|(_, it)| it.is_pinned)
    }

    /// Exempts a finished parent from eviction, or ends that. Any other job is ignored.
    pub(super) fn set_pinned(&mut self, job: JobNumber, is_pinned: bool) {
        if let Some((id, _)) = self
            .own_fan_out(job)
            .filter(|(_, it)| it.is_pinned != is_pinned)
        {
            self.resize(job, |jobs| {
                jobs.change_fan_out(id, |it| it.is_pinned = is_pinned);
            });
        }
    }

    pub(super) fn derive_children(&self) -> ChildIndex {
        let mut index = ChildIndex::default();
        for (id, child) in self.tables.children.iter() {
            index.toggle(*id, child, true);
        }
        for (id, fan_out) in self.tables.fan_outs.iter() {
            index.unsettled.toggle(*id, fan_out.is_unsettled());
            index.open.toggle((fan_out.parent, *id), fan_out.is_open());
        }
        index
    }

    pub(super) fn check_fan_outs(&self) -> Result<(), String> {
        if self.children != self.derive_children() {
            return Err("the children do not match their index".into());
        }
        let fan_outs = self.tables.fan_outs.iter();
        for (id, fan_out) in fan_outs.filter(|(_, it)| it.phase != Phase::Discarded) {
            let is_in_step = match self.get(fan_out.parent).map(|job| &job.state) {
                Some(State::Active(_)) => fan_out.phase == Phase::Spawning,
                Some(State::AwaitsChildren(_)) => fan_out.is_awaited(),
                Some(State::Ended(_)) => fan_out.phase == Phase::Closed,
                _ => false,
            };
            if !is_in_step || self.own_fan_out(fan_out.parent).map(|it| it.0) != Some(*id) {
                return Err("a fan-out does not match its parent".into());
            }
            let children = Vec::from_iter(self.children_from(id.child(0)).map(|(_, child)| child));
            let ended = |has_failed| {
                let current = children.iter().filter(|it| !it.awaits_round(fan_out.round));
                let ends = current.filter_map(|child| child.end());
                ends.filter(|end| end.error.is_some() == has_failed).count() as u32
            };
            let counts = fan_out.counts;
            if (children.len() as u32, ended(false), ended(true))
                != (counts.total, counts.succeeded, counts.failed)
            {
                return Err("the counts of a fan-out do not match its children".into());
            }
        }
        Ok(())
    }
}

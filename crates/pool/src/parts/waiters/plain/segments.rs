//! Splits and merges segments: runs of consecutive heads of one class that wait for the same gate.

use crate::model::job::ClassNumber;
use crate::model::scope::Gate;
use crate::parts::waiters::Waiters;
use alloc::vec::Vec;
use core::ops::Bound;

impl Waiters {
    /// The start and gate of the segment that contains `order`.
    pub(in crate::parts::waiters) fn segment_of(
        &self,
        class: ClassNumber,
        order: u64,
    ) -> Option<(u64, Gate)> {
        let before = self
            .tables
            .segments
            .range((class, 0)..=(class, order))
            .next_back();
        before.map(|((_, begin), gate)| (*begin, *gate))
    }

    /// The first segment that starts after `order`.
    fn segment_after(&self, class: ClassNumber, order: u64) -> Option<(u64, Gate)> {
        let from = Bound::Excluded((class, order));
        let rest = (from, Bound::Included((class, u64::MAX)));
        let next = self.tables.segments.range(rest).next();
        next.map(|((_, begin), gate)| (*begin, *gate))
    }

    fn set_segment(&mut self, class: ClassNumber, begin: u64, gate: Gate) {
        self.drop_segment(class, begin);
        self.tables.segments.insert((class, begin), gate);
        self.classes.segment_starts.insert((gate, class, begin));
    }

    fn drop_segment(&mut self, class: ClassNumber, begin: u64) {
        if let Some(gate) = self.tables.segments.remove(&(class, begin)) {
            self.classes.segment_starts.remove(&(gate, class, begin));
        }
    }

    /// Extends, splits or creates a segment for a new head.
    pub(super) fn insert_into_segment(&mut self, class: ClassNumber, order: u64, gate: Gate) {
        let after = self.segment_after(class, order);
        match self.segment_of(class, order) {
            Some((_, around)) if around == gate => return,
            Some((_, around)) => {
                let rest = self.classes.first_from(class, order + 1);
                if let Some(rest) = rest.filter(|it| after.is_none_or(|(begin, _)| *it < begin)) {
                    self.set_segment(class, rest, around);
                    self.set_segment(class, order, gate);
                    return;
                }
            }
            None => {}
        }
        if let Some((begin, _)) = after.filter(|after| after.1 == gate) {
            self.drop_segment(class, begin);
        }
        self.set_segment(class, order, gate);
    }

    /// Advances a segment whose first head left. If it becomes empty, merges neighbours that have
    /// the same gate.
    pub(super) fn remove_from_segment(&mut self, class: ClassNumber, order: u64) {
        let Some(gate) = self.tables.segments.get(&(class, order)).copied() else {
            return;
        };
        self.drop_segment(class, order);
        let after = self.segment_after(class, order);
        let rest = self.classes.first_from(class, order);
        if let Some(rest) = rest.filter(|it| after.is_none_or(|(begin, _)| *it < begin)) {
            self.set_segment(class, rest, gate);
        } else if let (Some((_, before)), Some((begin, after))) =
            (self.segment_of(class, order), after)
            && before == after
        {
            self.drop_segment(class, begin);
        }
    }

    /// Moves a class's heads between gates, optionally only those ordered before `before`. Returns
    /// how many moved.
    pub(in crate::parts::waiters) fn move_class(
        &mut self,
        class: ClassNumber,
        from: Gate,
        to: Gate,
        before: Option<u64>,
    ) -> u64 {
        let all = (from, class, 0)..(from, class, before.unwrap_or(u64::MAX));
        let segment_starts = self.classes.segment_starts.range(all);
        let segment_starts: Vec<u64> = segment_starts.map(|(_, _, begin)| *begin).collect();
        let mut moved = 0;
        for begin in segment_starts {
            self.visited += 1;
            let after = self.segment_after(class, begin);
            let rest = before.and_then(|before| self.classes.first_from(class, before));
            let rest = rest.filter(|it| after.is_none_or(|(end, _)| *it < end));
            let end = rest.or(after.map(|(end, _)| end));
            moved += self.classes.count(class, begin, end);
            match (rest, after) {
                (Some(rest), _) => self.set_segment(class, rest, from),
                (None, Some((end, gate))) if gate == to => self.drop_segment(class, end),
                _ => {}
            }
            self.drop_segment(class, begin);
            if self.segment_of(class, begin).is_none_or(|it| it.1 != to) {
                self.set_segment(class, begin, to);
            }
        }
        moved
    }
}

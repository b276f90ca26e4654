//! Selects a worker for a job (S18, S76).
//!
//! Some cases need a linear scan. Workers that are too full are skipped one by one within the
//! weight's own class, and by `round_robin` and `prefer_*` for weights above 1. `random` enumerates
//! the eligible workers for weights above 1 or multiple targets.

use super::{CapacityIndex, Group, IndexedWorker, Label};
use crate::collections::ranked::Ranked;
use crate::model::definitions::Algo;
use crate::model::job::WorkerNumber;
use crate::model::worker::ANY_WORKER;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

/// A job's worker requirements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) targets: &'a [Box<str>],
    pub(crate) weight: u32,
    pub(crate) algo: Algo,
    /// The last pick of the event, for `round_robin`.
    pub(crate) last_pick: Option<&'a str>,
    /// The start's position in the log, for `random`.
    pub(crate) seed: u64,
}

impl CapacityIndex {
    /// Resolves targets to the groups and workers that have free capacity.
    fn named<'a>(&'a self, targets: &'a [Box<str>]) -> impl Iterator<Item = Target<'a>> {
        let every = targets
            .is_empty()
            .then(|| self.groups.get(ANY_WORKER))
            .flatten();
        let groups = targets.iter().filter_map(|name| self.groups.get(&**name));
        let aliased = targets.iter().flat_map(|it| self.names.long.names_for(it));
        let groups = groups.chain(aliased.filter_map(|name| self.groups.get(&*name)));
        let single = targets
            .iter()
            .filter_map(|name| self.number(name))
            .filter(|number| !self.is_filtered(*number))
            .filter_map(|number| self.indexed.get(&number));
        every
            .into_iter()
            .chain(groups)
            .map(Target::Group)
            .chain(single.map(Target::Single))
    }

    /// Picks a worker with enough capacity (S18).
    pub(crate) fn pick(&self, request: &Request<'_>) -> Option<WorkerNumber> {
        self.pick_except(request, &[])
    }

    /// Picks as if the `excluded` workers were full. The ids must be distinct.
    pub(crate) fn pick_except(
        &self,
        request: &Request<'_>,
        excluded: &[Arc<str>],
    ) -> Option<WorkerNumber> {
        let excluded = excluded.iter().filter_map(|id| self.numbers.get(&**id));
        let mut excluded: Vec<Label> = excluded.map(|(_, label)| *label).collect();
        excluded.sort_unstable();
        let need = Need {
            weight: request.weight,
            excluded: &excluded,
        };
        let named = self.named(request.targets);
        let label = match request.algo {
            Algo::FewestJobs => named.filter_map(|it| it.least_loaded(need)).min()?.1,
            Algo::PreferFirst => named.filter_map(|it| it.first_from(None, need)).min()?,
            Algo::PreferLast => named.filter_map(|it| it.last(need)).max()?,
            Algo::RoundRobin => {
                let next = request.last_pick.and_then(|last| {
                    let from = self.label_after(last)?;
                    let eligible = self.named(request.targets);
                    eligible
                        .filter_map(|it| it.first_from(Some(from), need))
                        .min()
                });
                match next {
                    Some(next) => next,
                    None => named.filter_map(|it| it.first_from(None, need)).min()?,
                }
            }
            Algo::Random => match self.all_eligible(request) {
                Some(all) => nth_except(all, request.seed, &excluded)?,
                None => {
                    let eligible = named.flat_map(|it| it.eligible_from(None, need));
                    let eligible: BTreeSet<Label> = eligible.collect();
                    let chosen = request.seed.checked_rem(eligible.len() as u64)?;
                    eligible.into_iter().nth(usize::try_from(chosen).ok()?)?
                }
            },
        };
        self.labels.get(&label).copied()
    }

    /// The eligible workers, if they are exactly the available workers of one group.
    fn all_eligible<'a>(&'a self, request: &Request<'a>) -> Option<&'a Ranked> {
        let mut named = self.named(request.targets);
        match (named.next(), named.next(), request.weight) {
            (Some(Target::Group(group)), None, 1) => Some(&group.ranked),
            _ => None,
        }
    }

    /// The label of the first worker after an id.
    fn label_after(&self, id: &str) -> Option<Label> {
        let after = (Excluded(id), Unbounded);
        let next = self.numbers.range::<str, _>(after).next();
        next.map(|(_, (_, label))| *label)
    }
}

/// The worker at `seed`, modulo their number, among those not in the sorted `excluded`.
fn nth_except(all: &Ranked, seed: u64, excluded: &[Label]) -> Option<Label> {
    let present = excluded
        .iter()
        .filter(|label| all.first_from(label.0) == Some(label.0));
    let ranks: Vec<usize> = present.map(|label| all.rank(label.0)).collect();
    let chosen = seed.checked_rem((all.len() - ranks.len()) as u64)?;
    let mut chosen = usize::try_from(chosen).ok()?;
    for rank in ranks {
        chosen += usize::from(rank <= chosen);
    }
    all.nth(chosen).map(Label)
}

/// What makes a targeted worker eligible.
#[derive(Clone, Copy)]
struct Need<'a> {
    weight: u32,
    /// Sorted.
    excluded: &'a [Label],
}

impl Need<'_> {
    fn excludes(self, label: Label) -> bool {
        self.excluded.binary_search(&label).is_ok()
    }

    fn is_met_by(self, label: Label, room: u32) -> bool {
        room >= self.weight && !self.excludes(label)
    }
}

enum Target<'a> {
    Group(&'a Group),
    Single(&'a IndexedWorker),
}

impl<'a> Target<'a> {
    /// The eligible worker with the fewest jobs. The lowest id wins a tie.
    fn least_loaded(&self, need: Need<'_>) -> Option<(u32, Label)> {
        let group = match self {
            Target::Single(worker) => {
                let fits = need.is_met_by(worker.label, worker.room);
                return fits.then_some((worker.jobs, worker.label));
            }
            Target::Group(group) => group,
        };
        let own = need.weight.ilog2();
        let mut best: Option<(u32, Label)> = None;
        let mut next = own;
        if !need.weight.is_power_of_two() {
            // Some workers in the weight's own size class may be too full.
            let fits = |label| {
                group
                    .by_id
                    .get(&label)
                    .is_some_and(|room| need.is_met_by(label, *room))
            };
            best = group
                .by_load
                .range((own, 0, Label(0))..(own + 1, 0, Label(0)))
                .find(|(_, _, label)| fits(*label))
                .map(|(_, jobs, label)| (*jobs, *label));
            next = own + 1;
        }
        let highest = group.by_load.last()?.0;
        while next <= highest {
            let mut rest = group.by_load.range((next, 0, Label(0))..);
            let Some((class, jobs, label)) = rest.find(|it| !need.excludes(it.2)) else {
                break;
            };
            if best.is_none_or(|best| (*jobs, *label) < best) {
                best = Some((*jobs, *label));
            }
            next = class + 1;
        }
        best
    }

    /// The first eligible worker at or after `from`.
    fn first_from(&self, from: Option<Label>, need: Need<'_>) -> Option<Label> {
        self.eligible_from(from, need).next()
    }

    fn last(&self, need: Need<'_>) -> Option<Label> {
        self.eligible_from(None, need).next_back()
    }

    fn eligible_from<'b>(
        &self,
        from: Option<Label>,
        need: Need<'b>,
    ) -> impl DoubleEndedIterator<Item = Label> + use<'a, 'b> {
        let from = from.unwrap_or(Label(0));
        let (group, single) = match self {
            Target::Group(group) => (Some(*group), None),
            Target::Single(worker) => (None, Some(*worker)),
        };
        let single = single
            .filter(|worker| need.is_met_by(worker.label, worker.room) && worker.label >= from)
            .map(|worker| worker.label);
        let members = group.map(|group| group.by_id.range(from..));
        let members = members.into_iter().flatten();
        let members = members
            .filter(move |(label, room)| need.is_met_by(**label, **room))
            .map(|(label, _)| *label);
        members.chain(single)
    }
}

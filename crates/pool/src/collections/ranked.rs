//! An order-statistic tree of integers.
//!
//! Leaves are short sorted lists, and inner nodes store the size of each subtree. Finding a rank
//! among a million values visits three nodes. Values mostly arrive in ascending order, so appending
//! to a full node leaves it full. Each value may have a weight, which inner nodes sum like the sizes.
//!
//! Underfull nodes are not merged, only removed when empty. The tree gets shallower only when the
//! root has a single branch.

use crate::collections::steps::count;
use alloc::vec::Vec;

const LEAF_MAX: usize = 256;

const BRANCHES_MAX: usize = 64;

/// What a value carries. `()` takes no space.
pub(crate) trait Weight: Copy + Default {
    fn plus(self, other: Self) -> Self;
    fn minus(self, other: Self) -> Self;
}

impl Weight for () {
    fn plus(self, (): ()) {}
    fn minus(self, (): ()) {}
}

impl Weight for u64 {
    fn plus(self, other: u64) -> u64 {
        self.wrapping_add(other)
    }

    fn minus(self, other: u64) -> u64 {
        self.wrapping_sub(other)
    }
}

fn sum<W: Weight>(weights: impl Iterator<Item = W>) -> W {
    weights.fold(W::default(), W::plus)
}

/// A sorted set with lookup by rank.
#[derive(Debug, Default)]
pub(crate) struct Ranked<W = ()> {
    root: Node<W>,
    len: usize,
}

#[derive(Debug)]
enum Node<W> {
    Leaf(Vec<(u64, W)>),
    Inner(Vec<Branch<W>>),
}

#[derive(Debug)]
struct Branch<W> {
    /// A lower bound on the subtree's values.
    first: u64,
    /// The number of values in the subtree.
    len: usize,
    /// The sum of their weights.
    weight: W,
    node: Node<W>,
}

impl<W: Weight> Branch<W> {
    fn new(first: u64, node: Node<W>) -> Self {
        let (len, weight) = match &node {
            Node::Leaf(numbers) => (numbers.len(), sum(numbers.iter().map(|it| it.1))),
            Node::Inner(branches) => (
                branches.iter().map(|it| it.len).sum(),
                sum(branches.iter().map(|it| it.weight)),
            ),
        };
        Branch {
            first,
            len,
            weight,
            node,
        }
    }
}

enum Inserted<W> {
    /// The value was already present.
    Known,
    Done,
    /// The node split, and this is its new right sibling.
    Split(Branch<W>),
}

impl<W> Default for Node<W> {
    fn default() -> Self {
        Node::Leaf(Vec::new())
    }
}

/// The branch that covers `number`. `branches` must not be empty.
fn branch_of<W>(branches: &[Branch<W>], number: u64) -> usize {
    // Most values are appended.
    if branches.last().is_some_and(|last| last.first <= number) {
        return branches.len() - 1;
    }
    let later = branches.partition_point(|branch| branch.first <= number);
    later.saturating_sub(1)
}

impl<W: Weight> Node<W> {
    fn first(&self) -> Option<u64> {
        let mut node = self;
        loop {
            count(1);
            match node {
                Node::Leaf(numbers) => return numbers.first().map(|it| it.0),
                Node::Inner(branches) => node = &branches.first()?.node,
            }
        }
    }

    fn insert(&mut self, number: u64, weight: W) -> Inserted<W> {
        count(1);
        match self {
            Node::Leaf(numbers) => insert_into_leaf(numbers, number, weight),
            Node::Inner(branches) => insert_under(branches, number, weight),
        }
    }

    fn remove(&mut self, number: u64) -> Option<W> {
        count(1);
        match self {
            Node::Leaf(numbers) => {
                let index = numbers.binary_search_by_key(&number, |it| it.0).ok()?;
                Some(numbers.remove(index).1)
            }
            Node::Inner(branches) => {
                let at = branch_of(branches, number);
                let branch = branches.get_mut(at)?;
                let weight = branch.node.remove(number)?;
                branch.len -= 1;
                branch.weight = branch.weight.minus(weight);
                if branch.len == 0 {
                    branches.remove(at);
                }
                Some(weight)
            }
        }
    }
}

fn insert_into_leaf<W: Weight>(numbers: &mut Vec<(u64, W)>, number: u64, weight: W) -> Inserted<W> {
    let found = match numbers.last() {
        Some((last, _)) if *last < number => Err(numbers.len()),
        _ => numbers.binary_search_by_key(&number, |it| it.0),
    };
    let Err(index) = found else {
        return Inserted::Known;
    };
    if numbers.len() < LEAF_MAX {
        numbers.insert(index, (number, weight));
        return Inserted::Done;
    }
    let mut rest = Vec::new();
    if index == numbers.len() {
        // Appending is the common case, so keep the old leaf full.
        rest.push((number, weight));
    } else {
        rest = numbers.split_off(LEAF_MAX / 2);
        let (half, index) = match index.checked_sub(numbers.len()) {
            Some(index) => (&mut rest, index),
            None => (numbers, index),
        };
        half.insert(index, (number, weight));
    }
    Inserted::Split(Branch::new(rest[0].0, Node::Leaf(rest)))
}

fn insert_under<W: Weight>(branches: &mut Vec<Branch<W>>, number: u64, weight: W) -> Inserted<W> {
    let at = branch_of(branches, number);
    let Some(branch) = branches.get_mut(at) else {
        return Inserted::Known;
    };
    let split = match branch.node.insert(number, weight) {
        Inserted::Known => return Inserted::Known,
        Inserted::Done => None,
        Inserted::Split(after) => Some(after),
    };
    branch.first = branch.first.min(number);
    branch.len += 1;
    branch.weight = branch.weight.plus(weight);
    let Some(after) = split else {
        return Inserted::Done;
    };
    branch.len -= after.len;
    branch.weight = branch.weight.minus(after.weight);
    branches.insert(at + 1, after);
    if branches.len() <= BRANCHES_MAX {
        return Inserted::Done;
    }
    let grew_at_end = at + 2 == branches.len();
    let kept = if grew_at_end {
        BRANCHES_MAX
    } else {
        BRANCHES_MAX / 2
    };
    let rest = branches.split_off(kept);
    Inserted::Split(Branch::new(rest[0].first, Node::Inner(rest)))
}

impl Ranked {
    /// Returns whether the value was new.
    pub(crate) fn insert(&mut self, number: u64) -> bool {
        self.insert_weighted(number, ())
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        let mut iter = Iter::default();
        iter.enter(&self.root);
        iter
    }
}

impl<W: Weight> Ranked<W> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.nth(self.len().checked_sub(1)?)
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.root.first()
    }

    /// The smallest value that is at least `number`.
    pub(crate) fn first_from(&self, number: u64) -> Option<u64> {
        let mut node = &self.root;
        // The next subtree, in case the leaf has only smaller values.
        let mut next = None;
        loop {
            count(1);
            match node {
                Node::Leaf(numbers) => {
                    let index = numbers.partition_point(|it| it.0 < number);
                    let after = || next.and_then(Node::first);
                    return numbers.get(index).map(|it| it.0).or_else(after);
                }
                Node::Inner(branches) => {
                    let at = branch_of(branches, number);
                    next = branches.get(at + 1).map(|branch| &branch.node).or(next);
                    node = &branches.get(at)?.node;
                }
            }
        }
    }

    /// Returns whether the value was new. A known value keeps its weight.
    pub(crate) fn insert_weighted(&mut self, number: u64, weight: W) -> bool {
        match self.root.insert(number, weight) {
            Inserted::Known => return false,
            Inserted::Done => {}
            Inserted::Split(after) => {
                let before = Branch::new(0, core::mem::take(&mut self.root));
                self.root = Node::Inner(Vec::from([before, after]));
            }
        }
        self.len += 1;
        true
    }

    /// Returns whether the value was present.
    pub(crate) fn remove(&mut self, number: u64) -> bool {
        let removed = self.root.remove(number).is_some();
        self.len -= usize::from(removed);
        while let Node::Inner(branches) = &mut self.root
            && branches.len() <= 1
        {
            self.root = branches.pop().map_or_default(|only| only.node);
        }
        removed
    }

    /// Counts the values below `number`.
    pub(crate) fn rank(&self, number: u64) -> usize {
        self.below(number).0
    }

    /// Counts the values below `number`, and sums their weights.
    pub(crate) fn below(&self, number: u64) -> (usize, W) {
        let (mut node, mut len, mut weight) = (&self.root, 0, W::default());
        loop {
            count(1);
            match node {
                Node::Leaf(numbers) => {
                    let index = numbers.partition_point(|it| it.0 < number);
                    let here = sum(numbers.iter().take(index).map(|it| it.1));
                    return (len + index, weight.plus(here));
                }
                Node::Inner(branches) => {
                    let at = branch_of(branches, number);
                    for before in branches.iter().take(at) {
                        (len, weight) = (len + before.len, weight.plus(before.weight));
                    }
                    let Some(branch) = branches.get(at) else {
                        return (len, weight);
                    };
                    node = &branch.node;
                }
            }
        }
    }

    /// The value at a zero-based rank.
    pub(crate) fn nth(&self, rank: usize) -> Option<u64> {
        let (mut node, mut left) = (&self.root, rank);
        loop {
            count(1);
            match node {
                Node::Leaf(numbers) => return numbers.get(left).map(|it| it.0),
                Node::Inner(branches) => {
                    let branch = branches.iter().find(|branch| {
                        let is_here = left < branch.len;
                        left -= if is_here { 0 } else { branch.len };
                        is_here
                    });
                    node = &branch?.node;
                }
            }
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Iter<'a> {
    leaf: core::slice::Iter<'a, (u64, ())>,
    /// The remaining branches of each ancestor, root first.
    above: Vec<core::slice::Iter<'a, Branch<()>>>,
}

impl<'a> Iter<'a> {
    fn enter(&mut self, node: &'a Node<()>) {
        count(1);
        match node {
            Node::Leaf(numbers) => self.leaf = numbers.iter(),
            Node::Inner(branches) => self.above.push(branches.iter()),
        }
    }
}

impl Iterator for Iter<'_> {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        loop {
            if let Some((number, ())) = self.leaf.next() {
                count(1);
                return Some(*number);
            }
            match self.above.last_mut()?.next() {
                Some(branch) => self.enter(&branch.node),
                None => {
                    self.above.pop();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_order_and_rank_through_any_insertion() {
        let mut set: Ranked = Ranked::default();
        let count = 50_000_u64;
        // A permutation: 19,991 has no factor in common with 50,000.
        for step in 0..count {
            set.insert(step * 19_991 % count);
        }
        set.insert(7);
        assert_eq!(set.len(), 50_000);
        assert!(set.iter().eq(0..count));
        assert!((0..count).all(|number| set.rank(number) as u64 == number));
        assert!((0..50_000).all(|rank| set.nth(rank) == Some(rank as u64)));
        (0..count)
            .filter(|number| number % 3 != 0)
            .for_each(|number| {
                set.remove(number);
            });
        set.remove(1);
        assert!(set.iter().eq((0..count).filter(|number| number % 3 == 0)));
        assert_eq!(set.rank(30_000), 10_000);
        for number in 0..count {
            let next = number.div_ceil(3) * 3;
            let expected = Some(next).filter(|next| *next < count);
            assert_eq!(set.first_from(number), expected, "from {number}");
        }
        assert!(
            set.iter()
                .enumerate()
                .all(|(rank, it)| set.nth(rank) == Some(it))
        );
        assert_eq!(set.nth(set.len()), None);
        assert_eq!(set.rank(u64::MAX), set.len());
        assert_eq!(set.first(), Some(0));
        (0..count).rev().for_each(|number| {
            set.remove(number);
        });
        assert!(set.is_empty() && set.iter().next().is_none());
        assert!(
            matches!(&set.root, Node::Leaf(_)),
            "an empty set is shallow"
        );
    }

    #[test]
    fn sums_the_weights_below_a_value() {
        let mut set = Ranked::<u64>::default();
        for number in (0..50_000).map(|step| step * 19_991 % 50_000) {
            set.insert_weighted(number, number);
        }
        for odd in (1..50_000).step_by(2) {
            set.remove(odd);
        }
        for even in (1..=25_000).step_by(97) {
            assert_eq!(set.below(2 * even), (even as usize, even * (even - 1)));
        }
    }

    #[test]
    fn sequential_inserts_fill_nodes() {
        let mut set: Ranked = Ranked::default();
        (0..200_000).for_each(|number| {
            set.insert(number);
        });
        let (mut node, mut depth) = (&set.root, 1);
        while let Node::Inner(branches) = node {
            assert_eq!(branches[0].len % LEAF_MAX, 0, "the first is full");
            (node, depth) = (&branches[0].node, depth + 1);
        }
        assert_eq!(depth, 3);
        // A queue: first in, first out.
        for number in 0..200_000 {
            assert_eq!(set.first(), Some(number));
            set.remove(number);
        }
        assert_eq!(set.first(), None);
    }
}

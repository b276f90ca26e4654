//! A sorted list of job numbers that a search can skip through.
//!
//! It is a B-tree in which each node summarizes its jobs, like a block range index in PostgreSQL. A
//! summary may cover more than the node holds, and each job has only a short signature, so the caller
//! checks each job that it gets. Underfull nodes are not merged, only removed when empty.

use crate::collections::steps::count;
use crate::model::time::Instant;
use alloc::vec::Vec;

const ITEMS_MAX: usize = 64;

/// Bit sets that describe jobs. Each set of a search is empty, or equals that of a matching job.
pub(crate) type Bits = [u64; 6];

/// A job in a leaf. The signature spares a search from reading the other jobs of that leaf.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct Posting {
    number: u64,
    signature: u32,
}

/// Reduces the first set to two bits and each other to six. Also returns a mask of the sets in use.
fn signature_of([first, rest @ ..]: &Bits) -> (u32, u32) {
    let start = ((first % 4) as u32, 3 * u32::from(*first != 0));
    // Powers of two below 2^60 differ modulo 61, so sets of one bit do not collide.
    rest.iter().fold(start, |(signature, mask), bits| {
        let used = 63 * u32::from(*bits != 0);
        ((signature << 6) | (bits % 61) as u32, (mask << 6) | used)
    })
}

impl Posting {
    fn new(number: u64, job: &Summary) -> Posting {
        let (signature, _) = signature_of(&job.bits);
        Posting { number, signature }
    }

    fn number(&self) -> u64 {
        self.number
    }
}

/// The time range and the bits of some jobs, or those that a search requires.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub(crate) earliest: Instant,
    pub(crate) latest: Instant,
    pub(crate) bits: Bits,
}

impl Summary {
    fn add(&mut self, other: &Summary) {
        self.earliest = self.earliest.min(other.earliest);
        self.latest = self.latest.max(other.latest);
        for (bits, other) in self.bits.iter_mut().zip(other.bits) {
            *bits |= other;
        }
    }

    fn may_match(&self, wanted: &Summary) -> bool {
        let mut bits = self.bits.iter().zip(wanted.bits);
        self.earliest <= wanted.latest
            && wanted.earliest <= self.latest
            && bits.all(|(bits, wanted)| bits & wanted == wanted)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

#[derive(Debug)]
pub(crate) struct Postings {
    root: Node,
    len: usize,
}

#[derive(Debug)]
struct Node {
    /// Separates the node's numbers from those of the sibling before it.
    first: u64,
    summary: Summary,
    items: Items,
}

#[derive(Debug)]
enum Items {
    Numbers(Vec<Posting>),
    Children(Vec<Node>),
}

fn child_of(children: &[Node], number: u64) -> usize {
    let later = children.get(1..).unwrap_or_default();
    position(later, |child| child.first <= number)
}

/// Like `partition_point`, but tries the end first, where new jobs go.
fn position<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    if items.last().is_none_or(&is_before) {
        items.len()
    } else {
        items.partition_point(is_before)
    }
}

/// Inserts an item, and returns the second part of a list that was full. Numbers mostly ascend, so
/// appending leaves the first part full.
fn insert_at<T>(items: &mut Vec<T>, at: usize, item: T) -> Option<Vec<T>> {
    if items.len() < ITEMS_MAX {
        items.insert(at, item);
        return None;
    }
    let mut rest = items.split_off(at.max(ITEMS_MAX / 2));
    if at < ITEMS_MAX / 2 {
        items.insert(at, item);
    } else {
        rest.insert(0, item);
    }
    Some(rest)
}

fn summary_of(children: &[Node]) -> Summary {
    let mut summary = children.first().map_or_default(|it| it.summary);
    for child in children {
        summary.add(&child.summary);
    }
    summary
}

impl Node {
    fn leaf(numbers: Vec<Posting>, summary: Summary) -> Node {
        Node {
            first: numbers.first().map_or(0, Posting::number),
            summary,
            items: Items::Numbers(numbers),
        }
    }

    fn parent(children: Vec<Node>) -> Node {
        Node {
            first: children.first().map_or(0, |child| child.first),
            summary: summary_of(&children),
            items: Items::Children(children),
        }
    }

    fn is_empty(&self) -> bool {
        match &self.items {
            Items::Numbers(numbers) => numbers.is_empty(),
            Items::Children(children) => children.is_empty(),
        }
    }

    /// Returns the new sibling if the node was split.
    fn insert(&mut self, number: u64, job: &Summary) -> Option<Node> {
        count(1);
        match &mut self.items {
            Items::Numbers(numbers) => {
                let at = position(numbers, |it| it.number() < number);
                let rest = insert_at(numbers, at, Posting::new(number, job));
                if at == ITEMS_MAX {
                    return rest.map(|rest| Node::leaf(rest, *job));
                }
                self.summary.add(job);
                rest.map(|rest| Node::leaf(rest, self.summary))
            }
            Items::Children(children) => {
                self.summary.add(job);
                let at = child_of(children, number);
                let sibling = children.get_mut(at)?.insert(number, job)?;
                let rest = insert_at(children, at + 1, sibling)?;
                self.summary = summary_of(children);
                Some(Node::parent(rest))
            }
        }
    }

    fn remove(&mut self, number: u64) -> bool {
        count(1);
        match &mut self.items {
            Items::Numbers(numbers) => {
                let Ok(at) = numbers.binary_search_by_key(&number, Posting::number) else {
                    return false;
                };
                numbers.remove(at);
                // A few long-lived jobs must not keep whole leaves allocated.
                if numbers.len() == ITEMS_MAX / 8 && numbers.capacity() >= ITEMS_MAX {
                    numbers.shrink_to_fit();
                }
                true
            }
            Items::Children(children) => {
                let at = child_of(children, number);
                let is_removed = children.get_mut(at).is_some_and(|it| it.remove(number));
                if children.get(at).is_some_and(Node::is_empty) {
                    children.remove(at);
                    self.summary = summary_of(children);
                }
                is_removed
            }
        }
    }

    fn seek(&self, from: u64, direction: Direction, wanted: &Summary) -> Option<u64> {
        if !self.summary.may_match(wanted) {
            return None;
        }
        count(1);
        let within = |child: &Node| child.seek(from, direction, wanted);
        let (signature, mask) = signature_of(&wanted.bits);
        let may_match = |it: &&Posting| (it.signature ^ signature) & mask == 0;
        match (&self.items, direction) {
            (Items::Numbers(numbers), Direction::Ascending) => {
                let at = numbers.partition_point(|it| it.number() < from);
                numbers[at..].iter().find(may_match).map(Posting::number)
            }
            (Items::Numbers(numbers), Direction::Descending) => {
                let after = numbers.partition_point(|it| it.number() <= from);
                numbers[..after]
                    .iter()
                    .rfind(may_match)
                    .map(Posting::number)
            }
            (Items::Children(children), Direction::Ascending) => {
                let later = children.get(child_of(children, from)..)?;
                later.iter().find_map(within)
            }
            (Items::Children(children), Direction::Descending) => {
                let earlier = children.get(..=child_of(children, from))?;
                earlier.iter().rev().find_map(within)
            }
        }
    }
}

impl Postings {
    pub(crate) fn new(number: u64, job: &Summary) -> Postings {
        Postings {
            root: Node::leaf(Vec::from([Posting::new(number, job)]), *job),
            len: 1,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds a number that the list does not have.
    pub(crate) fn insert(&mut self, number: u64, job: &Summary) {
        if self.len == 0 {
            self.root.summary = *job;
        }
        self.len += 1;
        if let Some(sibling) = self.root.insert(number, job) {
            let first = core::mem::replace(&mut self.root, Node::leaf(Vec::new(), *job));
            self.root = Node::parent(Vec::from([first, sibling]));
        }
    }

    pub(crate) fn remove(&mut self, number: u64) {
        self.len -= usize::from(self.root.remove(number));
        while let Items::Children(children) = &mut self.root.items
            && children.len() <= 1
        {
            let empty = || Node::leaf(Vec::new(), Summary::default());
            self.root = children.pop().unwrap_or_else(empty);
        }
    }

    /// The nearest number, starting at `from`, whose job may match.
    pub(crate) fn seek(&self, from: u64, direction: Direction, wanted: &Summary) -> Option<u64> {
        self.root.seek(from, direction, wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::digest::hash_of;
    use alloc::collections::BTreeSet;

    /// The time is the number, and every 500th job has a bit.
    fn summary(number: u64) -> Summary {
        let at = Instant::from_us(number as i64);
        Summary {
            earliest: at,
            latest: at,
            bits: [u64::from(number.is_multiple_of(500)), 0, 0, 0, 0, 0],
        }
    }

    fn search(list: &Postings, direction: Direction, wanted: &Summary) -> Vec<u64> {
        let (start, step) = match direction {
            Direction::Ascending => (0, 1),
            Direction::Descending => (u64::MAX, -1),
        };
        let next = |last: &u64| list.seek(last.checked_add_signed(step)?, direction, wanted);
        let found = core::iter::successors(list.seek(start, direction, wanted), next);
        found.filter(|it| summary(*it).may_match(wanted)).collect()
    }

    #[test]
    fn search_skips_the_other_jobs_of_a_leaf() {
        let mut list = Postings::new(1, &summary(1));
        for number in 2..2_000 {
            list.insert(number, &summary(number));
        }
        let mut wanted = summary(500);
        (wanted.earliest, wanted.latest) = (Instant::EPOCH, Instant::from_us(2_000));
        assert_eq!(list.seek(501, Direction::Ascending, &wanted), Some(1_000));
        assert_eq!(list.seek(999, Direction::Descending, &wanted), Some(500));
    }

    #[test]
    fn search_finds_every_match_under_random_changes() {
        let (mut list, mut set) = (Postings::new(7, &summary(7)), BTreeSet::from([7]));
        for step in 0..60_000_u64 {
            // Fills the list in order and at random, and then empties it.
            let number = match step {
                ..5_000 => step * 2,
                5_000..40_000 => hash_of(&step) % 20_000,
                _ => step * 7 % 20_000,
            };
            if step < 40_000 && set.insert(number) {
                list.insert(number, &summary(number));
            } else if set.remove(&number) {
                list.remove(number);
            }
            assert_eq!(list.len(), set.len());
            for bit in [0, 1].into_iter().filter(|_| step.is_multiple_of(4_999)) {
                let wanted = Summary {
                    earliest: Instant::from_us(3_000),
                    latest: Instant::from_us(15_000),
                    bits: [bit, 0, 0, 0, 0, 0],
                };
                let all = set.iter().copied();
                let mut expected = Vec::from_iter(all.filter(|it| summary(*it).may_match(&wanted)));
                assert_eq!(search(&list, Direction::Ascending, &wanted), expected);
                expected.reverse();
                assert_eq!(search(&list, Direction::Descending, &wanted), expected);
            }
        }
        assert!(set.is_empty() && list.root.is_empty());
    }
}

//! Merges sorted sequences lazily.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// Each sequence must be ascending.
pub(crate) fn merge<I>(sequences: impl Iterator<Item = I>) -> impl Iterator<Item = I::Item>
where
    I: Iterator<Item: Ord>,
{
    let mut sequences = Vec::from_iter(sequences);
    let firsts = sequences.iter_mut().enumerate();
    let mut heap =
        BinaryHeap::from_iter(firsts.filter_map(|(at, it)| Some(Reverse((it.next()?, at)))));
    core::iter::from_fn(move || {
        let Reverse((item, at)) = heap.pop()?;
        heap.extend(sequences[at].next().map(|next| Reverse((next, at))));
        Some(item)
    })
}

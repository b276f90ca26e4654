//! An ordered set that finds its first entry whose sizes are all within limits.
//!
//! It is a treap in which each node knows the least size of its subtree in every dimension. A search
//! is logarithmic while one dimension decides, and at worst linear.

use crate::collections::steps::count;
use alloc::boxed::Box;
use core::cmp::Ordering;

type Link<K, V> = Option<Box<Node<K, V>>>;

#[derive(Debug)]
struct Node<K, V> {
    key: K,
    priority: u64,
    /// The entry's own size and the least of its subtree, by dimension.
    sizes: Box<[(V, V)]>,
    left: Link<K, V>,
    right: Link<K, V>,
}

#[derive(Debug)]
pub(crate) struct MinTree<K, V>(Link<K, V>);

impl<K, V> Default for MinTree<K, V> {
    fn default() -> Self {
        MinTree(None)
    }
}

impl<K: Ord + Copy, V: Ord + Copy> MinTree<K, V> {
    /// Adds a new key. `priority` is a hash, and all entries have the same number of sizes.
    pub(crate) fn insert(&mut self, key: K, priority: u64, sizes: impl Iterator<Item = V>) {
        let node = Box::new(Node {
            key,
            priority,
            sizes: sizes.map(|size| (size, size)).collect(),
            left: None,
            right: None,
        });
        insert(&mut self.0, node);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        remove(&mut self.0, key);
    }

    pub(crate) fn first(&self) -> Option<K> {
        let mut node = self.0.as_ref()?;
        while let Some(left) = &node.left {
            count(1);
            node = left;
        }
        Some(node.key)
    }

    /// The least size in a dimension.
    pub(crate) fn least(&self, dimension: usize) -> Option<V> {
        Some(self.0.as_ref()?.sizes.get(dimension)?.1)
    }

    /// The first key for which `fits(key, dimension, size)` holds in every dimension. What fits must
    /// also fit with a lower key or size.
    pub(crate) fn first_fitting(&self, fits: &impl Fn(K, usize, V) -> bool) -> Option<K> {
        search(self.0.as_deref()?, self.first()?, fits)
    }
}

impl<K, V: Ord + Copy> Node<K, V> {
    fn update(&mut self) {
        count(1);
        for (dimension, (own, least)) in self.sizes.iter_mut().enumerate() {
            let children = [&self.left, &self.right].into_iter().flatten();
            *least = children.fold(*own, |least, child| least.min(child.sizes[dimension].1));
        }
    }
}

fn insert<K: Ord, V: Ord + Copy>(link: &mut Link<K, V>, mut new: Box<Node<K, V>>) {
    match link {
        Some(node) if node.priority >= new.priority => {
            if new.key < node.key {
                insert(&mut node.left, new);
            } else {
                insert(&mut node.right, new);
            }
            node.update();
        }
        _ => {
            (new.left, new.right) = split(link.take(), &new.key);
            new.update();
            *link = Some(new);
        }
    }
}

fn remove<K: Ord, V: Ord + Copy>(link: &mut Link<K, V>, key: &K) {
    let Some(node) = link else { return };
    match key.cmp(&node.key) {
        Ordering::Less => remove(&mut node.left, key),
        Ordering::Greater => remove(&mut node.right, key),
        Ordering::Equal => {
            *link = merge(node.left.take(), node.right.take());
            return;
        }
    }
    node.update();
}

/// The entries below `key`, and the rest.
fn split<K: Ord, V: Ord + Copy>(link: Link<K, V>, key: &K) -> (Link<K, V>, Link<K, V>) {
    let Some(mut node) = link else {
        return (None, None);
    };
    if node.key < *key {
        let (below, rest) = split(node.right.take(), key);
        node.right = below;
        node.update();
        (Some(node), rest)
    } else {
        let (below, rest) = split(node.left.take(), key);
        node.left = rest;
        node.update();
        (below, Some(node))
    }
}

fn merge<K, V: Ord + Copy>(lower: Link<K, V>, higher: Link<K, V>) -> Link<K, V> {
    let mut root = match (lower, higher) {
        (None, only) | (only, None) => return only,
        (Some(mut lower), Some(higher)) if lower.priority >= higher.priority => {
            lower.right = merge(lower.right.take(), Some(higher));
            lower
        }
        (lower, Some(mut higher)) => {
            higher.left = merge(lower, higher.left.take());
            higher
        }
    };
    root.update();
    Some(root)
}

/// No key of the subtree is below `from`.
fn search<K: Copy, V: Copy>(
    node: &Node<K, V>,
    from: K,
    fits: &impl Fn(K, usize, V) -> bool,
) -> Option<K> {
    count(1);
    let sizes = || node.sizes.iter().enumerate();
    if !sizes().all(|(dimension, (_, least))| fits(from, dimension, *least)) {
        return None;
    }
    let own = || sizes().all(|(dimension, (size, _))| fits(node.key, dimension, *size));
    let left = node.left.as_deref().and_then(|it| search(it, from, fits));
    left.or_else(|| own().then_some(node.key))
        .or_else(|| search(node.right.as_deref()?, node.key, fits))
}

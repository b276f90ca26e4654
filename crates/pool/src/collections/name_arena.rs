//! Keeps composed names alive for views that borrow their name from the state.

use super::digest::hash_of;
use alloc::boxed::Box;
use once_cell::race::OnceBox;

/// A set that grows through a shared reference: a binary trie on each name's hash.
#[derive(Debug, Default)]
pub(crate) struct NameArena(OnceBox<(Box<str>, [NameArena; 2])>);

impl NameArena {
    pub(crate) fn intern(&self, name: &str) -> &str {
        let (mut node, mut hash) = (self, hash_of(name));
        loop {
            let (known, children) = node
                .0
                .get_or_init(|| Box::new((name.into(), Default::default())));
            if **known == *name {
                return known;
            }
            (node, hash) = (&children[usize::from(hash & 1 == 1)], hash.rotate_right(1));
        }
    }
}

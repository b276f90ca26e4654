//! A string key that is quick to compare.

use alloc::sync::Arc;
use core::cmp::Ordering;
use serde::{Serialize, Serializer};

/// Sorts and serializes as its text does. Most comparisons end within the inline prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Prefixed {
    prefix: u128,
    text: Arc<str>,
}

impl Prefixed {
    pub(crate) fn new(text: Arc<str>) -> Self {
        let mut prefix = [0; 16];
        let length = text.len().min(prefix.len());
        prefix[..length].copy_from_slice(&text.as_bytes()[..length]);
        Self {
            prefix: u128::from_be_bytes(prefix),
            text,
        }
    }

    pub(crate) fn text(&self) -> &Arc<str> {
        &self.text
    }
}

/// Compares two texts whose first `prefix` bytes are equal after padding with zeros. Short ones are not read.
pub(crate) fn compare_rest(one: &str, other: &str, prefix: usize) -> Ordering {
    if one.len().min(other.len()) <= prefix {
        one.len().cmp(&other.len())
    } else {
        one.cmp(other)
    }
}

impl Ord for Prefixed {
    fn cmp(&self, other: &Self) -> Ordering {
        self.prefix
            .cmp(&other.prefix)
            .then_with(|| compare_rest(&self.text, &other.text, size_of::<u128>()))
    }
}

impl PartialOrd for Prefixed {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Prefixed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.text.serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_like_its_text() {
        let texts = [
            "",
            "a",
            "a\0",
            "aaaaaaaaaaaaaaaa",
            "aaaaaaaaaaaaaaaab",
            "ab",
            "b",
            "é",
        ];
        assert!(texts.is_sorted());
        assert!(
            texts
                .map(|text| Prefixed::new(text.into()))
                .is_sorted_by(|one, next| one < next)
        );
    }
}

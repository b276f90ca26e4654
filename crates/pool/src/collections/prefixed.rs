//! A string key that is quick to compare.

use alloc::sync::Arc;
use serde::{Serialize, Serializer};

/// Sorts and serializes as its text does. Most comparisons end within the inline prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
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

//! Warns about capacity and rate keys that silently miss the pool or window they were meant for.
//!
//! The cluster compares keys byte by byte (S11), so keys that look alike share no limit.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::limits::Limit;
use unicode_normalization::UnicodeNormalization;

use super::{Definition, Entry, lint};
use crate::output::logging::warn;
use crate::output::printer::Format;

const WARNINGS_MAX: usize = 20;
const CAP_KEY: &str = "cap_key";
const RATE_KEY: &str = "key";

/// The first user of each spelling. Spellings of definitions that the files replace sort last, since
/// another definition is the more useful one to name.
type Spellings = BTreeMap<(bool, String), String>;

/// The spellings in use, by field and appearance.
#[derive(Default)]
pub(crate) struct Keys(BTreeMap<(&'static str, String), Spellings>);

impl Keys {
    /// Adds the keys of a definition in the cluster. `is_replaced` says that the files have it too.
    pub(crate) fn add_stored(&mut self, definition: &Definition, is_replaced: bool) {
        let keys = definition
            .limits()
            .into_iter()
            .filter_map(|limit| match limit {
                Limit::Job(limit) => Some((CAP_KEY, limit.cap_key.as_deref().unwrap_or_default())),
                Limit::Rate(limit) => Some((RATE_KEY, limit.key.as_str())),
                _ => None,
            });
        for (field, key) in keys.chain(quota_name(definition).map(|name| (CAP_KEY, name))) {
            // Correcting a key deserves no warning.
            if !(is_replaced && has_invisible_part(key)) {
                self.add(field, (is_replaced, key), || {
                    format!("{} in the cluster", definition.name())
                });
            }
        }
    }

    fn add(
        &mut self,
        field: &'static str,
        (is_replaced, key): (bool, &str),
        user: impl FnOnce() -> String,
    ) {
        let spellings = self.0.entry((field, appearance(key))).or_default();
        spellings
            .entry((is_replaced, key.to_owned()))
            .or_insert_with(user);
    }

    /// Compares the keys in the files with each other and with the stored ones.
    pub(crate) fn warn(mut self, entries: &[Entry], format: Format) {
        let mut seen = BTreeSet::new();
        let mut uses = Vec::new();
        for Entry { definition, origin } in entries {
            if let Some(name) = quota_name(definition)
                && seen.insert((CAP_KEY, name.to_owned()))
            {
                self.add(CAP_KEY, (false, name), || definition.name().to_string());
                uses.push((origin, "name".to_owned(), CAP_KEY, name.to_owned()));
            }
            for (path, limit) in lint::limits(&origin.tree) {
                for field in [CAP_KEY, RATE_KEY] {
                    let Some(value) = limit.get(field) else {
                        continue;
                    };
                    let key = value.string().unwrap_or_default();
                    // Once per spelling, so that many correct uses cannot hide a wrong one.
                    if key.is_empty() || seen.insert((field, key.clone())) {
                        self.add(field, (false, &key), || definition.name().to_string());
                        uses.push((origin, format!("{path}{field}"), field, key));
                    }
                }
            }
        }
        let mut warnings = uses.iter().filter_map(|(origin, path, field, key)| {
            let problem = self.problem(field, key)?;
            Some(format!("{}: {path} {problem}", origin.place_of(path)))
        });
        for warning in warnings.by_ref().take(WARNINGS_MAX) {
            warn(format, &warning);
        }
        if let more @ 1.. = warnings.count() {
            warn(
                format,
                &format!("{more} more warnings about keys are not shown"),
            );
        }
    }

    fn problem(&self, field: &'static str, key: &str) -> Option<String> {
        if key.is_empty() {
            return Some("is empty, so the limit is not shared".to_owned());
        }
        let spellings = self.0.get(&(field, appearance(key)))?;
        let lookalike = spellings
            .iter()
            .find(|((_, other), _)| !other.is_empty() && *other != key);
        let quoted = key.escape_default();
        match lookalike {
            Some(((_, other), user)) => Some(format!(
                "\"{quoted}\" looks like \"{}\" of {user}, but they share no limit",
                other.escape_default()
            )),
            None if has_invisible_part(key) => Some(format!(
                "\"{quoted}\" has whitespace or invisible characters, which are part of the key"
            )),
            None => None,
        }
    }
}

/// A quota's name is also its capacity key (S80).
fn quota_name(definition: &Definition) -> Option<&str> {
    match definition {
        Definition::Quota(quota) => quota.name.as_deref(),
        _ => None,
    }
}

/// Equal for keys that differ only in case, spacing, invisible characters or Unicode normalization.
fn appearance(key: &str) -> String {
    let visible: String = key.chars().filter(|c| !is_ignorable(*c)).nfkd().collect();
    // Upper case also equates ß with ss.
    let folded = visible.to_lowercase().to_uppercase();
    folded.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn has_invisible_part(key: &str) -> bool {
    // Emoji and scripts such as Persian need joiners and variation selectors.
    let has_script = key.contains(|c: char| !c.is_ascii() && !is_ignorable(c));
    let is_needed =
        |c| has_script && matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}');
    key.trim() != key
        || key.contains("  ")
        || key.contains(|c: char| {
            (c.is_whitespace() && c != ' ') || (is_ignorable(c) && !is_needed(c))
        })
}

/// Unicode's `Default_Ignorable_Code_Point`, and the blank Braille pattern.
fn is_ignorable(character: char) -> bool {
    matches!(
        u32::from(character),
        0xad | 0x34f | 0x61c | 0x115f..=0x1160 | 0x17b4..=0x17b5 | 0x180b..=0x180f | 0x200b..=0x200f
            | 0x202a..=0x202e | 0x2060..=0x206f | 0x2800 | 0x3164 | 0xfe00..=0xfe0f | 0xfeff | 0xffa0
            | 0xfff0..=0xfff8 | 0x1bca0..=0x1bca3 | 0x1d173..=0x1d17a | 0xe0000..=0xe0fff
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invisible_differences_are_ignored() {
        let key = "caf\u{e9} eu";
        for (lookalike, is_suspect_alone) in [
            (" caf\u{e9} eu", true),
            ("caf\u{e9}  eu", true),
            ("caf\u{e9}\u{a0}eu", true),
            ("caf\u{200b}\u{e9} eu\u{feff}", true),
            ("cafe\u{301} eu", false),
            ("CAF\u{c9} EU", false),
            ("\u{ff43}af\u{e9} eu", false),
        ] {
            assert_eq!(appearance(lookalike), appearance(key), "{lookalike:?}");
            assert_eq!(
                has_invisible_part(lookalike),
                is_suspect_alone,
                "{lookalike:?}"
            );
        }
        for other in ["cafe eu", "caf\u{e9}eu", "caf\u{e9}-eu", "\u{2764}\u{fe0f}"] {
            assert_ne!(appearance(other), appearance(key), "{other:?}");
            assert!(!has_invisible_part(other), "{other:?}");
        }
        assert!(has_invisible_part("crm\u{200d}"));
    }
}

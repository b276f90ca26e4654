//! Refuses a file before parsing it would take too much time or memory.
//!
//! A parsed value takes many times the space of its text, so a limit on bytes is not enough.

use serde_json::value::RawValue;
use toml_parser::lexer::TokenKind;

use super::syntax::Syntax;

pub(crate) const MIB: usize = 1 << 20;
/// The limit for JSON, and so for a file whose syntax is not known yet.
pub(crate) const FILE_BYTES_MAX: usize = 64 * MIB;
/// Enough for an export of as many events as a cluster holds.
const JSON_VALUES_MAX: usize = 4_000_000;
const YAML_BYTES_MAX: usize = 8 * MIB;
const TOML_BYTES_MAX: usize = 4 * MIB;
/// Each may open a table, for which the parser needs over 1 KiB.
const TOML_BRACKETS_MAX: usize = 200_000;

impl Syntax {
    /// Returns a message with the limit that the text exceeds.
    pub(crate) fn check_size(self, text: &str) -> Result<(), String> {
        let (name, bytes_max, advice) = match self {
            Self::Json => ("JSON", FILE_BYTES_MAX, "split it"),
            Self::Toml => ("TOML", TOML_BYTES_MAX, "split it or use JSON"),
            Self::Yaml => ("YAML", YAML_BYTES_MAX, "split it or use JSON"),
        };
        let limit = match self {
            _ if text.len() > bytes_max => format!("{} MiB", bytes_max / MIB),
            Self::Json if has_too_many_values(text) => format!("{JSON_VALUES_MAX} values"),
            Self::Toml if has_too_many_brackets(text) => {
                format!("{TOML_BRACKETS_MAX} opening brackets and dots")
            }
            _ => return Ok(()),
        };
        Err(format!(
            "the file exceeds the limit of {limit} for {name}; {advice}"
        ))
    }
}

fn has_too_many_values(text: &str) -> bool {
    let documents = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    let mut values = 0;
    documents.map_while(Result::ok).any(|document| {
        values += json_values(document);
        values > JSON_VALUES_MAX
    })
}

/// Counts the values in a document without building them. An empty list or object counts twice.
pub(crate) fn json_values(document: &RawValue) -> usize {
    let (mut values, mut is_quoted) = (1, false);
    let mut bytes = document.get().bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                bytes.next();
            }
            b'"' => is_quoted = !is_quoted,
            b',' | b'[' | b'{' if !is_quoted => values += 1,
            _ => {}
        }
    }
    values
}

fn has_too_many_brackets(text: &str) -> bool {
    let mut brackets = toml_parser::Source::new(text).lex().filter(|token| {
        matches!(
            token.kind(),
            TokenKind::Dot | TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket
        )
    });
    brackets.nth(TOML_BRACKETS_MAX).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_in_strings_is_not_counted() {
        let document = serde_json::from_str(r#"{"a,": [1, "\",[{\\", 3]}"#).unwrap();
        assert_eq!(json_values(document), 5);
        let dots = ".".repeat(TOML_BRACKETS_MAX + 1);
        assert!(!has_too_many_brackets(&format!("a = '{dots}'")));
        assert!(has_too_many_brackets(&dots));
    }
}

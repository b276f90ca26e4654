//! Parses JSON, TOML and YAML into trees.

use std::fmt;
use std::path::Path;

use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Number;
use serde_json::value::RawValue;
use toml::de::{DeTable, DeValue};

use super::tree::{Content, PARAMS, Tree};

/// Aliases multiply nodes, so a limit on the text is not enough.
const YAML_NODES_MAX: usize = 2_000_000;

/// No field of a definition is deeper. Deeper JSON stays text, which bounds the recursion.
const JSON_DEPTH_MAX: usize = 10;
/// The spacing of the line index. An entry for every line could be larger than the text.
const BLOCK_BYTES: usize = 64;
const DUPLICATE_KEY_ADVICE: &str = ", set DuplicateKeyPolicy in Options if acceptable";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Syntax {
    Json,
    Toml,
    Yaml,
}

impl Syntax {
    pub(super) fn of_path(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "json" => Some(Self::Json),
            "toml" => Some(Self::Toml),
            "yaml" | "yml" => Some(Self::Yaml),
            _ => None,
        }
    }

    /// Decides by the first line that is not a comment.
    pub(super) fn of_text(text: &str) -> Self {
        let mut lines = text.lines().map(str::trim);
        let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
        let first = first.unwrap_or_default();
        let is_name = |c: char| c.is_alphabetic() || c == '"' || c == '\'';
        match first.chars().next() {
            Some('[') if first.trim_start_matches(['[', ' ']).starts_with(is_name) => Self::Toml,
            Some('{' | '[' | '/') => Self::Json,
            _ if first.matches(['=', ':']).next() == Some("=") => Self::Toml,
            _ => Self::Yaml,
        }
    }

    /// Returns the documents in the text, or a message with the position of the error.
    pub(super) fn parse(self, text: &str) -> Result<Vec<Tree>, String> {
        let source = Source::new(text);
        match self {
            Self::Json => serde_json::Deserializer::from_str(text)
                .into_iter()
                .map(|document| source.json(document?, JSON_DEPTH_MAX))
                .collect::<Result<_, _>>()
                .map_err(|error| json_error(text, &error)),
            Self::Toml => {
                let table = DeTable::parse(text).map_err(|error| {
                    let line = source.line(error.span().map_or(0, |span| span.start));
                    format!("invalid TOML at line {line}: {}", error.message())
                })?;
                Ok(vec![source.toml(&DeValue::Table(table.into_inner()), 0)?])
            }
            Self::Yaml => {
                yaml(text).map_err(|error| format!("invalid YAML: {error}{}", quoting_hint(text)))
            }
        }
    }
}

struct Source<'a> {
    text: &'a str,
    /// The line at the start of each block.
    lines: Vec<usize>,
}

fn newlines(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte == b'\n').count()
}

impl<'a> Source<'a> {
    fn new(text: &'a str) -> Self {
        let mut lines = vec![1];
        for (index, block) in text.as_bytes().chunks(BLOCK_BYTES).enumerate() {
            lines.push(lines[index] + newlines(block));
        }
        Self { text, lines }
    }

    fn line(&self, offset: usize) -> usize {
        let offset = offset.min(self.text.len());
        let block = offset / BLOCK_BYTES;
        self.lines[block] + newlines(&self.text.as_bytes()[block * BLOCK_BYTES..offset])
    }

    /// `value` must borrow from the text.
    fn json(&self, value: &RawValue, depth: usize) -> serde_json::Result<Tree> {
        let json = value.get();
        let content = if depth > 0 && json.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            let items = items.into_iter().map(|item| self.json(item, depth - 1));
            Content::List(items.collect::<Result<_, _>>()?)
        } else if depth > 0 && json.starts_with('{') {
            let mut fields = Vec::new();
            for (key, value) in
                serde_json::Deserializer::from_str(json).deserialize_map(RawFields)?
            {
                let depth = if key == PARAMS { 0 } else { depth - 1 };
                fields.push((key, self.json(value, depth)?));
            }
            Content::Map(fields)
        } else {
            Content::Json(json.to_owned())
        };
        let line = self.line(json.as_ptr().addr() - self.text.as_ptr().addr());
        Ok(Tree { line, content })
    }

    fn toml(&self, value: &DeValue<'_>, offset: usize) -> Result<Tree, String> {
        let line = self.line(offset);
        let out_of_range = || format!("invalid TOML at line {line}: number out of range");
        let content = match value {
            DeValue::String(text) => Content::scalar(&**text),
            DeValue::Boolean(flag) => Content::scalar(*flag),
            DeValue::Datetime(time) => Content::scalar(time.to_string()),
            DeValue::Integer(number) => {
                let number = i128::from_str_radix(number.as_str(), number.radix());
                Content::Json(number.map_err(|_| out_of_range())?.to_string())
            }
            DeValue::Float(number) => {
                let number = number.as_str().parse().ok().and_then(Number::from_f64);
                Content::scalar(number.ok_or_else(out_of_range)?)
            }
            DeValue::Array(items) => {
                let items = items
                    .iter()
                    .map(|it| self.toml(it.get_ref(), it.span().start));
                Content::List(items.collect::<Result<_, _>>()?)
            }
            DeValue::Table(table) => {
                let mut fields = Vec::new();
                for (key, value) in table {
                    let value = self.toml(value.get_ref(), key.span().start)?;
                    fields.push((key.get_ref().to_string(), value));
                }
                Content::Map(fields)
            }
        };
        Ok(Tree { line, content })
    }
}

/// Names the usual mistakes in handwritten JSON.
fn json_error(text: &str, error: &serde_json::Error) -> String {
    let (line, column) = (error.line(), error.column());
    let source = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let rest = source.get(column.saturating_sub(1)..).unwrap_or_default();
    let follows_comma = || {
        let offset = rest.as_ptr().addr() - text.as_ptr().addr();
        text[..offset].trim_end().ends_with(',')
    };
    let cause = match rest.chars().next().filter(|_| error.is_syntax()) {
        Some('/' | '#') => "comments are not allowed; remove them, or use YAML or TOML",
        Some('\'' | '“' | '”' | '„') => "strings need straight double quotes",
        Some('\u{a0}') => "replace the non-breaking space with a space",
        Some('}' | ']') if follows_comma() => "remove the trailing comma",
        _ => return format!("invalid JSON: {error}"),
    };
    format!("invalid JSON at line {line} column {column}: {cause}")
}

/// Unlike a map, keeps duplicate keys, so that they can be rejected.
struct RawFields;

impl<'de> Visitor<'de> for RawFields {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// YAML reserves the characters with which many cron expressions begin.
fn quoting_hint(text: &str) -> &'static str {
    let is_unquoted = |rest: &str| {
        rest.trim_start_matches([' ', '\n', '[', '-'])
            .starts_with(['*', '@'])
    };
    if text.split("schedule:").skip(1).any(is_unquoted) {
        "; put a schedule that begins with * or @ in quotes"
    } else {
        ""
    }
}

fn yaml(text: &str) -> Result<Vec<Tree>, String> {
    let options = serde_saphyr::options! {
        // Keeps the country code NO and the postcode 01234 as strings.
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        // A snippet could show a secret.
        with_snippet: false,
        budget: serde_saphyr::budget! {
            max_nodes: YAML_NODES_MAX,
            max_events: 2 * YAML_NODES_MAX,
            max_documents: YAML_NODES_MAX,
            // Many events may share one list of limits.
            enforce_alias_anchor_ratio: false,
        },
    };
    serde_saphyr::from_str_multiple_with_options::<Tree, Vec<Tree>>(text, options)
        // The library adds advice for programmers.
        .map_err(|error| error.to_string().replace(DUPLICATE_KEY_ADVICE, ""))
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(yaml: D) -> Result<Self, D::Error> {
        let spanned = serde_saphyr::Spanned::<Content>::deserialize(yaml)?;
        Ok(Self {
            line: spanned.defined.line() as usize,
            content: spanned.value,
        })
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(yaml: D) -> Result<Self, D::Error> {
        yaml.deserialize_any(YamlContent)
    }
}

struct YamlContent;

impl<'de> Visitor<'de> for YamlContent {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value that JSON can hold")
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content::scalar(()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Content, E> {
        Ok(Content::scalar(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Content, E> {
        Ok(Content::scalar(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Content, E> {
        Ok(Content::scalar(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Content, E> {
        let number = Number::from_f64(value).map(Content::scalar);
        number.ok_or_else(|| E::custom("number out of range"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Content, E> {
        Ok(Content::scalar(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Content, A::Error> {
        let items = std::iter::from_fn(|| list.next_element::<Tree>().transpose());
        Ok(Content::List(items.collect::<Result<_, _>>()?))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Content, A::Error> {
        let fields = std::iter::from_fn(|| map.next_entry::<String, Tree>().transpose());
        Ok(Content::Map(fields.collect::<Result<_, _>>()?))
    }
}

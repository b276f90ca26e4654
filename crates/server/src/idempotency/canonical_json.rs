//! Writes the canonical form of a JSON value, which request fingerprints hash.
//!
//! The form is frozen, because fingerprints are stored. It has no whitespace, keys are sorted and
//! the last duplicate wins. Numbers become strings, which keeps their spelling. Real strings and
//! keys get an `s` prefix, so that they cannot collide with numbers.

use std::borrow::Cow;
use std::ops::Range;

/// The deepest nesting that is normalized.
const DEPTH_MAX: usize = 127;

/// Appends the canonical form of `json`, which must be syntactically valid. A value that is too
/// deep or has an unpaired surrogate is written verbatim, as a string.
pub(super) fn write(json: &str, out: &mut String) {
    let start = out.len();
    let mut writer = Writer { rest: json, out };
    if writer.value(0).is_none() {
        out.truncate(start);
        write_string("", json, out);
    }
}

/// Appends `prefix` and `text` as one JSON string.
pub(super) fn write_string(prefix: &str, text: &str, out: &mut String) {
    let needs_escape = |byte| matches!(byte, 0..0x20 | b'"' | b'\\');
    // A fold has no early exit, so the compiler vectorizes it.
    if text.bytes().fold(false, |any, it| any | needs_escape(it)) {
        let escaped = serde_json::Value::from(format!("{prefix}{text}"));
        out.push_str(&escaped.to_string());
    } else {
        out.extend(["\"", prefix, text, "\""]);
    }
}

struct Writer<'json, 'out> {
    rest: &'json str,
    out: &'out mut String,
}

impl<'json> Writer<'json, '_> {
    fn value(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            b'[' | b'{' if depth == DEPTH_MAX => return None,
            b'[' => self.array(depth + 1)?,
            b'{' => self.object(depth + 1)?,
            b'"' => match self.string()? {
                // It had no escapes, so it needs none.
                Cow::Borrowed(text) => self.out.extend(["\"s", text, "\""]),
                Cow::Owned(text) => write_string("s", &text, self.out),
            },
            b'-' | b'0'..=b'9' => write_string("", self.word()?, self.out),
            _ => {
                let literal = self.word()?;
                self.out.push_str(literal);
            }
        }
        Some(())
    }

    fn array(&mut self, depth: usize) -> Option<()> {
        self.skip(b'[');
        self.out.push('[');
        while !self.skip(b']') {
            if self.skip(b',') {
                self.out.push(',');
            }
            self.value(depth)?;
        }
        self.out.push(']');
        Some(())
    }

    fn object(&mut self, depth: usize) -> Option<()> {
        self.skip(b'{');
        self.out.push('{');
        let start = self.out.len();
        let mut members: Vec<(Cow<'json, str>, Range<usize>)> = Vec::new();
        while !self.skip(b'}') {
            if self.skip(b',') {
                self.out.push(',');
            }
            let from = self.out.len() - start;
            self.peek()?;
            let key = self.string()?;
            self.skip(b':');
            write_string("s", &key, self.out);
            self.out.push(':');
            self.value(depth)?;
            members.push((key, from..self.out.len() - start));
        }
        if !members.is_sorted_by(|one, other| one.0 < other.0) {
            // The sort is stable, so reversing first makes the last duplicate win.
            members.reverse();
            members.sort_by(|one, other| one.0.cmp(&other.0));
            members.dedup_by(|one, other| one.0 == other.0);
            let unsorted = self.out.split_off(start);
            for (index, (_, member)) in members.into_iter().enumerate() {
                let separator = if index == 0 { "" } else { "," };
                self.out.extend([separator, &unsorted[member]]);
            }
        }
        self.out.push('}');
        Some(())
    }

    /// Reads and unescapes the string that the input starts with.
    fn string(&mut self) -> Option<Cow<'json, str>> {
        let (text, rest) = self.rest.strip_prefix('"')?.split_once('"')?;
        if !text.contains('\\') {
            self.rest = rest;
            return Some(text.into());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next()?.ok()?;
        self.rest = &self.rest[strings.byte_offset()..];
        Some(text.into())
    }

    /// Reads a number, `true`, `false` or `null`.
    fn word(&mut self) -> Option<&'json str> {
        let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let length = self.rest.bytes().take_while(is_part).count();
        let word;
        (word, self.rest) = self.rest.split_at(length);
        (length > 0).then_some(word)
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.bytes().next()
    }

    /// Consumes this punctuation mark if it comes next.
    fn skip(&mut self, mark: u8) -> bool {
        let is_next = self.peek() == Some(mark);
        if is_next {
            self.rest = &self.rest[1..];
        }
        is_next
    }
}

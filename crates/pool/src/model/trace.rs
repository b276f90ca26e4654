//! The W3C trace context that a job was submitted in (S61).

use core::fmt;
use serde::{Deserialize, Serialize};

/// The flags that version 0 defines: sampled, and random trace id. Others must not be passed on.
const KNOWN_FLAGS: u8 = 0b11;

/// A parsed `traceparent` header. It displays as a version 0 header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: [u8; 16],
    /// The span that submitted the job.
    pub span_id: [u8; 8],
    /// The trace flags. The lowest bit means sampled.
    pub flags: u8,
}

impl TraceContext {
    /// Parses a `traceparent` header, or returns `None` if it is invalid.
    #[must_use]
    pub fn parse(header: &str) -> Option<Self> {
        let mut fields = header.trim_matches([' ', '\t']).split('-');
        let [version] = hex(fields.next()?)?;
        let trace_id = hex(fields.next()?)?;
        let span_id = hex(fields.next()?)?;
        let [flags] = hex(fields.next()?)?;
        let is_readable = match version {
            0 => fields.next().is_none(),
            0xff => false,
            // Later versions may append fields.
            _ => true,
        };
        (is_readable && trace_id != [0; 16] && span_id != [0; 8]).then_some(Self {
            trace_id,
            span_id,
            flags: flags & KNOWN_FLAGS,
        })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace_id = u128::from_be_bytes(self.trace_id);
        let span_id = u64::from_be_bytes(self.span_id);
        write!(f, "00-{trace_id:032x}-{span_id:016x}-{:02x}", self.flags)
    }
}

/// Decodes exactly `BYTES` bytes, at most 16, of lowercase hexadecimal.
fn hex<const BYTES: usize>(text: &str) -> Option<[u8; BYTES]> {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if text.len() != 2 * BYTES || !text.bytes().all(is_digit) {
        return None;
    }
    let value = u128::from_str_radix(text, 16).ok()?;
    value.to_be_bytes().last_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::string::{String, ToString};

    const TRACE: &str = "00112233445566778899aabbccddeeff";
    const SPAN: &str = "0123456789abcdef";

    #[test]
    fn valid_headers_become_version_0() {
        for (header, flags) in [
            (format!("00-{TRACE}-{SPAN}-01"), "01"),
            (format!(" 00-{TRACE}-{SPAN}-00\t"), "00"),
            (format!("00-{TRACE}-{SPAN}-ff"), "03"),
            (format!("07-{TRACE}-{SPAN}-01-later-fields"), "01"),
        ] {
            let parsed = TraceContext::parse(&header).unwrap();
            assert_eq!(parsed.to_string(), format!("00-{TRACE}-{SPAN}-{flags}"));
        }
    }

    #[test]
    fn invalid_headers_are_rejected() {
        for header in [
            String::new(),
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-01-"),
            format!("00-{TRACE}-{SPAN}-+1"),
            format!("00-{TRACE}-{SPAN}-é"),
            format!("00-{TRACE}0-{SPAN}-01"),
            format!("00-{TRACE}-{SPAN}-01").to_uppercase(),
            format!("00-{:032}-{SPAN}-01", 0),
            format!("00-{TRACE}-{:016}-01", 0),
            format!("07-{TRACE}-{SPAN}-01later"),
            format!("ff-{TRACE}-{SPAN}-01"),
        ] {
            assert_eq!(TraceContext::parse(&header), None, "{header}");
        }
    }
}

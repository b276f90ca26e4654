//! Limits and escapes the input that error messages quote, since they reach terminals and logs.

/// Maximum length of an [`excerpt`]: the longest valid id, plus an ellipsis.
const EXCERPT_BYTES_MAX: usize = 64 + ELLIPSIS.len_utf8();
const ELLIPSIS: char = '…';

/// Returns the start of `input` for an error message, with unprintable characters escaped.
///
/// ```
/// use fermata_api::excerpt::excerpt;
///
/// assert_eq!(excerpt("two\nlines"), r"two\nlines");
/// assert_eq!(excerpt(&"x".repeat(1_000)), "x".repeat(64) + "…");
/// ```
#[must_use]
pub fn excerpt(input: &str) -> String {
    sanitize(input, EXCERPT_BYTES_MAX)
}

/// Escapes unprintable characters, and truncates the result to `bytes_max` with an ellipsis.
/// Quotes and backslashes are kept, so applying this twice changes nothing.
#[must_use]
pub fn sanitize(text: &str, bytes_max: usize) -> String {
    // A fold has no early exit, so the compiler vectorizes it.
    let is_printable = |all, byte| all & matches!(byte, b' '..=b'~');
    if text.len() <= bytes_max && text.bytes().fold(true, is_printable) {
        return text.to_owned();
    }
    let mut output = String::with_capacity(text.len().min(bytes_max));
    let mut cut = 0;
    for character in text.chars() {
        match character {
            ' '..='~' => output.push(character),
            _ => output.extend(character.escape_debug()),
        }
        if output.len() + ELLIPSIS.len_utf8() <= bytes_max {
            cut = output.len();
        } else if output.len() > bytes_max {
            output.truncate(cut);
            output.push(ELLIPSIS);
            break;
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::{DETAIL_BYTES_MAX, ErrorCode, FIELD_BYTES_MAX, ProblemDetails};

    #[test]
    fn text_is_escaped_and_truncated_at_a_character_boundary() {
        for (text, expected) in [
            ("0123456789", "0123456789"),
            ("0123456789a", "0123456…"),
            ("éééééé", "ééé…"),
            ("\"a\\b\"", "\"a\\b\""),
            ("\u{1b}\u{1b}", r"\u{1b}…"),
            ("\u{202e}", r"\u{202e}"),
        ] {
            assert_eq!(sanitize(text, 10), expected);
            assert_eq!(sanitize(expected, 10), expected);
        }
    }

    #[test]
    fn assigned_problem_fields_are_truncated() {
        let mut problem = ProblemDetails::new(ErrorCode::InvalidRequest, "");
        problem.detail = "\n".repeat(10_000);
        problem.field = Some(problem.detail.clone());
        let json = serde_json::to_value(problem).unwrap();
        for (name, bytes_max) in [("detail", DETAIL_BYTES_MAX), ("field", FIELD_BYTES_MAX)] {
            let text = json[name].as_str().unwrap();
            assert!(text.starts_with(r"\n\n") && text.len() <= bytes_max);
        }
    }
}

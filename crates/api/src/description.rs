//! Truncates job descriptions to the API's limit (S11).

/// The first line of a description whose beginning is missing.
pub const CUT_MARK: &str = "[earlier output was cut]\n";

/// Keeps the end of the text, which usually explains why a job failed. A cut removes more bytes than
/// the mark has, so a text that was already marked ends up with one mark.
#[must_use]
pub fn tail(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        let start = text.ceil_char_boundary(text.len() - (bytes_max - CUT_MARK.len()));
        text.replace_range(..start, CUT_MARK);
    }
    text
}

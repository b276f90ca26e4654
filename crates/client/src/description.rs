//! Truncates job descriptions to the API's limit (S11).

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;

/// The first line of a description whose beginning is missing.
#[doc(hidden)]
pub const CUT_MARK: &str = "[earlier output was cut]\n";

/// Keeps the end of the text, which usually explains why a job failed. A cut removes more bytes than
/// the mark has, so a text that was already marked ends up with one mark.
pub(crate) fn tail(mut text: String) -> String {
    if text.len() <= DESCRIPTION_BYTES_MAX {
        return text;
    }
    let mut start = text.len() - (DESCRIPTION_BYTES_MAX - CUT_MARK.len());
    while !text.is_char_boundary(start) {
        start += 1;
    }
    text.replace_range(..start, CUT_MARK);
    text
}

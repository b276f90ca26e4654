//! Truncates job descriptions to the API's limit (S11).

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;

/// Keeps the end of the text, which usually explains why a job failed.
pub(crate) fn tail(mut text: String) -> String {
    let mut start = text.len().saturating_sub(DESCRIPTION_BYTES_MAX);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    text.drain(..start);
    text
}

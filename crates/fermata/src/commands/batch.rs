//! Runs a command on several items and continues after failures.
//!
//! Callers validate all items before the first request. Every item is then tried, so that one
//! expired id in a list of jobs to cancel does not leave the others running.

use crate::error::CommandError;
use crate::output::printer::Format;

/// Applies `act` to each item and prints each failure.
///
/// # Errors
/// For a single item, its error. For several, [`CommandError::SomeFailed`] with the exit code of
/// the first failure.
pub(crate) async fn for_each<T, I>(
    items: I,
    format: Format,
    mut act: impl AsyncFnMut(T) -> Result<(), CommandError>,
) -> Result<(), CommandError>
where
    I: IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
{
    let items = items.into_iter();
    let all = items.len();
    let mut exit_codes = Vec::new();
    for item in items {
        match act(item).await {
            Err(error) if all == 1 => return Err(error),
            // A closed stdout has exit code 0 and is not a failure.
            Err(error) if error.exit_code() != 0 => {
                error.print(format);
                exit_codes.push(error.exit_code());
            }
            _ => {}
        }
    }
    CommandError::some_failed(&exit_codes, all)
}

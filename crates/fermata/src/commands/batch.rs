//! Runs a command on several items and continues after failures.
//!
//! Callers validate all items before the first request. Every item is then tried, so that one
//! expired id in a list of jobs to cancel does not leave the others running.

use fermata_api::jobs::Job;
use fermata_client::ClientError;

use crate::error::CommandError;
use crate::output::printer::Format;

/// A response repeats each job's params, so this bounds it to about 16 MiB.
const JOBS_PER_REQUEST_MAX: usize = 250;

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
    let mut failures = Failures::of(items.len(), format);
    for item in items {
        failures.record(act(item).await)?;
    }
    failures.finish()
}

/// Like [`for_each`] for job IDs, of which `send` takes many in one request. `show` gets each one's result.
///
/// # Errors
/// Also that of a whole request, which leaves the later IDs untried.
pub(crate) async fn for_each_job(
    ids: &[String],
    format: Format,
    mut send: impl AsyncFnMut(&[String]) -> Result<Vec<Result<Job, ClientError>>, ClientError>,
    mut show: impl FnMut(&str, Result<Job, ClientError>) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut failures = Failures::of(ids.len(), format);
    for chunk in ids.chunks(JOBS_PER_REQUEST_MAX) {
        for (id, result) in chunk.iter().zip(send(chunk).await?) {
            failures.record(show(id, result))?;
        }
    }
    failures.finish()
}

struct Failures {
    items: usize,
    format: Format,
    exit_codes: Vec<u8>,
}

impl Failures {
    fn of(items: usize, format: Format) -> Self {
        let exit_codes = Vec::new();
        Self {
            items,
            format,
            exit_codes,
        }
    }

    /// Prints a failure, or returns it if there is only one item.
    fn record(&mut self, result: Result<(), CommandError>) -> Result<(), CommandError> {
        match result {
            Err(error) if self.items == 1 => return Err(error),
            // A closed stdout has exit code 0 and is not a failure.
            Err(error) if error.exit_code() != 0 => {
                error.print(self.format);
                self.exit_codes.push(error.exit_code());
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(self) -> Result<(), CommandError> {
        CommandError::some_failed(&self.exit_codes, self.items)
    }
}

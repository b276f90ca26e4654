//! The single-threaded runtime of the helper processes.

use crate::error::Error;

pub(crate) fn block_on<T>(future: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::cannot("start the runtime"))?
        .block_on(future)
}

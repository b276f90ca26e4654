//! Splits lists by their JSON size, to stay within [`fermata_api::bounds::BODY_BYTES_MAX`].

use std::io::{self, Write};
use std::iter::Peekable;

use serde::Serialize;

/// Returns the JSON size of a list item, including its comma.
pub(crate) fn json_bytes<T: Serialize>(item: &T) -> usize {
    let mut counted = ByteCounter(1);
    // A serialization error is reported when the request is sent.
    let _ = serde_json::to_writer(&mut counted, item);
    counted.0
}

/// Takes as many items as fit both limits. An oversized item is returned alone, for the cluster to
/// reject. The result is empty only if no items remain.
pub(crate) fn take_batch<T: Serialize>(
    left: &mut Peekable<impl Iterator<Item = T>>,
    count_max: usize,
    bytes_max: usize,
) -> Vec<T> {
    let mut bytes = 0;
    let mut fitting = Vec::new();
    while fitting.len() < count_max {
        let fits = |item: &T| {
            bytes += json_bytes(item);
            fitting.is_empty() || bytes <= bytes_max
        };
        match left.next_if(fits) {
            Some(item) => fitting.push(item),
            None => break,
        }
    }
    fitting
}

struct ByteCounter(usize);

impl Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

//! Snapshot streams, from decoding rows to rebuilding the pool.

use fermata_pool::snapshot::Restore;
use fermata_replica::format::snapshot::{RowReader, encode_row};

use crate::fixtures;

/// Small enough that rows span pieces.
const PIECE_BYTES: usize = 97;

pub(crate) fn run(input: &[u8]) -> bool {
    restore(input).is_some()
}

fn restore(input: &[u8]) -> Option<()> {
    let (mut reader, mut restore) = (RowReader::default(), Restore::default());
    let mut encoded = Vec::new();
    for piece in input.chunks(PIECE_BYTES) {
        reader.push(piece);
        while let Some(row) = reader.next_row().ok()? {
            encode_row(&row, &mut encoded).expect("an accepted row encodes");
            restore.push(row).ok()?;
        }
    }
    let state = restore.finish().ok().filter(|_| reader.is_empty())?;
    assert_eq!(encoded, input);
    assert_eq!(state.check_invariants(), Ok(()));
    Some(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    fixtures::read("snapshot")
}

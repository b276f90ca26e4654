//! The sums of one account, packed so that 13 months of a busy tenant take about a kilobyte.

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// The width of a cell's mask.
pub(crate) const COLUMNS_MAX: usize = 64;

/// The columns that every book has.
pub(crate) mod column {
    pub(crate) const STARTS: u8 = 0;
    pub(crate) const WAIT_US: u8 = 1;
    /// The only column that keeps a maximum instead of a sum.
    pub(crate) const WAIT_MAX_US: u8 = 2;
    pub(crate) const FAILURES: u8 = 3;
    pub(crate) const THROTTLES: u8 = 4;
    pub(crate) const BACKOFFS: u8 = 5;
    pub(crate) const DENIALS: u8 = 6;
    pub(crate) const FIXED: u8 = 7;
}

/// Values by column.
pub(crate) type Entries = Vec<(u8, i64)>;

/// A mask of 10 bytes, and a sequence number and each value of as many.
const CELL_BYTES_MAX: usize = 10 * (2 + COLUMNS_MAX);

/// The unpacked values of one cell or of several.
#[derive(Clone, Debug)]
pub(crate) struct Sums {
    mask: u64,
    values: [i64; COLUMNS_MAX],
}

impl Default for Sums {
    fn default() -> Self {
        Self {
            mask: 0,
            values: [0; COLUMNS_MAX],
        }
    }
}

impl Sums {
    pub(crate) fn add(&mut self, entries: impl IntoIterator<Item = (u8, i64)>) {
        for (column, value) in entries {
            let sum = &mut self.values[usize::from(column)];
            *sum = if column == column::WAIT_MAX_US {
                value.max(*sum)
            } else {
                sum.saturating_add(value)
            };
            self.mask |= 1 << column;
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (u8, i64)> {
        columns(self.mask).map(|column| (column, self.values[usize::from(column)]))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.mask == 0
    }

    /// Returns the length of the packed cell.
    fn pack(&self, sequence: u64, bytes: &mut [u8; CELL_BYTES_MAX]) -> usize {
        // Zigzag encoding keeps small negative values short.
        let values = self
            .entries()
            .map(|(_, value)| ((value << 1) ^ (value >> 63)).cast_unsigned());
        let mut length = 0;
        for mut number in [sequence, self.mask].into_iter().chain(values) {
            while number >= 0x80 {
                bytes[length] = number as u8 | 0x80;
                (number, length) = (number >> 7, length + 1);
            }
            bytes[length] = number as u8;
            length += 1;
        }
        length
    }
}

fn columns(mut mask: u64) -> impl Iterator<Item = u8> {
    core::iter::from_fn(move || {
        let column = (mask != 0).then(|| mask.trailing_zeros() as u8)?;
        mask &= mask - 1;
        Some(column)
    })
}

/// Reads a LEB128 number.
fn read(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// What an account was charged from a sequence number on, until its next cell.
#[derive(Clone, Copy)]
pub(crate) struct Cell<'a> {
    pub(crate) sequence: u64,
    mask: u64,
    values: &'a [u8],
    /// Its offset in the account's bytes.
    start: usize,
    end: usize,
}

impl Cell<'_> {
    pub(crate) fn entries(mut self) -> impl Iterator<Item = (u8, i64)> {
        columns(self.mask).map_while(move |column| {
            let number = read(&mut self.values)?;
            let value = (number >> 1).cast_signed() ^ -(number & 1).cast_signed();
            Some((column, value))
        })
    }
}

/// The cells of an account, newest first. Each is a sequence number, a mask of columns and their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cells(#[serde(with = "serde_bytes")] Box<[u8]>);

impl Cells {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn newest(&self) -> Option<u64> {
        read(&mut &*self.0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Cell<'_>> {
        let mut rest = &*self.0;
        core::iter::from_fn(move || {
            let start = self.0.len() - rest.len();
            let (sequence, mask) = (read(&mut rest)?, read(&mut rest)?);
            let values = rest;
            for _ in 0..mask.count_ones() {
                read(&mut rest)?;
            }
            Some(Cell {
                sequence,
                mask,
                values,
                start,
                end: self.0.len() - rest.len(),
            })
        })
    }

    /// Adds to the newest cell from `earliest` to `sequence`, or else to a new one with `sequence`.
    pub(crate) fn add(
        &mut self,
        (earliest, mut sequence): (u64, u64),
        entries: impl IntoIterator<Item = (u8, i64)>,
    ) {
        let (mut sums, mut range) = (Sums::default(), self.len()..self.len());
        if let Some(cell) = self.iter().find(|cell| cell.sequence <= sequence) {
            range = cell.start..cell.start;
            if cell.sequence >= earliest {
                (sequence, range.end) = (cell.sequence, cell.end);
                sums.add(cell.entries());
            }
        }
        sums.add(entries);
        let mut buffer = [0; CELL_BYTES_MAX];
        let length = sums.pack(sequence, &mut buffer);
        if length == range.len() {
            self.0[range].copy_from_slice(&buffer[..length]);
        } else {
            let parts = [
                &self.0[..range.start],
                &buffer[..length],
                &self.0[range.end..],
            ];
            self.0 = parts.concat().into();
        }
    }

    /// A copy without the cells before `kept`, in which each cell is added to the one before it if
    /// `merges` accepts their sequence numbers, the earlier one first.
    pub(crate) fn compacted(&self, kept: u64, mut merges: impl FnMut(u64, u64) -> bool) -> Cells {
        let (mut bytes, mut buffer) = (Vec::new(), [0; CELL_BYTES_MAX]);
        let mut cells = self.iter().take_while(|it| it.sequence >= kept).peekable();
        while let Some(mut cell) = cells.next() {
            let (mut sums, latest) = (Sums::default(), cell.sequence);
            sums.add(cell.entries());
            while let Some(earlier) = cells.next_if(|it| merges(it.sequence, latest)) {
                sums.add(earlier.entries());
                cell = earlier;
            }
            let length = sums.pack(cell.sequence, &mut buffer);
            bytes.extend_from_slice(&buffer[..length]);
        }
        Cells(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpacked(cells: &Cells) -> Vec<(u64, Entries)> {
        let cells = cells.iter();
        cells
            .map(|cell| (cell.sequence, cell.entries().collect()))
            .collect()
    }

    #[test]
    fn cells_keep_their_order_and_extreme_values() {
        let mut cells = Cells::default();
        cells.add((5, 5), [(63, i64::MAX), (0, 1)]);
        cells.add((9, 9), [(7, i64::MIN), (column::WAIT_MAX_US, 4)]);
        cells.add((2, 2), []);
        cells.add((5, 7), [(0, 200), (63, 1)]);
        cells.add((9, 9), [(column::WAIT_MAX_US, 3)]);
        let newest = (9, Vec::from([(2, 4), (7, i64::MIN)]));
        let middle = Vec::from([(0, 201), (63, i64::MAX)]);
        let all = [newest.clone(), (5, middle.clone()), (2, Vec::new())];
        assert_eq!(unpacked(&cells), all);
        let merged = cells.compacted(0, |_, later| later < 9);
        assert_eq!(unpacked(&merged), [newest.clone(), (2, middle)]);
        assert_eq!(unpacked(&cells.compacted(6, |_, _| true)), [newest]);
    }
}

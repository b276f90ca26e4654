//! Derives a part's digest, snapshot scan and restore from the list of its tables.

use crate::schema::rows::{Row, RowKind};

/// What snapshots and digests need from a part. It gives no access to single rows.
pub(crate) trait Tables {
    fn stores(&self, kind: RowKind) -> bool;

    fn row_count(&self) -> usize;

    /// The sum of the tables' digests, as of the last [`Tables::seal`].
    fn digest(&self) -> u64;

    /// Hashes the rows that have changed.
    fn seal(&mut self);

    fn begin_walk(&mut self);

    /// Continues the scan of one table, and returns how many rows it passed.
    fn walk(&mut self, kind: RowKind, rows_max: usize, emit: &mut dyn FnMut(&Row<'_>)) -> usize;

    fn end_walk(&mut self);

    /// Passes every current row, whether or not a scan is in progress.
    fn for_each(&self, emit: &mut dyn FnMut(Row<'_>));

    /// Stores a snapshot row. The part rebuilds its indexes once all rows are there.
    fn load(&mut self, row: Row<'_>);
}

/// Defines the struct in a part's `tables` field, and implements [`Tables`] for the part. Each table
/// is declared as:
///
/// ```text
/// name: TableType as RowVariant(fields),
///     write |key, value| (field values),
///     read (key, value);
/// ```
///
/// A table inside another field is given by its path, without a type.
macro_rules! tables {
    (
        struct $name:ident of $part:ty { $($other:ident: $other_type:ty),* }
        $(
            $table:ident $(.$nested:ident)? $(: $table_type:ty)? as $variant:ident($($field:ident),+),
                write |$key:pat_param, $value:pat_param| ($($written:expr),+),
                read ($read_key:expr, $read_value:expr);
        )*
    ) => {
        #[derive(Debug, Default)]
        pub(super) struct $name {
            $($(pub(super) $table: $table_type,)?)*
            $(pub(super) $other: $other_type,)*
        }

        const _: () = {
            use $crate::schema::rows::{Row, RowKind};

            impl $crate::schema::tables::Tables for $part {
                fn stores(&self, kind: RowKind) -> bool {
                    matches!(kind, $(RowKind::$variant)|*)
                }

                fn row_count(&self) -> usize {
                    0 $(+ self.tables.$table$(.$nested)?.len())*
                }

                fn digest(&self) -> u64 {
                    0_u64$(.wrapping_add(self.tables.$table$(.$nested)?.digest()))*
                }

                fn seal(&mut self) {
                    $(self.tables.$table$(.$nested)?.seal();)*
                }

                fn begin_walk(&mut self) {
                    $(self.tables.$table$(.$nested)?.begin_walk();)*
                }

                fn walk(
                    &mut self,
                    kind: RowKind,
                    rows_max: usize,
                    emit: &mut dyn FnMut(&Row<'_>),
                ) -> usize {
                    match kind {
                        $(RowKind::$variant => {
                            self.tables.$table$(.$nested)?.walk(rows_max, |$key, $value| {
                                emit(&Row::$variant($($written),+));
                            })
                        })*
                        _ => 0,
                    }
                }

                fn end_walk(&mut self) {
                    $(self.tables.$table$(.$nested)?.end_walk();)*
                }

                fn for_each(&self, emit: &mut dyn FnMut(Row<'_>)) {
                    $(self.tables.$table$(.$nested)?.for_each(|$key, $value| {
                        emit(Row::$variant($($written),+));
                    });)*
                }

                fn load(&mut self, row: Row<'_>) {
                    match row {
                        $(Row::$variant($($field),+) => {
                            self.tables.$table$(.$nested)?.insert($read_key, $read_value);
                            // Hash the row while it is in the CPU cache.
                            self.tables.$table$(.$nested)?.seal();
                        })*
                        _ => $crate::collections::violations::report(),
                    }
                }
            }
        };
    };
}

pub(crate) use tables;

//! The macro that derives the state, its rows and all whole-state operations from a list of tables.

/// Defines `Pool` and `Row`. Each table is declared as:
///
/// ```text
/// /// What a row holds.
/// Variant(field: Type, ...) since FORMAT in table: TableType,
///     write |key, value| (field values),
///     read (key, value);
/// ```
///
/// A table inside another field of the state is given by its path, without a type.
macro_rules! tables {
    (
        $(#[$pool_doc:meta])*
        pub struct Pool { $($(#[$other_doc:meta])* $other:ident: $other_type:ty,)* }

        $(
            $(#[$doc:meta])*
            $variant:ident($($field:ident: $field_type:ty),+) since $format:ident
            in $table:ident $(.$nested:ident)? $(: $table_type:ty)?,
                write |$key:pat_param, $value:pat_param| ($($written:expr),+),
                read ($read_key:expr, $read_value:expr);
        )*
    ) => {
        $(#[$pool_doc])*
        #[derive(Debug, Default)]
        pub struct Pool {
            pub(crate) header: Header,
            $($(pub(crate) $table: $table_type,)?)*
            $($(#[$other_doc])* pub(crate) $other: $other_type,)*
        }

        /// One row of a snapshot: the header, then the tables in this order.
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum Row<'a> {
            /// The header and the digest of the whole state. Always the first row.
            Header(Box<Header>, u64),
            $($(#[$doc])* $variant($($field_type),+),)*
        }

        impl Row<'_> {
            /// The format that introduced this kind of row (S52).
            #[must_use]
            pub fn format(&self) -> u32 {
                match self {
                    Row::Header(..) => FORMAT_FIRST,
                    $(Row::$variant(..) => $format,)*
                }
            }
        }

        /// Continues the scan of one table for a number of rows, and returns how many it scanned.
        pub(super) type TableWalk = fn(&mut Pool, usize, &mut dyn FnMut(&Row<'_>)) -> usize;

        /// The scans of all tables, in [`Row`] order.
        pub(super) const TABLE_WALKS: &[TableWalk] = &[$(
            |pool, rows_max, emit| {
                pool.$table$(.$nested)?.walk(rows_max, |$key, $value| {
                    emit(&Row::$variant($($written),+));
                })
            },
        )*];

        impl Pool {
            /// The sum of the digests of all tables.
            fn digest_of_tables(&self) -> u64 {
                0_u64$(.wrapping_add(self.$table$(.$nested)?.digest()))*
            }

            /// Brings the digests of all tables up to date.
            pub(crate) fn seal(&mut self) {
                $(self.$table$(.$nested)?.seal();)*
            }

            /// The number of rows in all tables.
            pub(super) fn table_rows(&self) -> usize {
                0 $(+ self.$table$(.$nested)?.len())*
            }

            pub(super) fn begin_table_walks(&mut self) {
                $(self.$table$(.$nested)?.begin_walk();)*
            }

            pub(super) fn end_table_walks(&mut self) {
                $(self.$table$(.$nested)?.end_walk();)*
            }

            /// Stores a snapshot row without indexing it.
            pub(crate) fn insert_row(&mut self, row: Row<'_>) {
                match row {
                    Row::Header(header, _) => self.header = *header,
                    $(Row::$variant($($field),+) => {
                        self.$table$(.$nested)?.insert($read_key, $read_value);
                        // Hash the row while it is in the CPU cache.
                        self.$table$(.$nested)?.seal();
                    })*
                }
            }
        }
    };
}

pub(super) use tables;

//! What is stored: the header, the kinds of row, and how a part declares its tables.

pub(super) mod header;
pub(super) mod rows;
pub(super) mod tables;

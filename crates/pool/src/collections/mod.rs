//! Containers and hashing that know nothing about jobs.

pub(crate) mod digest;
pub(crate) mod merge;
pub(crate) mod min_tree;
pub(crate) mod name_arena;
pub(crate) mod number_index;
pub(crate) mod paged;
pub(crate) mod prefixed;
pub(crate) mod ranked;
pub(crate) mod row_store;
pub(crate) mod sorted;
pub mod steps;
pub(crate) mod table;
pub(crate) mod tally;
pub mod violations;

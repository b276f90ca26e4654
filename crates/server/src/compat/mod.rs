//! What only released programs need.

pub(crate) mod borrowers;
pub(crate) mod normalize;

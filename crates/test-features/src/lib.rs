//! Lets the tests reuse the build of a plain `cargo run` or `cargo build`.
//!
//! Cargo builds a dependency with the features that the selected packages ask for, and builds it
//! again, with all that depends on it, if they change. This empty package is a default member of the
//! workspace and asks for the features of the test build. `cargo install` and `--package fermata`
//! leave it out, so a shipped binary has none of them.

// Cargo warns of a dependency that no code names.
use {num_traits as _, rand as _, regex_syntax as _, slab as _, tokio as _};

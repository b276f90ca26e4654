//! Runs `tidy` on small trees: a valid one passes, and each rule violation is reported.

#![expect(clippy::expect_used, reason = "tests fail by panicking")]

mod citations;
mod dependencies;
mod faults;
mod field_table;
mod harness;
mod layers;
mod layout;
mod legacy_imports;
mod links;
mod shared_build;
mod sizes;
mod state_methods;
mod test_rules;

//! The directories that may have `impl ClusterState`.

use crate::harness::{assert_error, assert_passes};

const METHODS: &str = "\nimpl ClusterState { fn f(&self) {} }";

#[test]
fn other_directories_are_reported() {
    for directory in ["engine/ledger", "engine/jobs/inner", "explain"] {
        let path = format!("crates/pool/src/{directory}/a.rs");
        let expected = format!(":2: {directory} must not add methods to ClusterState");
        assert_error(path.leak(), METHODS, &expected);
    }
}

#[test]
fn listed_directories_and_other_types_pass() {
    for file in ["engine/a.rs", "engine/jobs/a.rs", "explain/api/a.rs"] {
        assert_passes(format!("crates/pool/src/{file}").leak(), METHODS);
    }
    assert_passes("crates/pool/src/explain/a.rs", "impl PoolView {}");
}

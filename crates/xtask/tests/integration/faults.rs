//! The patches in `tests/faults`.

use crate::harness::{assert_error, assert_passes};

#[test]
fn fault_needs_a_header_and_must_apply() {
    assert_error("tests/faults/a.patch", "Fault: something\n", "`Rule: …`");
    let head = "Fault: something\nRule: S1\nTest: fermata-pool --lib a\n\n";
    let hunk = "--- a/crates/pool/none.rs\n+++ b/crates/pool/none.rs\n@@ -1 +1 @@\n-a\n+b\n";
    let elsewhere = format!("{head}{hunk}");
    assert_error("tests/faults/a.patch", elsewhere, "does not apply");
    let hunk = "--- a/README.md\n+++ b/README.md\n@@ -1 +1 @@\n-# A tree\n+b\n";
    let valid = format!("{head}{hunk}");
    let stale = valid.replace("A tree", "Old title");
    assert_passes("tests/faults/a.patch", valid);
    assert_error("tests/faults/a.patch", stale, "does not apply");
}

#[test]
fn client_fault_must_name_a_test_in_an_existing_file() {
    let patch = |test: &str| {
        let hunk = "--- a/README.md\n+++ b/README.md\n@@ -1 +1 @@\n-# A tree\n+b\n";
        format!("Fault: something\nRule: S1\nTest: {test}\n\n{hunk}")
    };
    let path = "tests/faults/a.patch";
    assert_passes(path, patch("pytest README.md::test_it"));
    assert_passes(path, patch("node README.md a name with spaces"));
    assert_error(path, patch("pytest README.md"), "`pytest FILE::TEST`");
    assert_error(path, patch("node a.test.mjs it"), "does not exist");
}

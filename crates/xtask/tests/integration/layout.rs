//! Top-level directories and file names.

use std::process::Command;

use crate::harness::{File, assert_error, assert_passes, tidy};

#[test]
fn valid_tree_passes() {
    assert_eq!(tidy(&[]), Ok(String::new()));
}

#[test]
fn missing_tree_is_an_error() {
    let output = Command::new(env!("CARGO_BIN_EXE_fermata-xtask"))
        .args(["tidy", "/nowhere"])
        .output()
        .expect("tidy runs");
    assert!(!output.status.success());
}

#[test]
fn unknown_directories_and_vague_names_are_reported() {
    let found = tidy(&[File {
        path: "notes/guide.md",
        text: String::new(),
    }]);
    let found = found.expect_err("an unknown directory");
    assert!(
        found.contains("notes: unknown top-level directory"),
        "{found}"
    );
    for path in [
        "crates/pool/src/util.rs",
        "crates/pool/src/utils.rs",
        "crates/pool/src/helpers.rs",
        "crates/pool/tests/common/mod.rs",
        "scripts/misc.sh",
        "tests/src/helper.rs",
    ] {
        assert_error(path, "", "is too vague");
    }
    assert_passes("crates/pool/src/utility_of_names.rs", "");
    assert_passes("docs/guide.md", "");
}

//! Builds a small workspace and runs `tidy` on it.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// A file to add to the valid tree.
pub(crate) struct File {
    pub(crate) path: &'static str,
    pub(crate) text: String,
}

/// Runs `tidy` on the valid tree plus `files`. Returns its output, as `Ok` if it passed.
pub(crate) fn tidy(files: &[File]) -> Result<String, String> {
    let tree = TempDir::new().expect("a temporary directory");
    for (path, text) in VALID {
        write(tree.path(), path, text);
    }
    for file in files {
        write(tree.path(), file.path, &file.text);
    }
    let output = Command::new(env!("CARGO_BIN_EXE_fermata-xtask"))
        .arg("tidy")
        .arg(tree.path())
        .output()
        .expect("tidy runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        Ok(text)
    } else {
        Err(text)
    }
}

fn write(tree: &Path, path: &str, text: &str) {
    let path = tree.join(path);
    fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
    fs::write(path, text).expect("a written file");
}

/// Asserts that the file causes exactly one error, which contains `expected`.
pub(crate) fn assert_error(path: &'static str, text: impl Into<String>, expected: &str) {
    let text = text.into();
    let found = tidy(&[File {
        path,
        text: text.clone(),
    }]);
    let found = found.expect_err(&format!("{path} with {text}\nshould give {expected}"));
    let errors: Vec<&str> = found
        .lines()
        .filter(|line| line.starts_with("error: "))
        .collect();
    assert_eq!(errors.len(), 1, "{path} with {text}\n{found}");
    assert!(
        errors[0].contains(path) && errors[0].contains(expected),
        "{errors:?}"
    );
}

pub(crate) fn assert_passes(path: &'static str, text: impl Into<String>) {
    let text = text.into();
    let found = tidy(&[File {
        path,
        text: text.clone(),
    }]);
    assert!(found.is_ok(), "{path} with {text}\n{found:?}");
}

const VALID: &[(&str, &str)] = &[
    ("Cargo.toml", "[workspace]\nmembers = [\"crates/*\"]\n"),
    ("README.md", "# A tree\n"),
    (
        "crates/pool/Cargo.toml",
        "[package]\nname = \"fermata-pool\"\n[dependencies]\nserde = \"1\"\n\
         [dev-dependencies]\nfermata-calendar.workspace = true\nserde_json = \"1\"\n\
         [lints]\nworkspace = true\n",
    ),
    ("crates/pool/src/lib.rs", "//! The rules.\n#![no_std]\n"),
    ("crates/pool/SEMANTICS.md", "S1. A rule.\nS20. Another.\n"),
    (
        "crates/replica/src/store/database/mod.rs",
        "use sled::Db;\n",
    ),
    ("target/debug/util.rs", "fn sled() {}\n"),
    (".tool/common.rs", "fn sled() {}\n"),
];

pub(crate) fn manifest(package: &str, dependencies: &str) -> String {
    format!("[package]\nname = \"{package}\"\n{dependencies}\n[lints]\nworkspace = true\n")
}

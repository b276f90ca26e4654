//! The tests reuse the build of `cargo run`.

use std::collections::BTreeSet;
use std::process::Command;

/// Each package with the features that it is built with.
fn packages(arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--prefix=none", "--format={p} [{f}]"])
        .args(arguments)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .expect("cargo runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.map(str::to_owned).collect()
}

#[test]
fn default_members_have_the_features_of_the_test_build() {
    let plain = packages(&["--edges=normal,build"]);
    let tests = packages(&["--edges=normal,build,dev", "--workspace"]);
    let rebuilt: Vec<_> = plain.difference(&tests).collect();
    assert!(
        rebuilt.is_empty(),
        "the tests build these with more features; add those to crates/test-features: {rebuilt:#?}"
    );
    assert!(plain.iter().any(|line| line.starts_with("tokio ")));
}

#[test]
fn shipped_binary_has_no_test_clock() {
    let shipped = packages(&["--edges=normal,build", "--package=fermata"]);
    let tokio = shipped.iter().find(|line| line.starts_with("tokio "));
    assert!(!tokio.unwrap().contains("test-util"), "{tokio:?}");
}

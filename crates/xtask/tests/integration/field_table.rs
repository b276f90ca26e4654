//! The table of failures in `tests/FIELD.md`.

use crate::harness::{File, manifest, tidy};

/// A test that cites a row, a plain function that does, and a test that does not.
const FIELD_TESTS: &str = "/// F07: one key made two jobs.\n#[test]\nfn one() {}\n\n\
    /// F08: as `one`.\nfn no_test() {}\n\n#[test]\nfn uncited() {}\n";

/// The errors for this `tests/FIELD.md`.
fn table_errors(table: &str) -> String {
    let files = [
        ("tests/Cargo.toml", manifest("fermata-e2e", "")),
        (
            "crates/pool/tests/integration/field.rs",
            FIELD_TESTS.to_owned(),
        ),
        ("tests/FIELD.md", table.to_owned()),
    ];
    let files = files.map(|(path, text)| File { path, text });
    tidy(&files).expect_err("rows have no test")
}

#[test]
fn field_rows_need_tests_that_cite_them() {
    let line = |row: &str, test: &str| {
        format!("| {row} | failure | `crates/pool/tests/integration/field.rs` | `{test}` |\n")
    };
    let found = table_errors(&line("F07", "one"));
    assert!(found.contains("F06 has no test"), "{found}");
    assert!(!found.contains("F07"), "{found}");
    for (table, expected) in [
        (line("F07", "two"), "has no test two"),
        (
            line("F07", "no_test"),
            "no_test in crates/pool/tests/integration/field.rs is not a test",
        ),
        (line("F07", "uncited"), "does not name F07"),
        (line("F06", "one"), "does not name F06"),
        (line("F40", "one"), "there is no row F40"),
        ("| F07 | failure | one |\n".to_owned(), "expected | row |"),
        (line("F07", "one").replace("field", "gone"), "gone.rs"),
    ] {
        let found = table_errors(&table);
        assert!(found.contains(expected), "{table}\n{found}");
    }
}

#[test]
fn field_table_is_required() {
    let found = tidy(&[File {
        path: "tests/Cargo.toml",
        text: manifest("fermata-e2e", ""),
    }]);
    let found = found.expect_err("the table is missing");
    assert!(found.contains("tests/FIELD.md: No such file"), "{found}");
}

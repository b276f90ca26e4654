//! Runs `tidy` on small trees: a valid one passes, and each rule violation is reported.

#![expect(clippy::expect_used, reason = "tests fail by panicking")]

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// A file to add to the valid tree.
struct File {
    path: &'static str,
    text: String,
}

/// Runs `tidy` on the valid tree plus `files`. Returns its output, as `Ok` if it passed.
fn tidy(files: &[File]) -> Result<String, String> {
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
fn assert_found(path: &'static str, text: impl Into<String>, expected: &str) {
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

fn assert_passes(path: &'static str, text: impl Into<String>) {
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

fn manifest(package: &str, dependencies: &str) -> String {
    format!("[package]\nname = \"{package}\"\n{dependencies}\n[lints]\nworkspace = true\n")
}

#[test]
fn a_valid_tree_passes() {
    assert_eq!(tidy(&[]), Ok(String::new()));
}

#[test]
fn cited_rules_must_exist() {
    let path = "crates/pool/src/cited.rs";
    assert_passes(
        path,
        "//! As told (S1, S20).\nconst BUCKET: &str = \"S3\";\n",
    );
    assert_found(
        path,
        "/// As told (S1, S2).\nfn cited() {}\n",
        "S2 is not a rule",
    );
}

#[test]
fn a_missing_tree_is_an_error() {
    let output = Command::new(env!("CARGO_BIN_EXE_fermata-xtask"))
        .args(["tidy", "/nowhere"])
        .output()
        .expect("tidy runs");
    assert!(!output.status.success());
}

/// A package, its dependencies and part of the expected error.
const IMPORTS_FORBIDDEN: &[(&str, &str, &str)] = &[
    (
        "fermata-pool",
        "[dependencies]\nfermata-calendar.workspace = true",
        "no workspace crate",
    ),
    (
        "fermata-pool",
        "[dev-dependencies]\nfermata-api.workspace = true",
        "no workspace crate",
    ),
    (
        "fermata-calendar",
        "[dependencies]\nfermata-pool = { path = \"../pool\" }",
        "no workspace crate",
    ),
    (
        "fermata-api",
        "[dependencies]\nfermata-pool.workspace = true",
        "no workspace crate",
    ),
    (
        "fermata-replica",
        "[dependencies]\nfermata-api.workspace = true",
        "fermata-calendar only",
    ),
    (
        "fermata-client",
        "[dev-dependencies]\nfermata-server.workspace = true",
        "fermata-api, fermata-tls only",
    ),
    (
        "fermata-server",
        "[build-dependencies]\nfermata-audit.workspace = true",
        "fermata-server may import",
    ),
    (
        "fermata-audit",
        "[dependencies]\nfermata-pool.workspace = true",
        "no workspace crate",
    ),
    (
        "fermata",
        "[dependencies]\nfermata-pool.workspace = true",
        "fermata may import",
    ),
    (
        "fermata-sim",
        "[dependencies]\nfermata-server.workspace = true",
        "fermata-sim may import",
    ),
    (
        "fermata-e2e",
        "[dependencies]\nfermata-replica.workspace = true",
        "fermata-e2e may import",
    ),
    (
        "fermata-xtask",
        "[dependencies]\nfermata-api.workspace = true",
        "no workspace crate",
    ),
    ("fermata-other", "", "no row in the import table"),
    (
        "fermata-api",
        "[dependencies]\nrules = { package = \"fermata-pool\", path = \"../pool\" }",
        "no workspace crate",
    ),
    (
        "fermata-api",
        "[target.'cfg(unix)'.dependencies]\nfermata-pool.workspace = true",
        "no workspace crate",
    ),
];

const IMPORTS_ALLOWED: &[(&str, &str)] = &[
    (
        "fermata-calendar",
        "[dependencies]\nchrono-tz = \"1\"\njiff = \"1\"",
    ),
    (
        "fermata-replica",
        "[dependencies]\nfermata-pool = \"0\"\nfermata-calendar = \"0\"\nsled = \"0\"",
    ),
    ("fermata-replica", "[dev-dependencies]\nserde_json = \"1\""),
    (
        "fermata-server",
        "[dependencies]\nfermata-api = \"0\"\nfermata-pool = \"0\"\nfermata-replica = \"0\"",
    ),
    (
        "fermata",
        "[dependencies]\nfermata-replica = \"0\"\nfermata-audit = \"0\"",
    ),
    (
        "fermata-e2e",
        "[dependencies]\nfermata-client = \"0\"\ntokio = \"1\"",
    ),
];

#[test]
fn workspace_dependencies_follow_the_table() {
    for (package, dependencies, expected) in IMPORTS_FORBIDDEN {
        assert_found(
            "crates/it/Cargo.toml",
            manifest(package, dependencies),
            expected,
        );
    }
    for (package, dependencies) in IMPORTS_ALLOWED {
        assert_passes("crates/it/Cargo.toml", manifest(package, dependencies));
    }
}

#[test]
fn forbidden_dependencies_are_reported() {
    let errors = [
        ("fermata-pool", "tokio", "never"),
        ("fermata-pool", "tracing", "never"),
        ("fermata-pool", "rand", "never"),
        ("fermata-pool", "jiff", "never"),
        ("fermata-calendar", "tokio", "never"),
        ("fermata-replica", "axum", "never"),
        ("fermata-replica", "serde_json", "never"),
        ("fermata-audit", "tokio", "never"),
        ("fermata-server", "sled", "only fermata-replica"),
        ("fermata", "sled", "only fermata-replica"),
        ("fermata-api", "chrono-tz", "only fermata-calendar"),
    ];
    for (package, dependency, expected) in errors {
        let text = manifest(
            package,
            &format!("[dependencies]\n{dependency}.workspace = true"),
        );
        assert_found("crates/it/Cargo.toml", text, expected);
    }
}

#[test]
fn manifests_must_parse_and_inherit_lints() {
    assert_found("crates/it/Cargo.toml", "[package\n", "");
    assert_found(
        "crates/it/Cargo.toml",
        "[package]\nname = \"fermata-api\"\n",
        "lints",
    );
    let not_inherited = "[package]\nname = \"fermata-api\"\n[lints]\nworkspace = false\n";
    assert_found("crates/it/Cargo.toml", not_inherited, "lints");
}

#[test]
fn restricted_names_are_reported() {
    assert_found(
        "crates/replica/src/store/log.rs",
        "use sled::Db;\n",
        ":1: only crates/replica",
    );
    assert_found(
        "crates/server/src/lib.rs",
        "\nfn f() { sled::open(); }\n",
        ":2: only crates/replica",
    );
    assert_found(
        "crates/fermata/src/commands/serve.rs",
        "use fermata_replica::Replica;\n",
        "only crates/fermata",
    );
    assert_passes(
        "crates/fermata/src/commands/inspect.rs",
        "use fermata_replica::Replica;\n",
    );
    assert_passes(
        "crates/server/src/lib.rs",
        "use fermata_replica::Replica;\n",
    );
    assert_passes(
        "crates/server/src/a.rs",
        "//! sled\n/* sled /* */ sled */ fn unsled() { \"sled\"; }\n",
    );
}

#[test]
fn the_pool_stays_without_the_standard_library() {
    assert_found(
        "crates/pool/src/lib.rs",
        "//! #![no_std]\n",
        "#![no_std] is missing",
    );
}

#[test]
fn unknown_directories_and_vague_names_are_reported() {
    let found = tidy(&[File {
        path: "notes/guide.md",
        text: String::new(),
    }]);
    let found = found.expect_err("a directory of another name");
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
        assert_found(path, "", "is too vague");
    }
    assert_passes("crates/pool/src/utility_of_names.rs", "");
    assert_passes("docs/guide.md", "");
}

#[test]
fn sizes_have_soft_and_hard_limits() {
    let file = |lines: usize| "const A: u8 = 1;\n// free\n\n".repeat(lines);
    let function = |lines: usize| {
        format!(
            "fn long<'a>() -> [u8; 2] {{\n{}}}\n",
            "    // free\n    call();\n".repeat(lines - 2)
        )
    };
    assert_passes("crates/pool/src/a.rs", file(700));
    assert_found("crates/pool/src/a.rs", file(701), "the file has 701 lines");
    assert_passes("crates/pool/tests/a.rs", file(701));
    assert_passes("crates/pool/src/a.rs", function(100));
    assert_found(
        "crates/pool/src/a.rs",
        function(101),
        ":1: the function long has 101 lines",
    );
    assert_found(
        "crates/pool/tests/a.rs",
        function(101),
        "the function long has 101 lines",
    );

    let noted = |text| {
        tidy(&[File {
            path: "crates/pool/src/a.rs",
            text,
        }])
        .expect("a note")
    };
    assert_eq!(noted(file(500)), "");
    assert!(noted(file(501)).starts_with("note: crates/pool/src/a.rs: the file has 501"));
    assert_eq!(noted(function(70)), "");
    assert!(noted(function(71)).starts_with("note: crates/pool/src/a.rs:1: the function long"));
}

#[test]
fn brackets_in_literals_and_comments_do_not_count() {
    let body = "    call();\n".repeat(97);
    for odd in [
        "'{'",
        "'\\''",
        "\"{\\\"\"",
        "r#\"{\"{\"#",
        "b'{'",
        "br\"{\"",
        "'é'",
        "{ /* { */ }",
    ] {
        let text = format!("fn odd<'a>() {{\n    {odd};\n{body}}}\nfn next() {{}}\n");
        assert_passes("crates/pool/src/a.rs", text.clone());
        let text = text.replace("    call();\n", "    call();\n    call();\n");
        assert_found(
            "crates/pool/src/a.rs",
            text,
            "the function odd has 197 lines",
        );
    }
}

#[test]
fn ignored_tests_are_reported() {
    for attribute in [
        "#[ignore]",
        "#[ignore = \"slow\"]",
        "#[cfg_attr(unix, ignore)]",
    ] {
        let text = format!("#[test]\n{attribute}\nfn it() {{}}\n");
        assert_found("crates/pool/tests/a.rs", text, ":2: ignored test");
    }
    assert_passes(
        "crates/pool/tests/a.rs",
        "// #[ignore]\nfn ignore() { ignore(); }\n",
    );
}

#[test]
fn only_listed_harnesses_may_sleep() {
    let sleeps = "fn wait() { std::thread::sleep(it); }\n";
    for call in [
        "std::thread::sleep(it)",
        "tokio::time::sleep(it).await",
        "sleep (it)",
    ] {
        let text = format!("fn wait() {{ {call}; }}\n");
        assert_found(
            "crates/pool/tests/a.rs",
            text.clone(),
            ":1: sleep in a test",
        );
        assert_found("tests/src/a.rs", text.clone(), ":1: sleep in a test");
        let module = format!("#[cfg(test)]\nmod tests {{\n    {text}}}\n");
        assert_found("crates/pool/src/a.rs", module, ":3: sleep in a test");
        // Clippy covers non-test code.
        assert_passes("crates/pool/src/a.rs", text);
    }
    let listed = |text: &str| {
        let waits = "# why\n\ntests/src/wait.rs\n".to_owned();
        tidy(&[
            File {
                path: "crates/xtask/waits.txt",
                text: waits,
            },
            File {
                path: "tests/src/wait.rs",
                text: text.to_owned(),
            },
        ])
    };
    assert_eq!(listed(sleeps), Ok(String::new()));
    assert!(
        listed(&sleeps.repeat(2))
            .expect_err("two places")
            .contains("wait.rs:2: sleep in a test")
    );
    assert!(
        listed("fn wait() {}\n")
            .expect_err("no place")
            .contains("does not sleep")
    );
}

#[test]
fn a_fault_needs_a_header_and_must_apply() {
    assert_found("tests/faults/a.patch", "Fault: something\n", "`Rule: …`");
    let head = "Fault: something\nRule: S1\nTest: fermata-pool --lib a\n\n";
    let hunk = "--- a/crates/pool/none.rs\n+++ b/crates/pool/none.rs\n@@ -1 +1 @@\n-a\n+b\n";
    let elsewhere = format!("{head}{hunk}");
    assert_found("tests/faults/a.patch", elsewhere, "does not apply");
    let hunk = "--- a/README.md\n+++ b/README.md\n@@ -1 +1 @@\n-# A tree\n+b\n";
    let valid = format!("{head}{hunk}");
    let stale = valid.replace("A tree", "Old title");
    assert_passes("tests/faults/a.patch", valid);
    assert_found("tests/faults/a.patch", stale, "does not apply");
}

/// A test that cites a row, a plain function that does, and a test that does not.
const NAMING: &str = "/// F07: one token made two jobs.\n#[test]\nfn one() {}\n\n\
    /// F08: as `one`.\nfn no_test() {}\n\n#[test]\nfn nameless() {}\n";

/// The errors for this `tests/FIELD.md`.
fn table_errors(table: &str) -> String {
    let files = [
        ("tests/Cargo.toml", manifest("fermata-e2e", "")),
        ("crates/pool/tests/naming.rs", NAMING.to_owned()),
        ("tests/FIELD.md", table.to_owned()),
    ];
    let files = files.map(|(path, text)| File { path, text });
    tidy(&files).expect_err("rows have no test")
}

#[test]
fn field_rows_need_tests_that_cite_them() {
    let line = |row: &str, test: &str| {
        format!("| {row} | what happened | `crates/pool/tests/naming.rs` | `{test}` |\n")
    };
    let found = table_errors(&line("F07", "one"));
    assert!(found.contains("F06 has no test"), "{found}");
    assert!(!found.contains("F07"), "{found}");
    for (table, expected) in [
        (line("F07", "two"), "has no test two"),
        (
            line("F07", "no_test"),
            "no_test in crates/pool/tests/naming.rs is not a test",
        ),
        (line("F07", "nameless"), "does not name F07"),
        (line("F06", "one"), "does not name F06"),
        (line("F40", "one"), "there is no row F40"),
        (
            "| F07 | what happened | one |\n".to_owned(),
            "expected | row |",
        ),
        (line("F07", "one").replace("naming", "gone"), "gone.rs"),
    ] {
        let found = table_errors(&table);
        assert!(found.contains(expected), "{table}\n{found}");
    }
}

#[test]
fn a_tree_with_end_to_end_tests_has_the_table() {
    let found = tidy(&[File {
        path: "tests/Cargo.toml",
        text: manifest("fermata-e2e", ""),
    }]);
    let found = found.expect_err("there is none");
    assert!(found.contains("tests/FIELD.md: No such file"), "{found}");
}

const STATE_FILE: &str = "crates/pool/src/state/tables.rs";

#[test]
fn layers_may_import_themselves_and_lower_layers() {
    for text in [
        "use crate::{model::{self, engine as other}, state::Pool,};",
        "use super::{engine, super::collections::*};",
        "mod tests { use super::super::engine; }",
        "pub(crate) struct A(pub(super) u8);",
        "/// [`crate::engine`]\nconst A: &str = \"crate::engine\";",
    ] {
        assert_passes(STATE_FILE, text);
    }
}

#[test]
fn upward_imports_are_found_in_every_spelling() {
    let expected = ":2: state must not import the higher layer engine";
    for text in [
        "\nuse crate::engine::{A, B};",
        "use crate::{model::{A, B as C},\nengine::D};",
        "use {alloc::vec,\ncrate::engine as other};",
        "\npub use super::super::engine::*;",
        "use super::{index,\nsuper::engine};",
        "\nuse self::super::super::engine;",
        "fn a() {\ncrate::model::b::<crate::engine::C>(); }",
        "mod tests {\nuse super::super::super::engine; }",
        "mod inner { use super::{A}; }\nuse super::super::engine;",
    ] {
        assert_found(STATE_FILE, text, expected);
    }
    for path in ["crates/pool/src/state/mod.rs", "crates/pool/src/state.rs"] {
        assert_found(path, "\nuse super::engine;", expected);
    }
}

#[test]
fn layers_must_not_import_through_the_crate_root() {
    for (text, name) in [
        ("use crate::why::Why;", "why"),
        ("use crate::{model, Pool};", "Pool"),
        ("use super::super::*;", "*"),
        ("use crate as root;", "self"),
        ("use crate::{self as root};", "self"),
    ] {
        assert_found(STATE_FILE, text, &format!("crate::{name} is not a layer"));
    }
}

#[test]
fn every_directory_of_a_layered_crate_needs_a_rank() {
    let path = "crates/pool/src/extra/mod.rs";
    assert_found(path, "", "extra is not in the layer table");
}

#[test]
fn layers_must_not_call_methods_of_higher_layers() {
    let check = |path, text: &str| {
        let engine = File {
            path: "crates/pool/src/engine/apply.rs",
            text: "impl Pool { fn apply(&self) {} }".into(),
        };
        let text = text.into();
        tidy(&[engine, File { path, text }])
    };
    for text in [
        "impl Pool { fn a(&self) { self\n.apply(); } }",
        "impl Pool { fn a(&self) { Self::apply(self); } }",
        "fn a(pool: &Pool) { pool.apply(); }",
        "fn a() { b(Pool::apply); }",
    ] {
        let found = check(STATE_FILE, text).expect_err(text);
        let expected = ":1: state must not call Pool::apply of the higher layer engine";
        assert!(found.contains(expected), "{found}");
        assert_eq!(check("crates/pool/src/query/a.rs", text), Ok(String::new()));
    }
    let other_type = "impl Table { fn a(&self) { self.apply(); } }";
    assert_eq!(check(STATE_FILE, other_type), Ok(String::new()));
}

//! Imports of `legacy` modules.

use crate::harness::{assert_error, assert_passes};

const FILE: &str = "crates/api/src/jobs.rs";

#[test]
fn imports_are_reported_in_every_spelling() {
    for text in [
        "\nuse crate::legacy::A;",
        "use crate::{jobs,\nlegacy};",
        "\npub(crate) use super::legacy::*;",
        "pub use a::B;\nfn f() { legacy::g(); }",
        "\nfn f(a: crate::legacy::A) {}",
    ] {
        assert_error(FILE, text, ":2: only a listed boundary file");
    }
}

#[test]
fn unrelated_names_pass() {
    for text in [
        "use hyper_util::client::legacy::Client;",
        "struct A(hyper_util::client::legacy::Error);",
        "fn f(legacy: bool) {} // crate::legacy::A",
    ] {
        assert_passes(FILE, text);
    }
}

#[test]
fn boundary_files_and_legacy_code_may_import() {
    for path in [
        "crates/pool/src/engine/apply.rs",
        "crates/pool/src/model/legacy/quote.rs",
    ] {
        assert_passes(path, "use crate::model::legacy::A;");
    }
}

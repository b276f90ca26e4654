//! Citations of the rules in `SEMANTICS.md`.

use crate::harness::{assert_error, assert_passes};

#[test]
fn cited_rules_must_exist() {
    let path = "crates/pool/src/cited.rs";
    assert_passes(path, "//! See (S1, S20).\nconst BUCKET: &str = \"S3\";\n");
    assert_error(
        path,
        "/// See (S1, S2).\nfn cited() {}\n",
        "S2 is not a rule",
    );
}

//! The order of layers inside a crate.

use crate::harness::{File, assert_error, assert_passes, tidy};

const SCHEMA_FILE: &str = "crates/pool/src/schema/tables.rs";

#[test]
fn layers_may_import_themselves_and_lower_layers() {
    for text in [
        "use crate::{model::{self, engine as other}, schema::Row,};",
        "use super::{engine, super::collections::*};",
        "mod tests { use super::super::engine; }",
        "pub(crate) struct A(pub(super) u8);",
        "/// [`crate::engine`]\nconst A: &str = \"crate::engine\";",
    ] {
        assert_passes(SCHEMA_FILE, text);
    }
}

#[test]
fn upward_imports_are_found_in_every_spelling() {
    let expected = ":2: schema must not import the higher layer engine";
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
        assert_error(SCHEMA_FILE, text, expected);
    }
    for path in ["crates/pool/src/schema/mod.rs", "crates/pool/src/schema.rs"] {
        assert_error(path, "\nuse super::engine;", expected);
    }
}

#[test]
fn layers_must_not_import_through_the_crate_root() {
    for (text, name) in [
        ("use crate::why::Why;", "why"),
        ("use crate::{model, ClusterState};", "ClusterState"),
        ("use super::super::*;", "*"),
        ("use crate as root;", "self"),
        ("use crate::{self as root};", "self"),
    ] {
        assert_error(SCHEMA_FILE, text, &format!("crate::{name} is not a layer"));
    }
}

#[test]
fn every_directory_of_a_layered_crate_needs_a_rank() {
    let path = "crates/pool/src/extra/mod.rs";
    assert_error(path, "", "extra is not in the layer table");
}

#[test]
fn layers_must_not_call_methods_of_higher_layers() {
    let check = |path, text: &str| {
        let engine = File {
            path: "crates/pool/src/engine/apply.rs",
            text: "impl ClusterState { fn apply(&self) {} }".into(),
        };
        let text = text.into();
        tidy(&[engine, File { path, text }])
    };
    for text in [
        "impl ClusterState { fn a(&self) { self\n.apply(); } }",
        "impl ClusterState { fn a(&self) { Self::apply(self); } }",
        "fn a(state: &ClusterState) { state.apply(); }",
        "fn a() { b(ClusterState::apply); }",
    ] {
        let found = check(SCHEMA_FILE, text).expect_err(text);
        let expected = ":1: schema must not call ClusterState::apply of the higher layer engine";
        assert!(found.contains(expected), "{found}");
        assert_eq!(check("crates/pool/src/query/a.rs", text), Ok(String::new()));
    }
    let other_type = "impl Table { fn a(&self) { self.apply(); } }";
    assert_eq!(check(SCHEMA_FILE, other_type), Ok(String::new()));
}

#[test]
fn parts_import_only_what_they_are_allowed() {
    let path = "crates/pool/src/parts/windows/charges.rs";
    assert_passes(path, "use crate::parts::{definitions::A, windows::B};");
    for text in ["use crate::parts::jobs::A;", "use super::super::jobs;"] {
        assert_error(path, text, "windows must not import the part jobs");
    }
    assert_error(
        path,
        "use crate::engine::ClusterState;",
        "the higher layer engine",
    );
}

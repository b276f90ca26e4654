//! The dependency rules between crates.

use crate::harness::{assert_error, assert_passes, manifest};

/// A package, its dependencies and part of the expected error.
const IMPORTS_FORBIDDEN: &[(&str, &str, &str)] = &[
    (
        "fermata-pool",
        "[dependencies]\nfermata-calendar.workspace = true",
        "fermata-ids only",
    ),
    (
        "fermata-pool",
        "[dev-dependencies]\nfermata-api.workspace = true",
        "fermata-ids only",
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
        "[dependencies]\nfermata-client.workspace = true",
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
        assert_error(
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
        assert_error("crates/it/Cargo.toml", text, expected);
    }
}

#[test]
fn manifests_must_parse_and_inherit_lints() {
    assert_error("crates/it/Cargo.toml", "[package\n", "");
    assert_error(
        "crates/it/Cargo.toml",
        "[package]\nname = \"fermata-api\"\n",
        "lints",
    );
    let not_inherited = "[package]\nname = \"fermata-api\"\n[lints]\nworkspace = false\n";
    assert_error("crates/it/Cargo.toml", not_inherited, "lints");
}

#[test]
fn restricted_names_are_reported() {
    assert_error(
        "crates/replica/src/store/log.rs",
        "use sled::Db;\n",
        ":1: only crates/replica",
    );
    assert_error(
        "crates/server/src/lib.rs",
        "\nfn f() { sled::open(); }\n",
        ":2: only crates/replica",
    );
    assert_error(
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
fn pool_must_be_no_std() {
    assert_error(
        "crates/pool/src/lib.rs",
        "//! #![no_std]\n",
        "#![no_std] is missing",
    );
}

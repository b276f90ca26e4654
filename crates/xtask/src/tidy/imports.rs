//! Checks the dependency rules between crates.
//!
//! Most rules are checked on manifests. Where only some files of a crate may use a dependency, the
//! source is searched for its name.

use super::{Findings, Tree};

/// The dependency rules of one workspace package.
struct Row {
    package: &'static str,
    /// Allowed workspace dependencies.
    allowed: &'static [&'static str],
    /// Additional workspace dependencies allowed in tests and examples.
    allowed_in_tests: &'static [&'static str],
    /// Forbidden external dependencies, including target-specific ones. Tests are exempt.
    forbidden: &'static [&'static str],
}

const TABLE: &[Row] = &[
    Row {
        package: "fermata-pool",
        allowed: &["fermata-ids"],
        allowed_in_tests: &["fermata-calendar"],
        forbidden: &[
            "tokio",
            "tracing",
            "log",
            "rand",
            "getrandom",
            "chrono",
            "chrono-tz",
            "croner",
            "jiff",
            "time",
        ],
    },
    Row {
        package: "fermata-ids",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-calendar",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &["tokio"],
    },
    Row {
        package: "fermata-api",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-replica",
        allowed: &["fermata-pool", "fermata-calendar"],
        allowed_in_tests: &[],
        forbidden: &["axum", "serde_json"],
    },
    Row {
        package: "fermata-client",
        allowed: &["fermata-ids", "fermata-api", "fermata-tls"],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-server",
        allowed: &[
            "fermata-ids",
            "fermata-api",
            "fermata-calendar",
            "fermata-pool",
            "fermata-replica",
            "fermata-tls",
        ],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-audit",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &["tokio"],
    },
    Row {
        package: "fermata-supervisor",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata",
        allowed: &[
            "fermata-ids",
            "fermata-api",
            "fermata-client",
            "fermata-server",
            "fermata-audit",
            "fermata-replica",
            "fermata-supervisor",
            "fermata-tls",
        ],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-sim",
        allowed: &[
            "fermata-pool",
            "fermata-calendar",
            "fermata-replica",
            "fermata-server",
            "fermata-audit",
        ],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-e2e",
        allowed: &[
            "fermata-api",
            "fermata-client",
            "fermata-audit",
            "fermata-tls",
        ],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-tls",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-fuzz",
        allowed: &["fermata-api", "fermata-pool", "fermata-replica"],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-bench",
        allowed: &["fermata-e2e"],
        allowed_in_tests: &[
            "fermata-api",
            "fermata-calendar",
            "fermata-client",
            "fermata-pool",
            "fermata-replica",
        ],
        forbidden: &[],
    },
    Row {
        package: "fermata-test-features",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "base2histogram",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
    Row {
        package: "fermata-xtask",
        allowed: &[],
        allowed_in_tests: &[],
        forbidden: &[],
    },
];

/// External crates that only one workspace package may use, even in tests.
const SOLE_USERS: &[(&str, &str)] = &[
    ("sled", "fermata-replica"),
    ("chrono-tz", "fermata-calendar"),
];

/// An identifier that only some files of a directory may use.
struct RestrictedName {
    word: &'static str,
    directory: &'static str,
    files: &'static [&'static str],
}

const RESTRICTED_NAMES: &[RestrictedName] = &[
    RestrictedName {
        word: "sled",
        directory: "crates/",
        files: &["crates/replica/src/store/database/mod.rs"],
    },
    RestrictedName {
        word: "fermata_replica",
        directory: "crates/fermata/",
        files: &["crates/fermata/src/commands/inspect.rs"],
    },
];

/// Root files of the `no_std` crates.
const NO_STD: &[&str] = &["crates/pool/src/lib.rs"];

/// The names of all workspace packages.
pub(crate) fn packages() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|row| row.package)
}

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for (path, text) in &tree.manifests {
        match toml::from_str::<toml::Table>(text) {
            Ok(manifest) => check_manifest(path, &manifest, findings),
            Err(error) => findings.error(path, None, &error.to_string()),
        }
    }
    for source in &tree.sources {
        for rule in RESTRICTED_NAMES {
            if source.path.starts_with(rule.directory)
                && !rule.files.contains(&source.path.as_str())
            {
                for at in source.words(rule.word) {
                    let message = format!("only {} may name {}", rule.files.join(", "), rule.word);
                    findings.error(&source.path, Some(source.line_of(at)), &message);
                }
            }
        }
        if NO_STD.contains(&source.path.as_str()) {
            let code = String::from_utf8_lossy(&source.code);
            if !code.lines().any(|line| line.trim() == "#![no_std]") {
                findings.error(&source.path, None, "#![no_std] is missing");
            }
        }
    }
}

fn check_manifest(path: &str, manifest: &toml::Table, findings: &mut Findings) {
    // The root has a workspace and no package.
    let Some(package) = text_at(manifest, &["package", "name"]) else {
        return;
    };
    let Some(row) = TABLE.iter().find(|row| row.package == package) else {
        findings.error(
            path,
            None,
            &format!("{package} has no row in the import table"),
        );
        return;
    };
    if manifest
        .get("lints")
        .and_then(|lints| lints.get("workspace"))
        != Some(&true.into())
    {
        findings.error(path, None, "`lints.workspace = true` is missing");
    }
    let targets = manifest.get("target").and_then(toml::Value::as_table);
    let tables = targets.into_iter().flat_map(|targets| targets.values());
    for table in tables.filter_map(toml::Value::as_table).chain([manifest]) {
        for (kind, for_tests) in [
            ("dependencies", false),
            ("build-dependencies", false),
            ("dev-dependencies", true),
        ] {
            for dependency in dependencies(table, kind) {
                if let Some(reason) = violation(row, &dependency, for_tests) {
                    findings.error(path, None, &format!("{kind}: {dependency}: {reason}"));
                }
            }
        }
    }
}

/// Returns the reason if the dependency is forbidden.
fn violation(row: &Row, dependency: &str, for_tests: bool) -> Option<String> {
    let package = row.package;
    if TABLE.iter().any(|row| row.package == dependency) {
        let allowed = row.allowed.contains(&dependency)
            || (for_tests && row.allowed_in_tests.contains(&dependency));
        return (!allowed).then(|| match row.allowed {
            [] => format!("{package} may import no workspace crate"),
            allowed => format!(
                "within the workspace, {package} may import {} only",
                allowed.join(", ")
            ),
        });
    }
    if !for_tests && row.forbidden.contains(&dependency) {
        return Some(format!("{package} must never import it"));
    }
    let (_, sole_user) = SOLE_USERS.iter().find(|(name, _)| *name == dependency)?;
    (*sole_user != package).then(|| format!("only {sole_user} may import it"))
}

/// The package names in a dependency table, with renames resolved.
fn dependencies(manifest: &toml::Table, kind: &str) -> Vec<String> {
    let table = manifest.get(kind).and_then(toml::Value::as_table);
    let named = table.into_iter().flatten().map(|(name, dependency)| {
        let renamed = dependency.get("package").and_then(toml::Value::as_str);
        renamed.unwrap_or(name).to_owned()
    });
    named.collect()
}

fn text_at<'a>(table: &'a toml::Table, path: &[&str]) -> Option<&'a str> {
    let (first, rest) = path.split_first()?;
    let mut value = table.get(*first)?;
    for part in rest {
        value = value.get(part)?;
    }
    value.as_str()
}

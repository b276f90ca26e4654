//! Checks that each layer of a crate uses only itself and the layers below it.
//!
//! A layer is a top-level module. Files beside the crate root that the table does not list are
//! above all layers, as is the root itself. Layers therefore cannot use the root's re-exports.
//!
//! Methods need no import, so calls on a type whose `impl` blocks span layers are checked too.
//! Without type inference, that covers `self.f()`, `Self::f`, `Type::f`, and receivers named after
//! the type's last word, such as `state.f()`.

use std::collections::BTreeMap;

use super::source::{Source, tokenize};
use super::{Findings, Tree};

struct Crate {
    directory: &'static str,
    /// Top-level modules, lowest first. Each is a directory or a single file.
    layers: &'static [&'static str],
    /// Types with `impl` blocks in several layers.
    shared_types: &'static [&'static str],
}

const CRATES: &[Crate] = &[
    Crate {
        directory: "crates/pool/src/",
        layers: &[
            "collections",
            "model",
            "schema",
            "parts",
            "engine",
            "query",
            "explain",
        ],
        shared_types: &["ClusterState", "JobRequest"],
    },
    Crate {
        directory: "crates/replica/src/",
        layers: &[
            "platform", "format", "model", "store", "peer", "core", "cluster", "leader", "rpc",
            "node",
        ],
        shared_types: &[],
    },
    Crate {
        directory: "crates/server/src/",
        layers: &[
            "config",
            "convert",
            "warnings",
            "idempotency",
            "protocol",
            "state",
            "triggers",
            "start_actions",
            "telemetry",
            "dashboard",
            "stream",
            "handlers",
            "middleware",
            "openapi",
            "routes",
            "tls",
        ],
        shared_types: &[],
    },
    Crate {
        directory: "crates/client/src/",
        layers: &[
            "notify",
            "description",
            "size",
            "error",
            "ids",
            "batches",
            "response",
            "transport",
            "endpoints",
            "worker",
            "permit",
        ],
        shared_types: &[],
    },
    Crate {
        directory: "crates/supervisor/src/",
        layers: &["error", "sys", "watchdog", "reaper", "parent"],
        shared_types: &[],
    },
    Crate {
        directory: "crates/fermata/src/",
        layers: &["text", "error", "output", "config", "process", "commands"],
        shared_types: &[],
    },
];

/// The parts of the state machine that may import others. All may use the tests' `fixtures`.
const PART_IMPORTS: &[(&str, &[&str])] = &[
    ("windows", &["definitions"]),
    (
        "gates",
        &["definitions", "fleet", "jobs", "ledger", "windows"],
    ),
    (
        "waiters",
        &["definitions", "fleet", "gates", "jobs", "ledger", "windows"],
    ),
    ("fixtures", &["jobs"]),
];

impl Crate {
    fn rank(&self, module: &str) -> Option<usize> {
        self.layers.iter().position(|layer| *layer == module)
    }
}

/// A source file in a layer.
struct File<'a> {
    source: &'a Source,
    /// The module path, starting with the layer.
    module: Vec<&'a str>,
    rank: usize,
    tokens: Vec<&'a str>,
    /// The byte offset of each token.
    offsets: Vec<usize>,
}

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for rules in CRATES {
        let mut files = Vec::new();
        for source in &tree.sources {
            let Some(path) = source.path.strip_prefix(rules.directory) else {
                continue;
            };
            let module = path.trim_end_matches(".rs").trim_end_matches("/mod");
            let module: Vec<&str> = module.split('/').collect();
            if let Some(rank) = rules.rank(module[0]) {
                let (offsets, tokens) = tokenize(&source.code).into_iter().unzip();
                files.push(File {
                    source,
                    module,
                    rank,
                    tokens,
                    offsets,
                });
            } else if path.contains('/') {
                let message = format!("{} is not in the layer table", module[0]);
                findings.error(&source.path, None, &message);
            }
        }
        for file in &files {
            check_paths(rules, file, findings);
        }
        for name in rules.shared_types {
            check_calls(name, &files, findings);
        }
    }
}

fn check_paths(rules: &Crate, file: &File<'_>, findings: &mut Findings) {
    let mut module = file.module.clone();
    let mut inline_module_ends = Vec::new();
    let mut targets = Vec::new();
    let mut at = 0;
    while at < file.tokens.len() {
        if inline_module_ends.pop_if(|end| *end == at).is_some() {
            module.pop();
        }
        match file.tokens[at..] {
            ["mod", name, "{", ..] => {
                module.push(name);
                inline_module_ends.push(file.block_end(at + 2));
            }
            // An exported macro must use public paths.
            ["$", "crate", ..] => at += 1,
            ["crate" | "super" | "self", "::" | "as", ..] => {
                at = file.resolve(at, module.clone(), &mut targets);
                continue;
            }
            _ => {}
        }
        at += 1;
    }
    for (at, path) in &targets {
        check_part_import(file, *at, path, findings);
    }
    let layers = targets
        .iter()
        .map(|(at, path)| (*at, path.first().copied().unwrap_or("self")));
    let mut targets = Vec::from_iter(layers);
    targets.dedup_by_key(|(_, target)| *target);
    let layer = file.module[0];
    for (at, target) in targets {
        let message = match rules.rank(target) {
            Some(rank) if rank <= file.rank => continue,
            Some(_) => format!("{layer} must not import the higher layer {target}"),
            None => format!("crate::{target} is not a layer; import from the defining layer"),
        };
        file.error(at, &message, findings);
    }
}

fn check_part_import(file: &File<'_>, at: usize, path: &[&str], findings: &mut Findings) {
    let (["parts", from, ..], ["parts", to, ..]) = (&file.module[..], path) else {
        return;
    };
    let is_listed = PART_IMPORTS
        .iter()
        .any(|(part, allowed)| part == from && allowed.contains(to));
    if !is_listed && to != from && *to != "fixtures" {
        file.error(
            at,
            &format!("{from} must not import the part {to}"),
            findings,
        );
    }
}

fn check_calls(type_name: &str, files: &[File<'_>], findings: &mut Findings) {
    let last_word = &type_name[type_name.rfind(char::is_uppercase).unwrap_or(0)..];
    let mut methods = BTreeMap::new();
    for file in files {
        for at in file.impl_tokens(type_name) {
            if let ["fn", name, ..] = file.tokens[at..] {
                methods.insert(name, file);
            }
        }
    }
    for file in files {
        let in_impl = file.impl_tokens(type_name);
        for at in 0..file.tokens.len() {
            let ([receiver, ".", name, "(" | "::", ..] | [receiver, "::", name, ..]) =
                file.tokens[at..]
            else {
                continue;
            };
            let has_type = match receiver {
                "self" | "Self" => in_impl.binary_search(&at).is_ok(),
                _ => receiver == type_name || receiver.eq_ignore_ascii_case(last_word),
            };
            if has_type
                && let Some(owner) = methods.get(name)
                && owner.rank > file.rank
            {
                let message = format!(
                    "{} must not call {type_name}::{name} of the higher layer {}",
                    file.module[0], owner.module[0]
                );
                file.error(at, &message, findings);
            }
        }
    }
}

impl<'a> File<'a> {
    fn error(&self, at: usize, message: &str, findings: &mut Findings) {
        let line = self.source.line_of(self.offsets[at]);
        findings.error(&self.source.path, Some(line), message);
    }

    /// Parses a path or `use` tree relative to `path`, and returns the position after it. Adds the
    /// path from the crate root that each branch leads to.
    fn resolve(
        &self,
        mut at: usize,
        mut path: Vec<&'a str>,
        targets: &mut Vec<(usize, Vec<&'a str>)>,
    ) -> usize {
        let start = at;
        while let Some(&token) = self.tokens.get(at) {
            match token {
                "{" => {
                    let end = self.block_end(at);
                    at += 1;
                    while at < end {
                        at = match self.tokens[at] {
                            "," => at + 1,
                            "as" => at + 2,
                            _ => self.resolve(at, path.clone(), targets),
                        };
                    }
                    return end + 1;
                }
                "crate" => path.clear(),
                "super" => path.truncate(path.len().saturating_sub(1)),
                "self" => {}
                name => path.push(name),
            }
            at += 1;
            if self.tokens.get(at) != Some(&"::") {
                break;
            }
            at += 1;
        }
        targets.push((start, path));
        at
    }

    /// The position of the brace that closes the first block at or after `from`.
    fn block_end(&self, from: usize) -> usize {
        let mut depth = 0;
        for (at, token) in self.tokens.iter().enumerate().skip(from) {
            match *token {
                "{" => depth += 1,
                "}" if depth == 1 => return at,
                "}" => depth -= 1,
                _ => {}
            }
        }
        self.tokens.len()
    }

    /// The positions of all tokens in the inherent `impl` blocks of a non-generic type.
    fn impl_tokens(&self, type_name: &str) -> Vec<usize> {
        (0..self.tokens.len())
            .filter(|at| self.tokens[*at..].starts_with(&["impl", type_name, "{"]))
            .flat_map(|at| at..self.block_end(at))
            .collect()
    }
}

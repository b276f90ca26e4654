//! Repository rules that the compiler cannot check.
//!
//! Each rule is a submodule that inspects the same [`Tree`]. Errors fail the check; notes do not.

mod citations;
mod imports;
mod layers;
mod layout;
mod legacy_imports;
mod links;
mod size;
mod source;
mod state_methods;
mod test_rules;
mod tree;

use std::path::Path;

pub(crate) use imports::packages;
pub(crate) use tree::Tree;

use crate::{faults, field};

/// Diagnostics, each as `path:line: message`.
#[derive(Default)]
struct Findings {
    errors: Vec<String>,
    notes: Vec<String>,
}

impl Findings {
    fn error(&mut self, path: &str, line: Option<usize>, message: &str) {
        self.errors.push(finding(path, line, message));
    }

    fn note(&mut self, path: &str, line: Option<usize>, message: &str) {
        self.notes.push(finding(path, line, message));
    }

    /// Returns whether there are none.
    fn print_errors(&self) -> bool {
        for error in &self.errors {
            println!("error: {error}");
        }
        self.errors.is_empty()
    }
}

fn finding(path: &str, line: Option<usize>, message: &str) -> String {
    match line {
        Some(line) => format!("{path}:{line}: {message}"),
        None => format!("{path}: {message}"),
    }
}

/// Prints the errors and the notes.
pub(crate) fn run(root: &Path) -> bool {
    let findings = check(root);
    for note in &findings.notes {
        println!("note: {note}");
    }
    findings.print_errors()
}

/// Prints only the errors.
pub(crate) fn verify(root: &Path) -> bool {
    check(root).print_errors()
}

fn check(root: &Path) -> Findings {
    let mut findings = Findings::default();
    match Tree::read(root) {
        Ok(tree) => {
            citations::check(&tree, &mut findings);
            imports::check(&tree, &mut findings);
            layers::check(&tree, &mut findings);
            layout::check(&tree, &mut findings);
            links::check(root, &tree, &mut findings);
            state_methods::check(&tree, &mut findings);
            legacy_imports::check(&tree, &mut findings);
            test_rules::check(&tree, &mut findings);
            size::check(&tree, &mut findings);
            for (path, error) in faults::errors(root) {
                findings.error(&path, None, &error);
            }
            for (path, line, error) in field::errors(root) {
                findings.error(&path, line, &error);
            }
        }
        Err(error) => findings.error(&root.display().to_string(), None, &error.to_string()),
    }
    findings
}

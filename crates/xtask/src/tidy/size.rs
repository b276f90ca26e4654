//! Limits the length of files and functions. Blank lines and comments do not count.

use super::{Findings, Tree};

/// Exceeding the first limit is a note, and exceeding the second is an error.
struct Limit {
    lines_noted: usize,
    lines_max: usize,
}

const FILE: Limit = Limit {
    lines_noted: 500,
    lines_max: 700,
};

const FUNCTION: Limit = Limit {
    lines_noted: 70,
    lines_max: 100,
};

/// One exhaustive match over all commands, which a split would hide from the compiler.
const DISPATCH: (&str, &str) = ("crates/pool/src/engine/apply.rs", "dispatch");

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for source in &tree.sources {
        // Tests are read one at a time, so a file of them may be long.
        if !source.is_test_file() {
            let lines = source.code_lines(0, source.code.len());
            FILE.check(lines, findings, &source.path, None, "the file");
        }
        for function in source.functions() {
            if (&*source.path, &*function.name) == DISPATCH {
                continue;
            }
            let lines = source.code_lines(function.begin, function.end);
            let line = source.line_of(function.begin);
            let message = format!("the function {}", function.name);
            FUNCTION.check(lines, findings, &source.path, Some(line), &message);
        }
    }
}

impl Limit {
    fn check(
        &self,
        lines: usize,
        findings: &mut Findings,
        path: &str,
        line: Option<usize>,
        message: &str,
    ) {
        let message = format!(
            "{message} has {lines} lines of code; soft limit {}, hard limit {}",
            self.lines_noted, self.lines_max
        );
        if lines > self.lines_max {
            findings.error(path, line, &message);
        } else if lines > self.lines_noted {
            findings.note(path, line, &message);
        }
    }
}

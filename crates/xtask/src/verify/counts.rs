//! Parses the summary lines of test runners.

/// How many tests passed, failed, and did not run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) passed: u64,
    pub(super) failed: u64,
    pub(super) skipped: u64,
}

impl Counts {
    /// The result of a single check.
    pub(super) fn one(passed: bool) -> Self {
        Self {
            passed: passed.into(),
            failed: (!passed).into(),
            skipped: 0,
        }
    }

    /// Adds a summary from libtest (`test result: ok. 3 passed; 0 failed; …`).
    /// Other lines are ignored.
    pub(super) fn add_line(&mut self, line: &str) {
        let line = line.trim_end();
        if !line.starts_with("test result: ") {
            return;
        }
        let separators = |c: char| c.is_whitespace() || c == ';';
        let words: Vec<&str> = line
            .split(separators)
            .filter(|word| !word.is_empty())
            .collect();
        for pair in words.windows(2) {
            let Ok(number) = pair[0].parse::<u64>() else {
                continue;
            };
            match pair[1] {
                "passed" => self.passed += number,
                "failed" => self.failed += number,
                "ignored" => self.skipped += number,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Counts;

    #[test]
    fn only_summary_lines_are_counted() {
        let cases = [
            (
                "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 9 filtered out",
                3,
                0,
                1,
            ),
            (
                "test result: FAILED. 2 passed; 5 failed; 0 ignored; 0 measured; 0 filtered out",
                2,
                5,
                0,
            ),
            ("12 passed, 1 failed", 0, 0, 0),
            ("it said 12 passed, 1 failed", 0, 0, 0),
            (
                "    test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured",
                0,
                0,
                0,
            ),
            ("12 passed", 0, 0, 0),
            ("running 3 tests", 0, 0, 0),
            ("", 0, 0, 0),
        ];
        for (line, passed, failed, skipped) in cases {
            let mut counts = Counts::default();
            counts.add_line(line);
            assert_eq!(
                counts,
                Counts {
                    passed,
                    failed,
                    skipped
                },
                "{line}"
            );
        }
    }

    #[test]
    fn summaries_add_up() {
        let mut counts = Counts::default();
        counts.add_line("test result: FAILED. 1 passed; 2 failed");
        counts.add_line("test result: FAILED. 3 passed; 4 failed");
        assert_eq!(
            counts,
            Counts {
                passed: 4,
                failed: 6,
                skipped: 0
            }
        );
    }
}

//! Prints parts of output as one text, with lines that mark a gap, a retry or another step.

use std::collections::{HashMap, HashSet};

use fermata_api::live::JobOutput;

use crate::error::CommandError;
use crate::output::printer::{Printer, Tone, print};
use crate::text::{printable, printable_lines};

pub(super) struct Transcript {
    printer: Printer,
    /// The step whose output was printed last.
    step: Option<String>,
    /// The attempt whose output was printed last, by step.
    attempts: HashMap<Option<String>, u32>,
    /// The steps whose worker was offline in their last part.
    offline: HashSet<Option<String>>,
    is_in_line: bool,
}

impl Transcript {
    pub(super) fn new(printer: Printer) -> Self {
        Self {
            printer,
            step: None,
            attempts: HashMap::new(),
            offline: HashSet::new(),
            is_in_line: false,
        }
    }

    pub(super) fn print(
        &mut self,
        step: Option<&str>,
        part: &JobOutput,
    ) -> Result<(), CommandError> {
        let key = step.map(str::to_owned);
        if !part.worker_offline {
            self.offline.remove(&key);
        } else if self.offline.insert(key) {
            let whose = step.map_or("the job".to_owned(), |step| format!("step {step}"));
            self.printer
                .aside(&format!("note: the worker of {whose} is offline\n"));
        }
        if part.text.is_empty() && !part.gap {
            return Ok(());
        }
        if let Some(step) = step.filter(|step| self.step.as_deref() != Some(step)) {
            self.mark(Tone::Strong, &format!("==> {} <==", printable(step)))?;
            self.step = Some(step.to_owned());
        }
        if part.gap {
            self.mark(Tone::Faint, "[some output is missing]")?;
        }
        if part.text.is_empty() {
            return Ok(());
        }
        let last_attempt = self.attempts.insert(self.step.clone(), part.attempt);
        if part.attempt > last_attempt.unwrap_or(1) {
            self.mark(Tone::Faint, &format!("[attempt {}]", part.attempt))?;
        }
        // A progress meter redraws its line after a carriage return, which must not erase anything here.
        let text = part.text.replace("\r\n", "\n").replace('\r', "\n");
        self.is_in_line = !text.ends_with('\n');
        print(&printable_lines(&text))
    }

    pub(super) fn end_line(&mut self) -> Result<(), CommandError> {
        let is_in_line = std::mem::take(&mut self.is_in_line);
        print(if is_in_line { "\n" } else { "" })
    }

    fn mark(&mut self, tone: Tone, text: &str) -> Result<(), CommandError> {
        self.end_line()?;
        print(&format!("{}\n", self.printer.paint(tone, text)))
    }
}

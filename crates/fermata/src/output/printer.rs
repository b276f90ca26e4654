//! Prints results as text or JSON.
//!
//! Colour never carries information by itself. It is used only if the stream is a terminal and
//! `NO_COLOR` is not set.

use std::borrow::Cow;
use std::io::{IsTerminal, Write, stderr, stdout};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use crate::error::CommandError;
use crate::text::{printable_json, printable_lines, without_controls};

const STDERR_TIMEOUT: Timespec = Timespec {
    tv_sec: 1,
    tv_nsec: 0,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    // No doc comments: clap would add them to the help of every command.
    #[default]
    Text,
    Json,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    pub(crate) format: Format,
    has_colours: bool,
}

impl Printer {
    pub(crate) fn output(format: Format) -> Self {
        Self::new(format, stdout().is_terminal())
    }

    pub(crate) fn errors(format: Format) -> Self {
        Self::new(format, stderr().is_terminal())
    }

    fn new(format: Format, is_terminal: bool) -> Self {
        let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self {
            format,
            has_colours: is_terminal && !is_refused && !is_dumb,
        }
    }

    pub(crate) fn has_colours(self) -> bool {
        self.has_colours
    }

    /// Prints a result as pretty JSON, or as rendered by `text`.
    pub(crate) fn show<T: Serialize>(
        self,
        response: &T,
        text: impl FnOnce(Self) -> String,
    ) -> Result<(), CommandError> {
        match self.format {
            Format::Text => print(&self.guard(&text(self))),
            Format::Json => print(&format!("{}\n", printable_json(&pretty(response)?))),
        }
    }

    /// Prints one result of a stream, on a single line if it is JSON.
    pub(crate) fn show_next<T: Serialize>(
        self,
        response: &T,
        text: impl FnOnce(Self) -> String,
    ) -> Result<(), CommandError> {
        match self.format {
            Format::Text => print(&self.guard(&text(self))),
            Format::Json => {
                let line = serde_json::to_string(response).map_err(write_error)?;
                print(&format!("{}\n", printable_json(&line)))
            }
        }
    }

    /// Prints text for a human reader to stderr. JSON output has none.
    pub(crate) fn aside(self, text: &str) {
        if self.format == Format::Text && stderr_is_writable() {
            let text = Self::errors(self.format).guard(text);
            let _ = stderr().write_all(text.as_bytes());
        }
    }

    /// Catches the controls that ids and keys may contain. Free text needs `printable` as well,
    /// because its newlines and escapes look like the command's own here.
    fn guard(self, text: &str) -> Cow<'_, str> {
        if self.has_colours {
            without_controls(text, &['\n', '\t', '\u{1b}'])
        } else {
            printable_lines(text)
        }
    }

    /// Colours the text if colours are enabled.
    pub(crate) fn paint(self, tone: Tone, text: &str) -> String {
        let code = match tone {
            Tone::Plain => return text.to_owned(),
            Tone::Strong => "1",
            Tone::Faint => "2",
            Tone::Bad => "31",
            Tone::Good => "32",
            Tone::Busy => "33",
        };
        if self.has_colours && !text.is_empty() {
            format!("\u{1b}[{code}m{text}\u{1b}[0m")
        } else {
            text.to_owned()
        }
    }
}

/// Waits briefly for stderr to become writable. Writing to an unread pipe could block forever.
pub(crate) fn stderr_is_writable() -> bool {
    let errors = stderr();
    let mut writable = [PollFd::new(&errors, PollFlags::OUT)];
    poll(&mut writable, Some(&STDERR_TIMEOUT)).is_ok_and(|ready| ready > 0)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Plain,
    /// Headings.
    Strong,
    Faint,
    Bad,
    Good,
    /// In progress.
    Busy,
}

/// Writes to stdout and flushes, so that progress appears immediately.
pub(crate) fn print(text: &str) -> Result<(), CommandError> {
    let mut output = stdout().lock();
    output
        .write_all(text.as_bytes())
        .and_then(|()| output.flush())
        .map_err(CommandError::Output)
}

/// Prints a file's content: unchanged when redirected, and without controls on a terminal.
pub(crate) fn print_document(text: &str) -> Result<(), CommandError> {
    if stdout().is_terminal() {
        print(&printable_lines(text))
    } else {
        print(text)
    }
}

fn pretty<T: Serialize>(response: &T) -> Result<String, CommandError> {
    serde_json::to_string_pretty(response).map_err(write_error)
}

fn write_error(error: serde_json::Error) -> CommandError {
    CommandError::Output(error.into())
}

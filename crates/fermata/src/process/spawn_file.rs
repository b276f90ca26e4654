//! The file in which `fermata report --spawn` collects an attempt's children for the worker.
//!
//! Each call appends [`BEGIN`] before it reads its input, and afterwards either its children and
//! [`END`], or [`FAILED`] and the cause. The worker therefore also notices a call that was killed or
//! ran out of disk space, even if the script ignores that. A call that cannot write at all is known
//! from the [channel](super::channel).

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;

use fermata_api::bounds::{BATCH_JOBS_MAX, CHILDREN_MAX, PARAMS_BYTES_MAX};
use fermata_api::children::Child;
use fermata_api::decode;

use super::private_file::{PrivatePath, open};
use crate::config::arguments::{id, key};
use crate::config::definitions::{MIB, read_text};
use crate::text::{error_chain, printable};

/// Holds the path of the file. Only a worker that reads the file sets it.
pub(crate) const SPAWN_VARIABLE: &str = "FERMATA_SPAWN";
/// For all children of an attempt.
const CHILDREN_BYTES_MAX: usize = 256 * MIB;
/// Far more than any valid child. The worker holds about twice this much of the file in memory.
const LINE_BYTES_MAX: usize = MIB;
const BEGIN: &str = "begin";
const END: &str = "end";
const FAILED: &str = "failed: ";

pub(crate) fn new_path() -> PrivatePath {
    PrivatePath::new("fermata-spawn-")
}

/// Records one call, whose `read` returns the lines of its children or the cause of its failure.
pub(crate) fn add(
    path: &Path,
    read: impl FnOnce() -> Result<String, String>,
) -> io::Result<Result<(), String>> {
    let file = open(path, true)?;
    append(&file, BEGIN)?;
    match read() {
        Ok(lines) => append(&file, &(lines + END)).map(Ok),
        Err(cause) => append(&file, &format!("{FAILED}{}", printable(&cause))).map(|()| Err(cause)),
    }
}

fn append(mut file: &File, lines: &str) -> io::Result<()> {
    // Several processes of a command may report at once.
    file.lock()?;
    file.seek(SeekFrom::End(0))?;
    writeln!(file, "{lines}")?;
    file.unlock()
}

/// Validates a user's file, and returns one line for each child.
pub(crate) fn read_input(path: &Path) -> Result<String, String> {
    let text = read_text(path, CHILDREN_BYTES_MAX).map_err(|error| error_chain(&error))?;
    let is_stdin = path == Path::new("-");
    let name = if is_stdin {
        "stdin".into()
    } else {
        path.to_string_lossy()
    };
    // Concatenated files have a byte order mark at the start of each.
    let lines = text
        .lines()
        .map(|it| it.trim_start_matches('\u{feff}').trim());
    let mut valid = String::with_capacity(text.len());
    for (count, (number, line)) in (1..).zip(lines).filter(|it| !it.1.is_empty()).enumerate() {
        parse(line, count).map_err(|cause| format!("{name}, line {number}: {cause}"))?;
        valid.extend([line, "\n"]);
    }
    Ok(valid)
}

/// Parses a child that comes after `count` others.
fn parse(line: &str, count: usize) -> Result<Child, String> {
    if count >= CHILDREN_MAX {
        return Err(format!("a job can have at most {CHILDREN_MAX} children"));
    }
    if line.len() > LINE_BYTES_MAX {
        return Err(format!("a child can have at most {LINE_BYTES_MAX} bytes"));
    }
    let child: Child = decode::parse(line.as_bytes()).map_err(|problem| match problem.field {
        Some(field) if field == "dedup_key" => "a child cannot have a dedup key".to_owned(),
        Some(field) if !problem.detail.contains(&field) => format!("{field}: {}", problem.detail),
        _ => problem.detail.replace(" at line 1 column", " at column"),
    })?;
    id(&child.event).map_err(|allowed| format!("event: {allowed}"))?;
    if let Some(tenant) = &child.tenant {
        key(tenant).map_err(|allowed| format!("tenant: {allowed}"))?;
    }
    match child.params.as_ref().map_or(0, |it| it.as_json().len()) {
        ..=PARAMS_BYTES_MAX => Ok(child),
        bytes => Err(format!(
            "params: {bytes} bytes, and the limit is {PARAMS_BYTES_MAX}"
        )),
    }
}

/// Reads the children of all calls in parts, because they may not fit into memory together.
pub(crate) struct Reader {
    /// Absent if no call has created the file.
    file: Option<BufReader<File>>,
    /// The number of calls that the worker has heard of.
    calls: u64,
    begun: u64,
    ended: u64,
    children: usize,
}

impl Reader {
    pub(crate) fn open(path: &PrivatePath, calls: u64) -> Result<Self, String> {
        let file = match open(path.as_str(), false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened.map_err(|error| format!("{SPAWN_VARIABLE}: {error}"))?),
        };
        let metadata = file.as_ref().and_then(|file| file.metadata().ok());
        if metadata.is_some_and(|it| it.len() > CHILDREN_BYTES_MAX as u64) {
            return Err(format!("they have more than {CHILDREN_BYTES_MAX} bytes"));
        }
        Ok(Self {
            // On a full disk, a call can create the file and write nothing.
            calls: calls.max(file.is_some().into()),
            file: file.map(BufReader::new),
            begun: 0,
            ended: 0,
            children: 0,
        })
    }

    /// Returns the next children, none at the end, or why some are missing.
    pub(crate) fn next_part(&mut self) -> Result<Vec<Child>, String> {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while part.len() < BATCH_JOBS_MAX && bytes < LINE_BYTES_MAX {
            let Some(line) = self.next_line().map_err(|error| error.to_string())? else {
                if self.begun != self.ended || self.ended < self.calls {
                    return Err("a call of `fermata report --spawn` did not finish".to_owned());
                }
                break;
            };
            match (&*line, line.strip_prefix(FAILED)) {
                (_, Some(cause)) => return Err(cause.to_owned()),
                (BEGIN, _) => self.begun += 1,
                (END, _) => self.ended += 1,
                _ => {
                    part.push(parse(&line, self.children)?);
                    self.children += 1;
                    bytes += line.len();
                }
            }
        }
        Ok(part)
    }

    /// A line that is too long is cut, but stays too long.
    fn next_line(&mut self) -> io::Result<Option<String>> {
        let Some(file) = &mut self.file else {
            return Ok(None);
        };
        let mut line = Vec::new();
        let mut limited = file.by_ref().take(LINE_BYTES_MAX as u64 + 1);
        let length = limited.read_until(b'\n', &mut line)?;
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        Ok((length > 0).then(|| String::from_utf8_lossy(line).into_owned()))
    }
}

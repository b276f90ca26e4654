//! The file through which a running command reports its progress, such as `3/180`.
//!
//! It is apart from the report, which may be large, because the worker reads it every second.

use std::io::{self, Write};
use std::path::Path;

use fermata_api::live::Progress;

use super::private_file::{PrivatePath, open, read_all};

/// Holds the path of the file.
pub(crate) const PROGRESS_VARIABLE: &str = "FERMATA_PROGRESS";
const FILE_BYTES_MAX: usize = 256;

pub(crate) fn parse(text: &str) -> Result<Progress, &'static str> {
    let number = |text: &str| text.trim().parse().ok();
    let numbers = text.split_once('/');
    let numbers = numbers.and_then(|(done, total)| number(done).zip(number(total)));
    let (done, total) = numbers.ok_or("expected two whole numbers, such as 3/180")?;
    Ok(Progress { done, total })
}

pub(crate) fn write(path: &Path, Progress { done, total }: Progress) -> io::Result<()> {
    let mut file = open(path, true)?;
    // The fixed length lets one write replace the last, so the worker never sees half of it.
    file.write_all(format!("{done:>20}/{total:<20}\n").as_bytes())
}

/// Returns a function that reads the file. It logs nothing, because it runs repeatedly.
pub(crate) fn probe(path: &PrivatePath) -> impl Fn() -> Option<Progress> + Send + 'static {
    let path = path.as_str().to_owned();
    move || {
        let bytes = read_all(&open(&path, false).ok()?, FILE_BYTES_MAX).ok()?;
        parse(str::from_utf8(&bytes).ok()?).ok()
    }
}

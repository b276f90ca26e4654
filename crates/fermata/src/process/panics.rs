//! Turns a panic of sled into an error that names the damaged file and the remedy.
//!
//! sled panics on some damage to its file, also on its own threads. Release builds cannot unwind, so
//! only the panic hook can report it.

use std::path::{Path, PathBuf};

use fermata_server::member::ReplicaError;

use crate::error::CommandError;
use crate::output::printer::Format;

/// Call this before opening the data directory `data`, or a copy of it in `scratch`.
pub(crate) fn report_as_damage(data: &Path, scratch: Option<PathBuf>, format: Format) {
    let (file, other_hook) = (data.join("state").join("db"), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        let Some(location) = panic.location().filter(|it| is_in_sled(it.file())) else {
            return other_hook(panic);
        };
        let formatted = panic.payload().downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.payload().downcast_ref().copied());
        let first_line = message.and_then(|it| it.lines().next()).unwrap_or("panic");
        let source = Path::new(location.file()).file_name().unwrap_or_default();
        let (source, line) = (source.display(), location.line());
        let error = ReplicaError::Damaged {
            file: file.clone(),
            why: format!("sled cannot read it ({first_line}; {source}:{line})"),
        };
        CommandError::replica(error).print(format);
        if let Some(scratch) = &scratch {
            // The error matters more than a leftover copy.
            let _ = std::fs::remove_dir_all(scratch);
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "returning from the hook would abort"
        )]
        std::process::exit(1);
    }));
}

fn is_in_sled(source: &str) -> bool {
    source
        .split('/')
        .any(|part| part == "sled" || part.starts_with("sled-"))
}

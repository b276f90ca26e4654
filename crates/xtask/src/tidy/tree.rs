//! The files of a workspace, read once.

use std::fs;
use std::io;
use std::path::Path;

use super::source::Source;

/// Generated directories.
const GENERATED: &[&str] = &["target", "node_modules", "__pycache__"];

/// Frozen copies of released examples, which no rule may force to change.
const FROZEN: &str = "/released_examples/";

pub(crate) struct Tree {
    /// Names of the top-level directories.
    pub(super) top_directories: Vec<String>,
    /// All file paths, relative to the root.
    pub(super) paths: Vec<String>,
    /// The Rust files among them.
    pub(super) sources: Vec<Source>,
    /// The manifests among them, with their text.
    pub(crate) manifests: Vec<(String, String)>,
    /// The Markdown files among them, with their text.
    pub(super) pages: Vec<(String, String)>,
    /// The list of files that may sleep in a polling loop.
    pub(super) waits: Option<String>,
}

/// Where [`Tree::waits`] are listed.
pub(super) const WAITS: &str = "crates/xtask/waits.txt";

impl Tree {
    /// The Rust files that contain `text`.
    pub(crate) fn files_containing(&self, text: &str) -> Vec<&str> {
        let sources = self
            .sources
            .iter()
            .filter(|source| source.text.contains(text));
        sources.map(|source| source.path.as_str()).collect()
    }

    pub(crate) fn read(root: &Path) -> io::Result<Tree> {
        let mut tree = Tree {
            top_directories: Vec::new(),
            paths: Vec::new(),
            sources: Vec::new(),
            manifests: Vec::new(),
            pages: Vec::new(),
            waits: None,
        };
        tree.read_directory(root, "")?;
        for path in &tree.paths {
            let text = || fs::read_to_string(root.join(path));
            if path.ends_with(".rs") && !path.contains(FROZEN) {
                tree.sources.push(Source::new(path.clone(), text()?));
            } else if path == "Cargo.toml" || path.ends_with("/Cargo.toml") {
                tree.manifests.push((path.clone(), text()?));
            } else if path == WAITS {
                tree.waits = Some(text()?);
            } else if path.ends_with(".md") {
                tree.pages.push((path.clone(), text()?));
            }
        }
        Ok(tree)
    }

    /// Reads a directory recursively in name order, skipping hidden entries.
    fn read_directory(&mut self, root: &Path, directory: &str) -> io::Result<()> {
        let mut entries: Vec<(String, bool)> = Vec::new();
        for entry in fs::read_dir(root.join(directory))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push((name, entry.file_type()?.is_dir()));
        }
        entries.sort();
        for (name, is_directory) in entries {
            if name.starts_with('.') || GENERATED.contains(&name.as_str()) {
                continue;
            }
            let path = if directory.is_empty() {
                name.clone()
            } else {
                format!("{directory}/{name}")
            };
            if !is_directory {
                self.paths.push(path);
                continue;
            }
            if directory.is_empty() {
                self.top_directories.push(name);
            }
            self.read_directory(root, &path)?;
        }
        Ok(())
    }
}

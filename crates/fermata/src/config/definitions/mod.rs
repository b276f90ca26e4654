//! Reads definitions of all kinds from files. `docs/reference/definitions.md` describes the format.
//!
//! Every syntax is parsed into one tree and passed to the API decoder as JSON. The decoder names
//! the invalid field, and the tree knows that field's line.

mod assignment;
mod definition;
mod files;
mod keys;
mod lint;
mod render;
mod shorthand;
mod size;
mod syntax;
mod tree;
mod zones;

use std::path::{Path, PathBuf};

use fermata_api::excerpt::excerpt;
use fermata_api::params::Params;
use fermata_api::problem::{ErrorCode, ProblemDetails};

pub(crate) use self::assignment::{Assigned, Assignment};
pub(crate) use self::definition::{Definition, Kind, Name};
pub(crate) use self::files::read_text;
pub(crate) use self::keys::Keys;
pub(crate) use self::render::listed_event;
pub(crate) use self::size::{FILE_BYTES_MAX, MIB, json_values};
pub(crate) use self::syntax::Syntax;
use self::tree::{Content, Tree};
use self::zones::Zones;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Format;
use crate::text::json_name;

const SECTIONS: [&str; 8] = [
    "events",
    "quotas",
    "assignments",
    "categories",
    "settings",
    "memory",
    "retention",
    "items",
];
/// The most errors that a command prints about its files.
pub(crate) const ERRORS_MAX: usize = 20;
/// A cluster holds no more definitions of any kind.
const LIST_ITEMS_MAX: usize = 100_000;

/// A valid definition and where it was read.
pub(crate) struct Entry {
    pub(crate) definition: Definition,
    pub(crate) origin: Origin,
}

pub(crate) struct Origin {
    /// The file, and the position in its list.
    pub(crate) place: String,
    tree: Tree,
}

impl Origin {
    /// An error in the file itself.
    pub(crate) fn invalid(&self, problem: ProblemDetails) -> CommandError {
        self.error(problem, false)
    }

    /// An error with which the cluster would reject the definition.
    pub(crate) fn rejected(&self, problem: ProblemDetails) -> CommandError {
        self.error(problem, true)
    }

    /// Whether the file leaves a field to the cluster, such as an event's `enabled`.
    pub(crate) fn omits(&self, field: &str) -> bool {
        self.tree.get(field).is_none()
    }

    pub(crate) fn warn_about_nulls(&self, format: Format) {
        for (field, effect) in lint::nulls_that_change_limits(&self.tree) {
            let place = self.place_of(&field);
            warn(format, &format!("{place}: {field} is null, which {effect}"));
        }
    }

    fn error(&self, problem: ProblemDetails, is_rejection: bool) -> CommandError {
        CommandError::Definition {
            place: self.place_of(problem.field.as_deref().unwrap_or_default()),
            problem: Box::new(problem),
            is_rejection,
        }
    }

    fn place_of(&self, field: &str) -> String {
        format!("{}, line {}", self.place, self.tree.line_of(field))
    }
}

/// Reads files, directories or `-` for stdin, and reports the invalid definitions in them.
pub(crate) fn load(paths: &[PathBuf], format: Format) -> Result<Vec<Entry>, CommandError> {
    let mut files = Vec::new();
    for path in paths {
        files.extend(files::expand(path)?);
    }
    let parts = files.iter().flat_map(|file| {
        each(read(file))
            .flat_map(move |document| each(document.and_then(|it| parts(file, it, format))))
    });
    let mut zones = Zones::default();
    let entries = parts.map(|part| validate(part?, &mut zones, format));
    all_valid(entries, format)
}

/// The items, or the error as the only item.
fn each<T, E>(list: Result<Vec<T>, E>) -> impl Iterator<Item = Result<T, E>> {
    let (items, error) = match list {
        Ok(items) => (items, None),
        Err(error) => (Vec::new(), Some(Err(error))),
    };
    items.into_iter().map(Ok).chain(error)
}

/// Returns the values if there is no error. Otherwise returns the last error and prints the others.
/// Stops after [`ERRORS_MAX`] errors.
pub(crate) fn all_valid<T>(
    results: impl IntoIterator<Item = Result<T, CommandError>>,
    format: Format,
) -> Result<Vec<T>, CommandError> {
    let (mut values, mut errors) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(_) if errors.len() == ERRORS_MAX => {
                warn(
                    format,
                    &format!("only the first {ERRORS_MAX} errors are shown"),
                );
                break;
            }
            Err(error) => errors.push(error),
        }
    }
    // A malformed file decides the exit code.
    errors.sort_by_key(|error| std::cmp::Reverse(error.exit_code()));
    let last = errors.pop();
    for error in errors {
        error.print(format);
    }
    last.map_or(Ok(values), Err)
}

fn malformed(path: &Path, code: ErrorCode, detail: String) -> CommandError {
    CommandError::Definition {
        place: path.display().to_string(),
        problem: Box::new(ProblemDetails::new(code, detail)),
        is_rejection: false,
    }
}

/// The documents in a file.
fn read(path: &Path) -> Result<Vec<Tree>, CommandError> {
    // TOML would keep the carriage returns in multi-line strings.
    let text = read_text(path, FILE_BYTES_MAX)?.replace("\r\n", "\n");
    let error = |code, detail| malformed(path, code, detail);
    let syntax = Syntax::of_path(path).unwrap_or_else(|| Syntax::of_text(&text));
    syntax
        .check_size(&text)
        .map_err(|detail| error(ErrorCode::InvalidRequest, detail))?;
    let code = match syntax {
        Syntax::Json => ErrorCode::InvalidJson,
        Syntax::Toml | Syntax::Yaml => ErrorCode::InvalidRequest,
    };
    let mut documents = syntax.parse(&text).map_err(|detail| error(code, detail))?;
    documents.retain(|document| !document.is_null());
    if documents.is_empty() {
        return Err(error(code, "the file is empty".to_owned()));
    }
    Ok(documents)
}

fn parts(path: &Path, document: Tree, format: Format) -> Result<Vec<(Kind, Origin)>, CommandError> {
    let file = path.display().to_string();
    if document.get("after").is_some_and(|after| !after.is_null()) {
        warn(format, &format!("{file} is only one page of a longer list"));
    }
    split(&file, document).map_err(|detail| malformed(path, ErrorCode::InvalidRequest, detail))
}

/// Finds the definitions in a document.
fn split(file: &str, document: Tree) -> Result<Vec<(Kind, Origin)>, String> {
    let sections = document.fields().iter().map(|(_, section)| section);
    let items: usize = sections
        .chain([&document])
        .map(|list| list.items().len())
        .max()
        .unwrap_or(0);
    if items > LIST_ITEMS_MAX {
        return Err(format!(
            "a list has {items} items, but the limit is {LIST_ITEMS_MAX}"
        ));
    }
    let one = |kind, tree| {
        let place = file.to_owned();
        vec![(kind, Origin { place, tree })]
    };
    let list = |kind: Kind, items: Vec<Tree>| -> Vec<_> {
        let numbered = |(index, tree): (usize, Tree)| {
            let place = format!("{file}, {} {}", json_name(&kind), index + 1);
            (kind, Origin { place, tree })
        };
        items.into_iter().enumerate().map(numbered).collect()
    };
    let has = |name| document.get(name).is_some() && document.get("id").is_none();
    let (has_sections, is_settings) = (SECTIONS.into_iter().any(has), has("universal_limits"));
    let (is_shown_quota, line) = (has("usage"), document.line);
    let sections = match document.content {
        Content::List(items) => return Ok(list(Kind::Event, items)),
        Content::Map(sections) if has_sections => sections,
        Content::Map(mut fields) if is_shown_quota => {
            // `quota show` adds these to the quota.
            fields.retain(|(name, _)| !matches!(name.as_str(), "tenants" | "overrides"));
            let content = Content::Map(fields);
            return Ok(one(Kind::Quota, Tree { line, content }));
        }
        Content::Map(mut fields) if is_settings => {
            // `settings show` adds this to the settings.
            let at = fields
                .iter()
                .position(|(name, _)| name == "failed_retention_s");
            let retention = at.map(|at| Content::Map(vec![fields.remove(at)]));
            let content = Content::Map(fields);
            let mut parts: Vec<_> = one(Kind::Settings, Tree { line, content });
            parts.extend(
                retention
                    .into_iter()
                    .flat_map(|content| one(Kind::Retention, Tree { line, content })),
            );
            return Ok(parts);
        }
        _ => return Ok(one(Kind::Event, document)),
    };
    // In the output of the list commands, only events have a type, and only quotas have usage.
    let is_quota = |item: &Tree| item.get("usage").is_some();
    let is_category = |item: &Tree| item.get("revision").is_some() && item.get("type").is_none();
    let mut parts = Vec::new();
    for (name, Tree { line, content }) in sections {
        parts.extend(match (name.as_str(), content) {
            ("items", Content::List(items)) if items.iter().all(is_quota) => {
                list(Kind::Quota, items)
            }
            ("items", Content::List(items)) if items.iter().all(is_category) => {
                list(Kind::Category, items)
            }
            ("events" | "items", Content::List(items)) => list(Kind::Event, items),
            ("quotas", Content::List(items)) => list(Kind::Quota, items),
            ("assignments", Content::Map(quotas)) => {
                list(Kind::Assignment, assignment::flatten(quotas)?)
            }
            ("categories", Content::List(items)) => list(Kind::Category, items),
            ("settings", content) => one(Kind::Settings, Tree { line, content }),
            ("memory", content) => one(Kind::Memory, Tree { line, content }),
            ("retention", content) => one(Kind::Retention, Tree { line, content }),
            ("after", _) => continue,
            _ => {
                return Err(format!(
                    "invalid section `{}` at line {line}, expected the lists `events`, \
                     `quotas` and `categories`, or the objects `assignments`, `settings`, \
                     `memory` and `retention`",
                    excerpt(&name)
                ));
            }
        });
    }
    Ok(parts)
}

fn validate(
    (kind, mut origin): (Kind, Origin),
    zones: &mut Zones,
    format: Format,
) -> Result<Entry, CommandError> {
    let decoded = Definition::decode(kind, &mut origin.tree);
    let decoded = decoded.map_err(|problem| origin.invalid(problem))?;
    let definition = decoded.normalize().map_err(|it| origin.rejected(it))?;
    zones.check(&definition).map_err(|it| origin.rejected(it))?;
    // The nulls of an assignment matter only if it changes, which `apply` finds out later.
    if kind != Kind::Assignment {
        origin.warn_about_nulls(format);
    }
    Ok(Entry { definition, origin })
}

pub(crate) fn invalid_json(place: &str, error: &impl ToString) -> CommandError {
    CommandError::InvalidInput {
        place: place.to_owned(),
        problem: Box::new(ProblemDetails::new(
            ErrorCode::InvalidJson,
            error.to_string(),
        )),
    }
}

/// Reads the value of `--params`: JSON, `@FILE`, or `-` for stdin.
pub(crate) fn read_params(given: &str) -> Result<Params, CommandError> {
    let json = match given.strip_prefix('@') {
        Some(file) => read_text(Path::new(file), MIB)?,
        None if given == "-" => read_text(Path::new("-"), MIB)?,
        None => given.to_owned(),
    };
    Params::from_json(&json).map_err(|error| invalid_json("--params", &error))
}

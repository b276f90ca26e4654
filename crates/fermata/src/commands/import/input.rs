//! Finds the events, categories and universal limits in the files that xyOps writes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Map, Value};

use crate::config::arguments;
use crate::config::definitions::{FILE_BYTES_MAX, invalid_json, json_values, read_text};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Format;

pub(super) type Object = Map<String, Value>;

/// Plain JSON does not say what it is. A category has none of these fields.
const EVENT_FIELDS: [&str; 5] = ["category", "plugin", "targets", "triggers", "workflow"];
/// An event has none of these. Copy to Clipboard omits the first.
const CATEGORY_FIELDS: [&str; 2] = ["sort_order", "color"];

/// The lists of `job_universal_limits` in xyOps's configuration: for plain jobs, and for workflows.
const UNIVERSAL_LISTS: [&str; 2] = ["default", "workflow"];

/// Limits the documents with definitions, plus the one that is being parsed.
const VALUES_MAX: usize = 1_000_000;

pub(super) struct Item {
    /// The file, kind and id, for messages.
    pub(super) place: String,
    pub(super) fields: Object,
}

impl Item {
    fn nodes(&self) -> impl Iterator<Item = &Value> {
        let graph = self.fields.get("workflow");
        (graph.and_then(|it| it["nodes"].as_array()).into_iter()).flatten()
    }
}

/// The definitions by id.
#[derive(Default)]
pub(super) struct Input {
    pub(super) events: BTreeMap<String, Item>,
    pub(super) categories: BTreeMap<String, Item>,
    /// By the name of their list. Empty if the input lacks the configuration.
    pub(super) universal_limits: BTreeMap<&'static str, Vec<Object>>,
    /// The events that a workflow's nodes run.
    pub(super) step_events: BTreeSet<String>,
    skipped_kinds: BTreeSet<String>,
    values: usize,
}

impl Input {
    pub(super) fn read(paths: &[PathBuf], format: Format) -> Result<Self, CommandError> {
        let mut input = Self::default();
        for path in paths {
            let file = path.display().to_string();
            if path.extension().is_some_and(|extension| extension == "gz") {
                return Err(CommandError::Usage(format!(
                    "{file} is compressed: pipe it through `gunzip -c` and use `-f -`"
                )));
            }
            // Backups have comment lines. Blanking them keeps the line numbers of errors.
            let text = read_text(path, FILE_BYTES_MAX)?;
            let lines = text
                .split_inclusive('\n')
                .map(|line| if line.starts_with('#') { "\n" } else { line });
            let text: String = lines.collect();
            for document in Deserializer::from_str(&text).into_iter() {
                let document = document.map_err(|error| invalid_json(&file, &error))?;
                input.add_document(&file, document, format)?;
            }
        }
        input.move_named_categories();
        let steps = input.events.values().flat_map(Item::nodes);
        let steps = steps.filter_map(|node| node["data"]["event"].as_str());
        input.step_events = steps.map(str::to_owned).collect();
        if !input.skipped_kinds.is_empty() {
            let kinds = Vec::from_iter(std::mem::take(&mut input.skipped_kinds)).join(", ");
            warn(
                format,
                &format!("skipped everything but events and categories: {kinds}"),
            );
        }
        if input.events.is_empty() && input.categories.is_empty() {
            return Err(CommandError::Usage(
                "the input has no xyOps events or categories".to_owned(),
            ));
        }
        Ok(input)
    }

    pub(super) fn universal_limits_for(&self, is_workflow: bool) -> &[Object] {
        let list = UNIVERSAL_LISTS[usize::from(is_workflow)];
        self.universal_limits.get(list).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the document is a configuration. A later one overrides the lists that it has.
    fn add_configuration(
        &mut self,
        file: &str,
        document: &Value,
        format: Format,
    ) -> Result<bool, CommandError> {
        let mut is_configuration = false;
        for list in UNIVERSAL_LISTS {
            // The file of overrides has paths as its keys.
            let path = format!("job_universal_limits.{list}");
            let nested = document["job_universal_limits"].get(list);
            let Some(limits) = document.get(&path).or(nested) else {
                continue;
            };
            let limits = serde_json::from_value(limits.clone()).map_err(|_| {
                let detail = format!("expected `{path}` to be a list of objects");
                invalid(file, problem(&path, detail))
            })?;
            self.universal_limits.insert(list, limits);
            is_configuration = true;
        }
        if let Some(count @ 1..) = document["max_jobs_per_min"].as_u64() {
            let warning = format!(
                "{file}: dropped max_jobs_per_min, which refuses all launches beyond {count} in a minute"
            );
            warn(format, &warning);
        }
        Ok(is_configuration || document.get("max_jobs_per_min").is_some())
    }

    /// Recognizes the categories that have no field of their own kind, by the events and nodes that name them.
    fn move_named_categories(&mut self) {
        let named = self.events.values().flat_map(|item| {
            let of_nodes = item.nodes().map(|node| &node["data"]["category"]);
            of_nodes.chain(item.fields.get("category"))
        });
        for id in BTreeSet::from_iter(named.filter_map(|id| Some(id.as_str()?.to_owned()))) {
            let is_event = |item: &Item| has_any(&item.fields, &EVENT_FIELDS);
            if !self.categories.contains_key(&id) && !self.events.get(&id).is_none_or(is_event) {
                self.categories.extend(self.events.remove_entry(&id));
            }
        }
    }

    fn add_document(
        &mut self,
        file: &str,
        json: &RawValue,
        format: Format,
    ) -> Result<(), CommandError> {
        let values = self.values + json_values(json);
        if values > VALUES_MAX {
            return Err(CommandError::Usage(format!(
                "{file}: the input exceeds the limit of {VALUES_MAX} values; import it in parts"
            )));
        }
        let document =
            serde_json::from_str(json.get()).map_err(|error| invalid_json(file, &error))?;
        if self.add_configuration(file, &document, format)? {
            self.values = values;
            return Ok(());
        }
        let before = self.events.len() + self.categories.len();
        for (kind, value) in contents(&document) {
            self.add(file, kind, value, format)?;
        }
        if self.events.len() + self.categories.len() > before {
            self.values = values;
        }
        Ok(())
    }

    fn add(
        &mut self,
        file: &str,
        kind: &str,
        value: &Value,
        format: Format,
    ) -> Result<(), CommandError> {
        let (kind, items) = match kind {
            "event" | "events" => ("event", &mut self.events),
            "category" | "categories" => ("category", &mut self.categories),
            other => {
                self.skipped_kinds.insert(excerpt(other));
                return Ok(());
            }
        };
        let (Some(fields), Some(id)) = (value.as_object(), id_of(value)) else {
            return Err(invalid(
                file,
                problem(
                    "id",
                    format!("expected every {kind} to be an object with an id or title"),
                ),
            ));
        };
        let place = format!("{file}, {kind} {}", excerpt(&id));
        let mut fields = fields.clone();
        if value["id"] != id {
            warn(format, &format!("{place}: derived the id from the title"));
            fields.insert("id".into(), id.as_str().into());
        }
        arguments::id(&id).map_err(|allowed| invalid(&place, problem("id", allowed)))?;
        if let Some(other) = items.get(&id).filter(|other| other.fields != fields) {
            return Err(invalid(
                &place,
                problem("id", format!("differs from {}", other.place)),
            ));
        }
        items.insert(id, Item { place, fields });
        Ok(())
    }
}

/// Templates and requests that create an event leave the id to xyOps.
fn id_of(value: &Value) -> Option<String> {
    if let Some(id) = value["id"].as_str().filter(|id| !id.is_empty()) {
        return Some(id.to_owned());
    }
    let title = value["title"].as_str()?.to_ascii_lowercase();
    let words = title.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    (!words.is_empty()).then(|| words.join("-"))
}

fn has_any(object: &Object, fields: &[&str]) -> bool {
    fields.iter().any(|field| object.contains_key(*field))
}

/// The objects in a document, each with its kind.
fn contents(document: &Value) -> Vec<(&str, &Value)> {
    let kind_of = |value: &Value| {
        let is_category = (value.as_object())
            .is_some_and(|it| has_any(it, &CATEGORY_FIELDS) && !has_any(it, &EVENT_FIELDS));
        if is_category { "category" } else { "event" }
    };
    if document["type"] == "xypdf" {
        let items = document["items"].as_array().into_iter().flatten();
        return items
            .map(|item| (item["type"].as_str().unwrap_or("untyped"), &item["data"]))
            .collect();
    }
    if let Some(items) = document.as_array().or(document["rows"].as_array()) {
        return items.iter().map(|item| (kind_of(item), item)).collect();
    }
    if let Some(kind) = ["event", "category"]
        .into_iter()
        .find(|kind| document[*kind].is_object())
    {
        return vec![(kind, &document[kind])];
    }
    // A backup stores lists in pages, under keys such as `global/events/0`.
    if let Some(key) = document["key"].as_str() {
        let path = key.trim_start_matches("global/");
        let kind = path.split_once('/').map_or(path, |(kind, _)| kind);
        return match document["value"]["items"].as_array() {
            Some(items) if key.starts_with("global/") => {
                items.iter().map(|item| (kind, item)).collect()
            }
            _ if document["value"]["type"] == "list" => Vec::new(),
            _ => vec![("stored data", document)],
        };
    }
    match (document.get("cmd"), document.get("record")) {
        (Some(_), _) => Vec::new(),
        (_, Some(_)) => vec![("database records", document)],
        _ => vec![(kind_of(document), document)],
    }
}

pub(super) fn problem(field: &str, detail: String) -> ProblemDetails {
    ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field)
}

pub(super) fn invalid(place: &str, problem: ProblemDetails) -> CommandError {
    CommandError::InvalidInput {
        place: place.to_owned(),
        problem: Box::new(problem),
    }
}

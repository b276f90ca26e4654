//! One definition of any kind, and its validation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use fermata_api::decode;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::limits::Limit;
use fermata_api::named_quotas::Quota;
use fermata_api::params::Params;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::settings::{MemoryBudget, Retention, Settings};
use fermata_server::normalize;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::tree::{Content, PARAMS, PARAMS_JSON, Tree, canonical};
use super::{Assignment, lint, shorthand};
use crate::config::arguments;
use crate::text::json_name;

/// Each kind depends only on earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Settings,
    Memory,
    Retention,
    Quota,
    Assignment,
    Category,
    Event,
}

/// Identifies a definition within a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Name {
    pub(crate) kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    /// Set for an assignment, whose `id` is the quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tenant: Option<String>,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&json_name(&self.kind))?;
        self.id
            .iter()
            .chain(&self.tenant)
            .try_for_each(|part| write!(f, " {part}"))
    }
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Definition {
    Settings(Settings),
    Memory(MemoryBudget),
    Retention(Retention),
    Quota(Box<Quota>),
    Assignment(Assignment),
    Category(Category),
    Event(Box<EventDefinition>),
}

impl Definition {
    pub(super) fn decode(kind: Kind, tree: &mut Tree) -> Result<Self, ProblemDetails> {
        tree.normalize_integers();
        unquote_params(tree)?;
        let definition = match kind {
            Kind::Settings => return decode_tree(tree).map(Self::Settings),
            Kind::Memory => return decode_tree(tree).map(Self::Memory),
            Kind::Retention => return decode_tree(tree).map(Self::Retention),
            Kind::Assignment => return decode_tree(tree).map(Self::Assignment),
            Kind::Quota => {
                shorthand::expand(tree, "", false)?;
                Self::Quota(decode_tree(tree)?)
            }
            Kind::Category => Self::Category(decode_tree(tree)?),
            Kind::Event => Self::Event(decode_tree(tree)?),
        };
        let (field, required, parse): (_, _, fn(&str) -> _) = match kind {
            Kind::Quota => ("name", "a name", arguments::key),
            _ => ("id", "an id", arguments::id),
        };
        let detail = match definition.name().id {
            None => format!("every {} in a file must have {required}", json_name(&kind)),
            Some(id) => match parse(&id) {
                Ok(_) => return Ok(definition),
                Err(allowed) => format!("invalid {field}: got {id:?}, {allowed}"),
            },
        };
        Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field))
    }

    /// Applies the server's own validation and defaults.
    pub(super) fn normalize(self) -> Result<Self, ProblemDetails> {
        match self {
            Self::Settings(settings) => normalize::cluster_settings(settings).map(Self::Settings),
            Self::Memory(_) | Self::Retention(_) => Ok(self),
            Self::Assignment(assignment) => assignment.normalize().map(Self::Assignment),
            Self::Quota(quota) => normalize::quota_definition(*quota)
                .map(Box::new)
                .map(Self::Quota),
            Self::Category(category) => {
                normalize::category_definition(category).map(Self::Category)
            }
            Self::Event(mut event) => {
                // Their limit is a cluster setting, so they are checked later.
                let params = event.params.take();
                *event = normalize::event_definition(*event)?;
                event.params = params;
                Ok(Self::Event(event))
            }
        }
    }

    pub(crate) fn name(&self) -> Name {
        let (kind, id) = match self {
            Self::Settings(_) => (Kind::Settings, None),
            Self::Memory(_) => (Kind::Memory, None),
            Self::Retention(_) => (Kind::Retention, None),
            Self::Quota(quota) => (Kind::Quota, quota.name.clone()),
            Self::Assignment(assignment) => (Kind::Assignment, Some(assignment.quota.clone())),
            Self::Category(category) => (Kind::Category, category.id.clone()),
            Self::Event(event) => (Kind::Event, event.id.clone()),
        };
        let tenant = match self {
            Self::Assignment(assignment) => Some(assignment.tenant.clone()),
            _ => None,
        };
        Name { kind, id, tenant }
    }

    /// Sets the revision and returns the previous one.
    pub(crate) fn replace_revision(&mut self, new: Option<u64>) -> Option<u64> {
        match self {
            Self::Settings(Settings { revision, .. })
            | Self::Category(Category { revision, .. }) => std::mem::replace(revision, new),
            Self::Quota(quota) => std::mem::replace(&mut quota.revision, new),
            Self::Event(event) => std::mem::replace(&mut event.revision, new),
            Self::Memory(_) | Self::Retention(_) | Self::Assignment(_) => None,
        }
    }

    pub(crate) fn limits(&self) -> Vec<&Limit> {
        match self {
            Self::Settings(settings) => {
                let universal = &settings.universal_limits;
                universal
                    .default
                    .iter()
                    .chain(&universal.workflow)
                    .collect()
            }
            Self::Memory(_) | Self::Retention(_) | Self::Quota(_) | Self::Assignment(_) => {
                Vec::new()
            }
            Self::Category(category) => category.limits.iter().collect(),
            Self::Event(event) => {
                let of_nodes = event.nodes.iter().flat_map(|node| &node.limits);
                event.limits.iter().chain(of_nodes).collect()
            }
        }
    }

    /// The names of the fields whose values differ, ignoring how parameters are formatted.
    pub(crate) fn changed_fields(&self, other: &Self) -> Vec<String> {
        let (one, two) = (self.fields(), other.fields());
        let differs = |name: &&String| match (one.get(*name), two.get(*name)) {
            (Some(one), Some(two)) => {
                one.get() != two.get() && canonical(one.get()) != canonical(two.get())
            }
            _ => true,
        };
        let names: BTreeSet<_> = one.keys().chain(two.keys()).collect();
        names.into_iter().filter(differs).cloned().collect()
    }

    fn fields(&self) -> BTreeMap<String, Box<RawValue>> {
        // Every kind is a JSON object, so this cannot fail.
        let json = serde_json::to_string(self);
        json.and_then(|json| serde_json::from_str(&json))
            .unwrap_or_default()
    }
}

fn decode_tree<T: DeserializeOwned>(tree: &Tree) -> Result<T, ProblemDetails> {
    decode::parse(tree.to_json().as_bytes()).map_err(|problem| {
        let fields = lint::unsupported::<T>(tree);
        // For a single field, the decoder's message lists the alternatives.
        let [first, _, ..] = &fields[..] else {
            return problem;
        };
        let mut detail = format!("unsupported fields: {}", fields.join(", "));
        if tree.get("plugin").or(tree.get("triggers")).is_some() {
            detail += "; convert xyOps files with `fermata event import --from xyops`";
        }
        ProblemDetails::new(ErrorCode::UnknownField, detail).with_field(first.as_str())
    })
}

fn unquote_params(tree: &mut Tree) -> Result<(), ProblemDetails> {
    let Content::Map(fields) = &mut tree.content else {
        return Ok(());
    };
    for (_, nodes) in fields.iter_mut().filter(|(key, _)| key == "nodes") {
        if let Content::List(nodes) = &mut nodes.content {
            nodes.iter_mut().try_for_each(unquote_params)?;
        }
    }
    for (key, value) in fields.iter_mut().filter(|(key, _)| key == PARAMS_JSON) {
        let Some(json) = value
            .string()
            .filter(|json| Params::from_json(json).is_ok())
        else {
            let problem =
                ProblemDetails::new(ErrorCode::InvalidJson, "expected JSON text in a string");
            return Err(problem.with_field(PARAMS_JSON));
        };
        PARAMS.clone_into(key);
        value.content = Content::Json(json);
    }
    Ok(())
}

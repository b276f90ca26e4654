//! Writes definitions so that reading them back gives the same values.

use fermata_api::events::EventDefinition;
use serde::Serialize;
use serde_json::value::RawValue;

use super::syntax::Syntax;
use super::tree::{Content, PARAMS, PARAMS_JSON, Tree, canonical};
use crate::error::CommandError;

/// An item of a file's `events` list. Without `enabled: true`, the file never undoes `event disable`.
pub(crate) fn listed_event(
    event: &EventDefinition,
    omits_enabled: bool,
) -> Result<Box<RawValue>, CommandError> {
    // Editing the text keeps the order of the fields, and the parameters as they were written. The two
    // lists only indent it as in the file.
    let edited = serde_json::to_string_pretty(&[[event]]).and_then(|mut json| {
        if event.enabled && omits_enabled {
            json = json.replacen("\n      \"enabled\": true,", "", 1);
        }
        RawValue::from_string(json.trim_matches(['[', ']', ' ', '\n']).to_owned())
    });
    edited.map_err(|error| CommandError::Failed(error.to_string().into()))
}

impl Syntax {
    /// Renders one definition, or an object with an `events` list.
    pub(crate) fn render(self, value: &impl Serialize) -> Result<String, CommandError> {
        let json = serde_json::to_string_pretty(value).map_err(|error| error.to_string());
        json.and_then(|json| self.convert(json))
            .map_err(|message| CommandError::Failed(message.into()))
    }

    fn convert(self, json: String) -> Result<String, String> {
        if self == Self::Json {
            return Ok(json + "\n");
        }
        let mut tree = Self::Json.parse(&json)?.pop().ok_or("nothing to write")?;
        self.protect_params(&mut tree);
        self.write(&tree)
    }

    fn write(self, tree: &Tree) -> Result<String, String> {
        match self {
            Self::Json => Ok(tree.to_json()),
            Self::Toml => toml::to_string(tree).map_err(|error| error.to_string()),
            Self::Yaml => serde_saphyr::to_string(tree).map_err(|error| error.to_string()),
        }
    }

    /// Turns parameters into `params_json` where this syntax would change them.
    fn protect_params(self, tree: &mut Tree) {
        let Content::Map(fields) = &mut tree.content else {
            return;
        };
        for (key, value) in fields {
            if key == PARAMS && !self.can_hold(value) {
                PARAMS_JSON.clone_into(key);
                value.content = Content::scalar(value.to_json());
            } else if let Content::List(items) = &mut value.content {
                items.iter_mut().for_each(|item| self.protect_params(item));
            }
        }
    }

    fn can_hold(self, params: &Tree) -> bool {
        // Nested as deeply as a node's in an export, because parsers limit the depth.
        let nest = |tree, _| Tree {
            line: 0,
            content: Content::Map(vec![(PARAMS.to_owned(), tree)]),
        };
        let tree = (0..5).fold(params.clone(), nest);
        let read = self.write(&tree).and_then(|text| self.parse(&text));
        matches!(read.as_deref(), Ok([read]) if canonical(&read.to_json()) == canonical(&tree.to_json()))
    }
}

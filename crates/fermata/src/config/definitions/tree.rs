//! A parsed document of any syntax, with line numbers and fields in their written order.

use std::collections::BTreeMap;

use serde::ser::Error;
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// The field whose content belongs to the user and is never interpreted.
pub(super) const PARAMS: &str = "params";
/// The same as JSON text in a string, for values that TOML or YAML cannot hold exactly.
pub(super) const PARAMS_JSON: &str = "params_json";

#[derive(Clone, Debug)]
pub(super) struct Tree {
    pub(super) line: usize,
    pub(super) content: Content,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    /// JSON text: a scalar, or parameters as they were written.
    Json(String),
    List(Vec<Tree>),
    Map(Vec<(String, Tree)>),
}

impl Content {
    pub(super) fn scalar(value: impl Into<Value>) -> Self {
        Self::Json(value.into().to_string())
    }
}

impl Tree {
    pub(super) fn fields(&self) -> &[(String, Tree)] {
        match &self.content {
            Content::Map(fields) => fields,
            _ => &[],
        }
    }

    pub(super) fn items(&self) -> &[Tree] {
        match &self.content {
            Content::List(items) => items,
            _ => &[],
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Tree> {
        let mut fields = self.fields().iter();
        fields.find_map(|(key, value)| (key == name).then_some(value))
    }

    pub(super) fn string(&self) -> Option<String> {
        serde_json::from_str(&self.to_json()).ok()
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(&self.content, Content::Json(json) if json == "null")
    }

    /// The line of a path such as `limits[0].amount`, or of as much of it as exists.
    pub(super) fn line_of(&self, path: &str) -> usize {
        let mut tree = self;
        for step in path.split(['.', '[']) {
            let index = step
                .strip_suffix(']')
                .and_then(|it| it.parse::<usize>().ok());
            match index.map_or_else(|| tree.get(step), |index| tree.items().get(index)) {
                Some(child) => tree = child,
                None => break,
            }
        }
        tree.line
    }

    pub(super) fn to_json(&self) -> String {
        match &self.content {
            Content::Json(json) => json.clone(),
            Content::List(items) => list(items.iter().map(Self::to_json)),
            Content::Map(fields) => object(fields.iter().map(|(key, it)| (&**key, it.to_json()))),
        }
    }

    /// Rewrites numbers such as `5.0` and `1e3` as integers, except in parameters.
    pub(super) fn normalize_integers(&mut self) {
        const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
        match &mut self.content {
            Content::Json(json) => {
                if let Ok(number) = json.parse::<f64>()
                    && number.fract() == 0.0
                    && number.abs() < EXACT_MAX
                {
                    *json = (number as i64).to_string();
                }
            }
            Content::List(items) => items.iter_mut().for_each(Self::normalize_integers),
            Content::Map(fields) => {
                for (_, value) in fields.iter_mut().filter(|(key, _)| key != PARAMS) {
                    value.normalize_integers();
                }
            }
        }
    }
}

impl Serialize for Tree {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.content {
            Content::Json(json) => {
                let value: Value = serde_json::from_str(json).map_err(S::Error::custom)?;
                value.serialize(serializer)
            }
            Content::List(items) => serializer.collect_seq(items),
            Content::Map(fields) => serializer.collect_map(fields.iter().map(|it| (&it.0, &it.1))),
        }
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

pub(super) fn object<'a>(fields: impl Iterator<Item = (&'a str, String)>) -> String {
    let fields = fields.map(|(key, json)| format!("{}:{json}", Value::from(key)));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

/// Removes differences in whitespace, key order and escapes. Numbers keep their digits, which a
/// [`Value`] would round.
pub(super) fn canonical(json: &str) -> String {
    if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) {
        object(fields.iter().map(|(key, it)| (&**key, canonical(it.get()))))
    } else if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json) {
        list(items.iter().map(|item| canonical(item.get())))
    } else if let Ok(text) = serde_json::from_str::<String>(json) {
        Value::from(text).to_string()
    } else {
        json.to_owned()
    }
}

//! Lets the rates of a quota be written as on the command line: `tokens=90k/1m`, `count: 200M` or `none`.

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_ids::amount::MONEY;

use super::tree::{Content, Tree};
use crate::config::count::{count, money};
use crate::config::quota_rate::{lifted_rate, quota_rate};

/// Rewrites the rates of a quota, of its `per_tenant` and of its plans as the API has them.
pub(super) fn expand(tree: &mut Tree, path: &str, is_plan: bool) -> Result<(), ProblemDetails> {
    let Content::Map(fields) = &mut tree.content else {
        return Ok(());
    };
    if is_plan {
        collect_lifted(fields, path, tree.line)?;
    } else {
        fields.retain(|(name, value)| {
            !(is_none(value) && (name == "max" || (name == "queue" && !path.is_empty())))
        });
    }
    for (name, value) in fields {
        match &mut value.content {
            Content::List(rates) if name == "rates" => {
                for (position, rate) in rates.iter_mut().enumerate() {
                    expand_rate(rate, &format!("{path}rates[{position}]"))?;
                }
            }
            _ => expand(value, &format!("{path}{name}."), path == "plans.")?,
        }
    }
    Ok(())
}

fn is_none(value: &Tree) -> bool {
    value.string().as_deref() == Some("none")
}

/// Moves a plan's `max: none`, `queue: none` and rates such as `tokens=none/month` into its list `none`.
fn collect_lifted(
    fields: &mut Vec<(String, Tree)>,
    path: &str,
    line: usize,
) -> Result<(), ProblemDetails> {
    let bounds = fields.extract_if(.., |(name, value)| {
        matches!(&**name, "max" | "queue") && is_none(value)
    });
    let mut lifted = Vec::from_iter(bounds.map(|(name, _)| name));
    for (name, value) in &mut *fields {
        if let ("rates", Content::List(rates)) = (&**name, &mut value.content) {
            let parse = |rate: &Tree| {
                rate.string()
                    .and_then(|text| Some((lifted_rate(&text)?, text)))
            };
            for (name, text) in rates.iter().filter_map(parse) {
                lifted.push(
                    name.map_err(|allowed| invalid(&format!("{path}rates"), &text, &allowed))?,
                );
            }
            rates.retain(|rate| parse(rate).is_none());
        }
    }
    let lifted = lifted.into_iter().map(|name| Tree {
        line,
        content: Content::scalar(name),
    });
    match fields.iter_mut().find(|(name, _)| name == "none") {
        Some((
            _,
            Tree {
                content: Content::List(listed),
                ..
            },
        )) => listed.extend(lifted),
        Some(_) => {}
        None => fields.push((
            "none".to_owned(),
            Tree {
                line,
                content: Content::List(lifted.collect()),
            },
        )),
    }
    Ok(())
}

fn expand_rate(rate: &mut Tree, path: &str) -> Result<(), ProblemDetails> {
    if let Some(text) = rate.string() {
        let parsed = quota_rate(&text).map_err(|allowed| invalid(path, &text, &allowed))?;
        rate.content = Content::scalar(serde_json::json!(parsed));
    }
    let (unit, line) = (rate.get("unit").map(Tree::string), rate.line);
    let Content::Map(fields) = &mut rate.content else {
        return Ok(());
    };
    let mut is_money = unit
        .as_ref()
        .is_some_and(|unit| unit.as_deref() == Some(MONEY));
    for field in ["count", "burst"] {
        let Some((_, value)) = fields.iter_mut().find(|(name, _)| name == field) else {
            continue;
        };
        let Some(text) = value.string() else { continue };
        // A rate without a unit counts money only if its `count` is in dollars.
        let amount = money(&text, 1).filter(|_| is_money || (unit.is_none() && field == "count"));
        is_money |= amount.is_some();
        let number = amount.unwrap_or_else(|| count(&text, 1));
        value.content = Content::scalar(
            number.map_err(|allowed| invalid(&format!("{path}.{field}"), &text, &allowed))?,
        );
    }
    if is_money && unit.is_none() {
        fields.push((
            "unit".to_owned(),
            Tree {
                line,
                content: Content::scalar(MONEY),
            },
        ));
    }
    Ok(())
}

fn invalid(field: &str, given: &str, allowed: &str) -> ProblemDetails {
    let detail = format!("invalid {field}: got {:?}, {allowed}", excerpt(given));
    ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field)
}

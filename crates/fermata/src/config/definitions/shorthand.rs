//! Lets the rates of a quota be written as on the command line: `tokens=90k/1m`, or `count: 200M`.

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_ids::amount::MONEY;

use super::tree::{Content, Tree};
use crate::config::count::{count, money};
use crate::config::quota_rate::quota_rate;

/// Rewrites the rates of a quota, of its `per_tenant` and of its plans as the API has them.
pub(super) fn expand(tree: &mut Tree, path: &str) -> Result<(), ProblemDetails> {
    let Content::Map(fields) = &mut tree.content else {
        return Ok(());
    };
    for (name, value) in fields {
        match &mut value.content {
            Content::List(rates) if name == "rates" => {
                for (position, rate) in rates.iter_mut().enumerate() {
                    expand_rate(rate, &format!("{path}rates[{position}]"))?;
                }
            }
            _ => expand(value, &format!("{path}{name}."))?,
        }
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

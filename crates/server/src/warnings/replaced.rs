//! Names the override that a new one has replaced, which may have been somebody else's.

use fermata_api::quota_controls::LimitOverride;
use fermata_api::warnings::EditWarning;
use fermata_ids::amount::with_unit;

use crate::convert::pauses::noted;

const CODE: &str = "replaces_override";

/// `before` and `after` describe the overrides of the pool or bucket `id`.
pub(crate) fn of_scope(id: &str, before: Option<&str>, after: Option<&str>) -> Option<EditWarning> {
    let old = before.filter(|_| before != after)?;
    let message =
        format!("this replaced an override of {id}: {old}; it is not restored afterwards");
    Some(EditWarning::new(CODE, message))
}

/// One warning for each limit of a quota whose override has changed.
pub(crate) fn of_quota(before: &[LimitOverride], after: &[LimitOverride]) -> Vec<EditWarning> {
    let is_replaced = |old: &&LimitOverride| {
        after.iter().any(|new| {
            let is_same_limit = (&new.tenant, &new.rate) == (&old.tenant, &old.rate);
            let is_same_value = (new.value, new.window_s) == (old.value, old.window_s);
            let has_same_spec = (new.expires_at, &new.note) == (old.expires_at, &old.note);
            is_same_limit && !(is_same_value && has_same_spec)
        })
    };
    let warning = |old| EditWarning::new(CODE, describe(old));
    before.iter().filter(is_replaced).map(warning).collect()
}

fn describe(old: &LimitOverride) -> String {
    let value = match &old.rate {
        Some(rate) => {
            let length = match (rate.period, old.window_s.or(rate.per_seconds)) {
                (Some(period), _) => format!("{period:?}").to_lowercase(),
                (None, seconds) => format!("{} s", seconds.unwrap_or_default()),
            };
            format!("{} per {length}", with_unit(&rate.unit, old.value))
        }
        None => format!("max {}", old.value),
    };
    let by = old.author.as_ref().map(|author| format!(" by {author}"));
    let end = old.expires_at.map(|at| at.to_string());
    format!(
        "this replaced an override{}: {value}, until {}{}; it is not restored afterwards",
        by.unwrap_or_default(),
        end.as_deref().unwrap_or("it is cleared"),
        noted(old.note.as_deref().unwrap_or_default())
    )
}

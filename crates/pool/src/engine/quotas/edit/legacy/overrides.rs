//! Before format 5, `max` and the first rate share one override, which stays with its ID (S90, S124).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::model::attribute::Attribute;
use crate::model::command::Command;
use crate::model::definitions::Override;
use crate::model::limits::{AMOUNT_MAX, COUNT_MAX, InvalidField, within};
use crate::model::named_quota::{Quota, pool_of};
use crate::model::outcome::Refusal;
use crate::model::quota_controls::QuotaOverride;
use crate::model::time::Instant;
use crate::parts::gates::Gates;
use crate::parts::windows::Windows;

/// The overrides of single windows that the request amounts to on format 4.
pub(crate) fn override_steps(
    gates: Gates<'_>,
    request: &QuotaOverride,
) -> Result<Vec<Command>, Refusal> {
    let quota = &gates.definitions.quota_named(&request.quota)?.1.quota;
    request
        .check(gates.definitions.rates_of(quota, request.tenant.as_deref()))
        .map_err(Refusal::Invalid)?;
    let state = pool_of(&quota.name);
    check_shared_expiry(gates, quota, request)?;
    let mut counts = BTreeMap::new();
    if let Some(max) = request.max {
        within("max", max.into(), 0, AMOUNT_MAX).map_err(Refusal::Invalid)?;
        counts.insert(state.clone(), None);
    }
    for rate in &request.rates {
        within("count", rate.count, 0, COUNT_MAX).map_err(Refusal::Invalid)?;
        counts.insert(
            quota.window_id(rate, request.tenant.as_deref()),
            Some(rate.count),
        );
    }
    gates
        .windows
        .check_override_room(counts.keys().map(String::as_str))?;
    let steps = counts.into_iter().map(|(id, count)| {
        // `max` and the first rate share the pool's override, so keep the one that is not named.
        let old = gates.windows.override_of(&id).cloned().unwrap_or_default();
        let keeps_note = request.note.is_empty() && old.expires_at == request.expires_at;
        let r#override = Override {
            count: None,
            window_s: old.window_s.filter(|_| count.is_none()),
            amount: request.max.filter(|_| id == state).or(old.amount),
            expires_at: request.expires_at,
            note: if keeps_note {
                old.note
            } else {
                request.note.clone()
            },
        };
        let count = count
            .or(gates.windows.override_count(&id))
            .map(Attribute::Count);
        let scope = id.into();
        Command::PutOverride {
            scope,
            sizes: r#override,
        }
        .with(Vec::from_iter(count))
    });
    Ok(steps.collect())
}

/// `max` and the first rate have one expiry, so overriding one of them must not end the other's
/// override early, or prolong it.
fn check_shared_expiry(
    gates: Gates<'_>,
    quota: &Quota,
    request: &QuotaOverride,
) -> Result<(), Refusal> {
    let old = gates.windows.override_of(&pool_of(&quota.name));
    let (Some(old), Some(first), None) = (old, quota.rates.first(), &request.tenant) else {
        return Ok(());
    };
    let names_first = request.rates.iter().any(|rate| rate.has_window_of(first));
    let other = match (request.max.is_some(), names_first) {
        _ if old.expires_at == request.expires_at => return Ok(()),
        (true, false) if old.count.is_some() || old.window_s.is_some() => first.name(),
        (false, true) if old.amount.is_some() => "max".into(),
        _ => return Ok(()),
    };
    let end = |at: Option<Instant>| at.map_or("no expiry".into(), |at| format!("{at}"));
    let allowed = format!(
        "{}, because the override of {other} must end at the same time; or override {other} too",
        end(old.expires_at)
    );
    Err(Refusal::Invalid(InvalidField::new(
        "expires_at",
        end(request.expires_at),
        allowed,
    )))
}

/// Rejects an edit after which an override would apply to another rate or unit.
pub(crate) fn check_overrides_stay(
    windows: &Windows,
    old: &Quota,
    new: &Quota,
) -> Result<(), Refusal> {
    let rates = new.rates.iter();
    let kept = rates.filter(|rate| old.rates.iter().any(|it| it.has_window_of(rate)));
    let ids = kept.map(|rate| [old.window_id(rate, None), new.window_id(rate, None)]);
    let moved = ids.filter(|[before, after]| before != after).flatten();
    let firsts = old.rates.first().zip(new.rates.first());
    let has_new_unit = firsts.is_some_and(|(before, after)| before.unit != after.unit);
    let mut affected = moved.chain(has_new_unit.then(|| pool_of(&new.name)));
    if !affected.any(|id| windows.named_rate_override(&id).is_set()) {
        return Ok(());
    }
    let given = "another first rate, while the old or the new one has an override";
    let allowed = "the same first rate, or clear its override first";
    Err(Refusal::Invalid(InvalidField::new("rates", given, allowed)))
}

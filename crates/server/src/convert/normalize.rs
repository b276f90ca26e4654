//! The functions of [`crate::normalize`].

use std::borrow::Cow;

use anstream::adapter::strip_str;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::named_quotas::Quota;
use fermata_api::problem::ProblemDetails;
use fermata_api::settings::Settings;
pub use fermata_pool::memory::BUDGET_BYTES_DEFAULT;
pub use fermata_pool::named_quota::PLANS_MAX;
pub use fermata_pool::query::FAILED_RETENTION_S_DEFAULT;
use fermata_pool::query::Stored;
use fermata_pool::triggers::EventTriggers;

use crate::convert::{from_api, named_quotas, to_api, triggers, workflows};

/// Gives a cron expression single spaces, so that an edit of the spacing alone does not restart its schedule.
#[must_use]
pub fn cron_expression(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// Normalizes an event, which must have an id. Only the leader can tell whether a time zone exists.
///
/// # Errors
/// The problem with which a node would reject it.
pub fn event_definition(event: EventDefinition) -> Result<EventDefinition, ProblemDetails> {
    let (id, revision) = (event.id.clone().unwrap_or_default(), event.revision);
    let inherit_rates = event.inherit_rates.filter(|inherits| !inherits);
    let (queue_timeout_s, max) = (event.queue_timeout_s, event.max);
    let attributes = from_api::event_attributes(&event)?;
    let event = from_api::event(event, &id)?;
    from_api::check_event_attributes(&event, &attributes)?;
    let mut event = to_api::event_fields(&stored(&event));
    triggers::show(EventTriggers::of(&attributes), &mut event);
    workflows::show(&attributes, &mut event);
    event.inherit_rates = inherit_rates;
    event.queue_timeout_s = queue_timeout_s;
    event.max = max;
    event.revision = revision;
    Ok(event)
}

/// Normalizes a quota, which must have a name. Only the leader can tell whether a time zone exists.
///
/// # Errors
/// The problem with which a node would reject it.
pub fn quota_definition(quota: Quota) -> Result<Quota, ProblemDetails> {
    let (name, revision) = (quota.name.clone().unwrap_or_default(), quota.revision);
    let mut quota = named_quotas::definition(&named_quotas::stored(quota, &name)?);
    quota.revision = revision;
    Ok(quota)
}

/// Normalizes a category, which must have an id.
///
/// # Errors
/// The problem with which a node would reject it.
pub fn category_definition(category: Category) -> Result<Category, ProblemDetails> {
    let (id, revision) = (category.id.clone().unwrap_or_default(), category.revision);
    let category = to_api::category(&stored(&from_api::category(category, &id)?));
    Ok(Category {
        revision,
        ..category
    })
}

/// Normalizes the settings.
///
/// # Errors
/// The problem with which a node would reject them.
pub fn cluster_settings(settings: Settings) -> Result<Settings, ProblemDetails> {
    let revision = settings.revision;
    let settings = to_api::settings(&stored(&from_api::settings(settings)?));
    Ok(Settings {
        revision,
        ..settings
    })
}

fn stored<T>(definition: &T) -> Stored<'_, T> {
    Stored {
        definition,
        revision: 0,
    }
}

/// Removes the terminal escape sequences from a job's output.
#[must_use]
pub fn without_escapes(output: &str) -> Cow<'_, str> {
    const ESCAPE: char = '\u{1b}';
    if !output.contains(ESCAPE) {
        return Cow::Borrowed(output);
    }
    // Line by line, or a sequence that never ends would swallow the error after it.
    let lines = output.split('\n').map(|line| strip_str(line).to_string());
    Cow::Owned(Vec::from_iter(lines).join("\n"))
}

/// The end of a text, cut between characters.
pub(crate) fn last_bytes(text: &str, bytes_max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(bytes_max))..]
}

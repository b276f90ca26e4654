//! Validates definitions without a cluster, and returns them as a `GET` would after a `PUT`.
//!
//! Rules that depend on the cluster, such as whether a category exists, are not checked. The
//! `revision` is returned unchanged.

use fermata_api::events::{Category, Event};
use fermata_api::limits::Limit;
use fermata_api::problem::Problem;
use fermata_api::settings::Settings;
pub use fermata_pool::format::{HTTPS_START_ACTIONS, QUOTAS};
pub use fermata_pool::memory::BUDGET_BYTES_DEFAULT;
use fermata_pool::query::Stored;

use crate::convert::{from_api, to_api};

/// Normalizes an event, which must have an id.
///
/// # Errors
/// The problem with which a node would reject it.
pub fn event(event: Event) -> Result<Event, Problem> {
    let (id, revision) = (event.id.clone().unwrap_or_default(), event.revision);
    let event = to_api::event(&stored(&from_api::event(event, &id)?));
    Ok(Event { revision, ..event })
}

/// Normalizes a category, which must have an id.
///
/// # Errors
/// The problem with which a node would reject it.
pub fn category(category: Category) -> Result<Category, Problem> {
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
pub fn settings(settings: Settings) -> Result<Settings, Problem> {
    let revision = settings.revision;
    let settings = to_api::settings(&stored(&from_api::settings(settings)?));
    Ok(Settings {
        revision,
        ..settings
    })
}

/// The field of this limit that needs format [`QUOTAS`], and its maximum in earlier formats.
#[must_use]
pub fn large_count(limit: &Limit) -> Option<(&'static str, u64)> {
    let (field, _, most) = from_api::limit(limit.clone()).kind.large_count()?;
    Some((field, most))
}

fn stored<T>(definition: &T) -> Stored<'_, T> {
    Stored {
        definition,
        revision: 0,
    }
}

//! The functions of [`crate::normalize`] that take or return released types.

use fermata_api::events::{Category, Event};
use fermata_api::problem::Problem;
use fermata_api::settings::Settings;

use crate::convert::normalize::{category_definition, cluster_settings, event_definition};

/// Like [`event_definition`], with the released types.
///
/// # Errors
/// The problem with which a node would reject the event.
pub fn event(event: Event) -> Result<Event, Problem> {
    Ok(event_definition(event.into())?.into())
}

/// Like [`category_definition`], with the released error type.
///
/// # Errors
/// The problem with which a node would reject the category.
pub fn category(category: Category) -> Result<Category, Problem> {
    Ok(category_definition(category)?)
}

/// Like [`cluster_settings`], with the released error type.
///
/// # Errors
/// The problem with which a node would reject the settings.
pub fn settings(settings: Settings) -> Result<Settings, Problem> {
    Ok(cluster_settings(settings)?)
}

//! Converts a task's settings to their stored form and back, and names its versions (S251).

use fermata_api::events::EventDefinition;
use fermata_api::problem::ProblemDetails;
use fermata_pool::limits::{InvalidField, Limit};
use fermata_pool::task::{TaskSettings, VersionId, WorkerTasks};
use sha2::{Digest, Sha256};

use super::tasks::{Setting, Settings};
use super::{from_api, to_api};

pub(crate) fn stored(settings: &Settings) -> TaskSettings {
    let event = settings.stored_in(EventDefinition::default());
    let has = |test: fn(&Setting) -> bool| settings.iter().any(test);
    TaskSettings {
        has_retry_delay: has(|it| matches!(it, Setting::RetryDelay(_))),
        priority: has(|it| matches!(it, Setting::Priority(_))).then_some(event.priority.get()),
        max: event.max,
        schedule: Vec::from_iter(event.expressions().iter().map(|it| it.as_str().into())),
        time_zone: event.time_zone.flatten().map(Into::into),
        notify: event.notify.flatten().map(Into::into),
        limits: from_api::limits_with_quota(event.limits, event.quota),
    }
}

pub(crate) fn settings(stored: &TaskSettings) -> Settings {
    let mut event = EventDefinition::default();
    event.limits = stored.limits.iter().filter_map(to_api::limit).collect();
    event.quota = (stored.limits.iter().find_map(Limit::quota_name)).map(Into::into);
    event.max = stored.max;
    event.schedule = Some(Some(
        stored.schedule.iter().map(ToString::to_string).collect(),
    ));
    event.time_zone = Some(stored.time_zone.as_deref().map(Into::into));
    event.notify = Some(stored.notify.as_deref().map(Into::into));
    event.priority = to_api::priority(stored.priority.unwrap_or(0));
    let mut settings = Settings::of(&event);
    settings.retain(|setting| match setting {
        Setting::Priority(_) => stored.priority.is_some(),
        Setting::RetryDelay(_) => stored.has_retry_delay,
        _ => true,
    });
    settings
}

/// Records store it. If it changed between releases, each running version would count as the newest at its next start.
pub(crate) fn id(name: &str, signature: &str, settings: &Settings) -> VersionId {
    let settings = Vec::from_iter(settings.iter().map(|it| (it.name(), it.to_string())));
    let hash = Sha256::digest(serde_json::json!([name, signature, settings]).to_string());
    hash.first_chunk().map_or(0, |it| u64::from_le_bytes(*it))
}

pub(crate) fn text(id: VersionId) -> String {
    format!("{id:016x}")
}

/// The versions in a worker's registration, if it has any.
pub(crate) fn of_worker(
    versions: &[String],
    may_edit: bool,
) -> Result<Option<WorkerTasks>, ProblemDetails> {
    let ids = versions.iter().enumerate().map(|(position, text)| {
        VersionId::from_str_radix(text, 16).map_err(|_| {
            let allowed = "a value from the response to the worker's declaration";
            let field = format!("task_versions[{position}]");
            from_api::invalid(InvalidField::new(field, "another text", allowed))
        })
    });
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    Ok((!ids.is_empty()).then(|| WorkerTasks::new(ids, may_edit)))
}

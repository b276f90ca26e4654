//! Validation that needs no state (S6, S11).

use crate::model::command::{Executor, JobRequest, PARAMS_BYTES_MAX};
use crate::model::definitions::{
    ACTION_TIMEOUT_S_MAX, Category, Event, EventKind, GROUPS_MAX, HEADER_BYTES_MAX, HEADERS_MAX,
    NODES_MAX, Override, Settings, StartAction, TARGETS_MAX, TITLE_BYTES_MAX, URL_BYTES_MAX,
    WorkerDefinition,
};
use crate::model::id::{check_id, check_scope_name, is_bucket_name};
use crate::model::limits::{
    AMOUNT_MAX, DURATION_S_MAX, InvalidField, Limit, LimitKind, RATE_MAX, WEIGHT_MAX, WINDOW_S_MAX,
    validate, within,
};
use alloc::boxed::Box;
use alloc::format;

/// The lowest priority (S19).
pub const PRIORITY_MIN: i8 = -100;

/// The highest priority (S19).
pub const PRIORITY_MAX: i8 = 100;

pub(crate) fn check_title(field: &str, title: &str) -> Result<(), InvalidField> {
    if title.len() <= TITLE_BYTES_MAX {
        return Ok(());
    }
    let allowed = format!("at most {TITLE_BYTES_MAX} bytes");
    Err(InvalidField::new(
        field,
        format!("{} bytes", title.len()),
        allowed,
    ))
}

/// Only submissions, events and workflow nodes name quotas (S79).
fn validate_inherited(path: &str, limits: &[Limit]) -> Result<(), InvalidField> {
    if limits
        .iter()
        .any(|it| matches!(it.kind, LimitKind::Quota(_)))
    {
        return Err(InvalidField::new(path, "a quota", "no quota"));
    }
    validate(path, limits)
}

impl Event {
    /// Validates the definition (S6, S11).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self, params_bytes_max: u32) -> Result<(), InvalidField> {
        check_id("id", &self.id)?;
        check_title("title", &self.title)?;
        if let Some(category) = &self.category {
            check_id("category", category)?;
        }
        validate("limits", &self.limits)?;
        check_targets("targets", &self.targets)?;
        check_priority(self.priority)?;
        check_params(self.params.as_deref(), params_bytes_max)?;
        if let Some(action) = &self.on_start {
            action.check().map_err(|error| error.under("on_start"))?;
        }
        if self.kind == EventKind::Event && !self.nodes.is_empty() {
            return Err(InvalidField::new(
                "nodes",
                "a value",
                "no value unless type is workflow",
            ));
        }
        if self.nodes.len() > NODES_MAX {
            let given = format!("{} nodes", self.nodes.len());
            return Err(InvalidField::new(
                "nodes",
                given,
                format!("at most {NODES_MAX}"),
            ));
        }
        for (at, node) in self.nodes.iter().enumerate() {
            let here = format!("nodes[{at}]");
            check_id("id", &node.id)
                .and_then(|()| check_title("title", &node.title))
                .and_then(|()| {
                    node.event
                        .as_ref()
                        .map_or(Ok(()), |it| check_id("event", it))
                })
                .and_then(|()| validate("limits", &node.limits))
                .map_err(|error| error.under(&here))?;
            if self.nodes[..at].iter().any(|other| other.id == node.id) {
                let field = format!("{here}.id");
                return Err(InvalidField::new(
                    field,
                    &node.id,
                    "a unique id for each node",
                ));
            }
        }
        Ok(())
    }
}

impl StartAction {
    /// Validates sizes and ranges (S6). The HTTP server checks URL and header syntax.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        let url = &*self.url;
        let has_scheme = url.starts_with("http://") || url.starts_with("https://");
        if !has_scheme || url.len() > URL_BYTES_MAX {
            let given = format!("{} bytes, {url:.64?}", url.len());
            let allowed = format!("http[s]://HOST[:PORT]/PATH of at most {URL_BYTES_MAX} bytes");
            return Err(InvalidField::new("url", given, allowed));
        }
        if self.headers.len() > HEADERS_MAX {
            let given = format!("{} headers", self.headers.len());
            let allowed = format!("at most {HEADERS_MAX}");
            return Err(InvalidField::new("headers", given, allowed));
        }
        for header in &self.headers {
            let longest = header.name.len().max(header.value.len());
            if longest > HEADER_BYTES_MAX {
                let allowed = format!("names and values of at most {HEADER_BYTES_MAX} bytes");
                let given = format!("{longest} bytes");
                return Err(InvalidField::new("headers", given, allowed));
            }
        }
        let timeout_s = u64::from(self.timeout_s);
        within("timeout_s", timeout_s, 1, ACTION_TIMEOUT_S_MAX)
    }
}

impl Category {
    /// Validates the definition (S6, S11).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_id("id", &self.id)?;
        check_title("title", &self.title)?;
        validate_inherited("limits", &self.limits)
    }
}

impl WorkerDefinition {
    /// Validates the definition (S3, S11).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_id("id", &self.id)?;
        if self.groups.len() > GROUPS_MAX {
            let given = format!("{} groups", self.groups.len());
            return Err(InvalidField::new(
                "groups",
                given,
                format!("at most {GROUPS_MAX}"),
            ));
        }
        for (at, group) in self.groups.iter().enumerate() {
            check_id(&format!("groups[{at}]"), group)?;
        }
        within(
            "max_jobs",
            self.max_jobs.map_or(1, u64::from),
            1,
            WEIGHT_MAX,
        )
    }
}

impl Settings {
    /// Validates the settings (S6, S51).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        validate_inherited("universal_limits.default", &self.universal_event_limits)?;
        validate_inherited("universal_limits.workflow", &self.universal_workflow_limits)?;
        for (field, seconds) in [
            ("start_timeout_s", self.start_timeout_s),
            ("server_timeout_s", self.server_timeout_s),
            ("job_timeout_s", self.job_timeout_s),
            ("lease_s", self.lease_s),
            ("retention_s", self.retention_s),
            ("max_clock_step_s", self.max_clock_step_s),
        ] {
            within(field, u64::from(seconds), 1, DURATION_S_MAX)?;
        }
        within(
            "max_start_attempts",
            u64::from(self.max_start_attempts),
            1,
            1_000,
        )?;
        within("finished_max", u64::from(self.finished_max), 1, 10_000_000)?;
        within(
            "unfinished_max",
            u64::from(self.unfinished_max),
            1,
            10_000_000,
        )?;
        within(
            "params_bytes_max",
            u64::from(self.params_bytes_max),
            0,
            PARAMS_BYTES_MAX as u64,
        )
    }
}

impl Override {
    /// Validates an override for `scope` (S33).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self, scope: &str) -> Result<(), InvalidField> {
        check_scope_name("id", scope)?;
        check_title("note", &self.note)?;
        within("count", self.count.map_or(0, u64::from), 0, RATE_MAX)?;
        within(
            "window_s",
            self.window_s.map_or(1, u64::from),
            1,
            WINDOW_S_MAX,
        )?;
        within("amount", self.amount.map_or(0, u64::from), 0, AMOUNT_MAX)?;
        if self.amount.is_some() && is_bucket_name(scope) {
            let allowed = "no value, because a rate bucket has no concurrency limit";
            return Err(InvalidField::new("amount", "a value", allowed));
        }
        if self.count.is_none() && self.window_s.is_none() && self.amount.is_none() {
            let allowed = "at least one of count, window_s and amount";
            return Err(InvalidField::new("count", "no value", allowed));
        }
        Ok(())
    }
}

pub(crate) fn check_targets(field: &str, targets: &[Box<str>]) -> Result<(), InvalidField> {
    if targets.len() > TARGETS_MAX {
        let given = format!("{} targets", targets.len());
        return Err(InvalidField::new(
            field,
            given,
            format!("at most {TARGETS_MAX}"),
        ));
    }
    targets
        .iter()
        .enumerate()
        .try_for_each(|(at, it)| check_id(&format!("{field}[{at}]"), it))
}

pub(crate) fn check_priority(priority: i8) -> Result<(), InvalidField> {
    if (PRIORITY_MIN..=PRIORITY_MAX).contains(&priority) {
        return Ok(());
    }
    Err(InvalidField::new(
        "priority",
        priority,
        format!("{PRIORITY_MIN} to {PRIORITY_MAX}"),
    ))
}

pub(crate) fn check_params(params: Option<&[u8]>, bytes_max: u32) -> Result<(), InvalidField> {
    let most = usize::try_from(bytes_max)
        .unwrap_or(usize::MAX)
        .min(PARAMS_BYTES_MAX);
    match params {
        Some(params) if params.len() > most => Err(InvalidField::new(
            "params",
            format!("{} bytes", params.len()),
            format!("at most {most} bytes"),
        )),
        _ => Ok(()),
    }
}

impl JobRequest {
    /// Validates everything that does not depend on the state (S6, S11).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self, params_bytes_max: u32) -> Result<(), InvalidField> {
        check_id("id", &self.id)?;
        if let Some(event) = &self.event {
            check_id("event", event)?;
        }
        check_priority(self.priority.unwrap_or(0))?;
        check_params(self.params.as_deref(), params_bytes_max)?;
        validate("limits", &self.limits)?;
        check_targets("targets", self.targets.as_deref().unwrap_or(&[]))?;
        within("delay_s", self.delay_s.unwrap_or(0), 0, DURATION_S_MAX)?;
        within("lease_s", self.lease_s.unwrap_or(1), 1, DURATION_S_MAX)?;
        if self.executor == Some(Executor::Cluster) {
            let allowed = "`server` or `caller`";
            return Err(InvalidField::new("executor", "`cluster`", allowed));
        }
        if let Some(parent) = &self.parent {
            check_id("workflow.job", &parent.job)?;
            check_id("workflow.node", &parent.node)?;
        }
        Ok(())
    }
}

/// The last whole characters of `text` that fit in `bytes_max`.
pub(crate) fn tail(text: &str, bytes_max: usize) -> &str {
    let mut starts = text.len().saturating_sub(bytes_max)..;
    starts
        .find_map(|start| text.get(start..))
        .unwrap_or_default()
}

/// Truncates text at a character boundary.
pub(crate) fn truncate(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max {
        return text;
    }
    let end = (0..=bytes_max).rev().find(|at| text.is_char_boundary(*at));
    &text[..end.unwrap_or(0)]
}

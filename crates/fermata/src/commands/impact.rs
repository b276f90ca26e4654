//! Tells an operator what an override or reset affected, and prints the server's warnings.

use fermata_api::incidents::ImpactView;
use fermata_api::pools::Override;
use fermata_client::{Client, ClientError};
use fermata_ids::amount::plural;
use serde::Serialize;

use crate::output::printer::Printer;
use crate::text::printable;

/// Extra fields of a command's JSON output.
#[derive(Serialize)]
pub(super) struct Impact {
    /// `None` if the leader is too old to report it.
    #[serde(rename = "impact")]
    pub(super) view: Option<ImpactView>,
    pub(super) warnings: Vec<String>,
}

impl Impact {
    /// Call this before the change.
    pub(super) async fn read(client: &Client, id: &str) -> Result<Self, ClientError> {
        Ok(Self::new(unless_refused(client.impact(id).await)?))
    }

    /// Like [`Impact::read`], and warns if the override cannot help.
    pub(super) async fn of_override(
        client: &Client,
        id: &str,
        sizes: &Override,
    ) -> Result<Self, ClientError> {
        match unless_refused(client.override_impact(id, sizes).await)? {
            None => Self::read(client, id).await,
            view => Ok(Self::new(view)),
        }
    }

    fn new(mut view: Option<ImpactView>) -> Self {
        let warnings = view.as_mut().map(|it| std::mem::take(&mut it.warnings));
        let warnings = warnings.unwrap_or_default();
        Self { view, warnings }
    }

    /// The end of the result line.
    pub(super) fn affected(&self) -> String {
        let Some(view) = &self.view else {
            return String::new();
        };
        let jobs = plural(view.jobs, "job");
        match view.running {
            Some(running @ 1..) => format!("; affects {jobs} ({running} already running)"),
            _ => format!("; affects {jobs}"),
        }
    }

    pub(super) fn warn(&self, printer: Printer) {
        for warning in &self.warnings {
            printer.aside(&format!("warning: {}\n", printable(warning)));
        }
    }
}

/// A lookup that the server refuses, or that the key may not make, must not fail the command.
pub(super) fn unless_refused<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_refused() || error.is_forbidden() => Ok(None),
        result => result.map(Some),
    }
}

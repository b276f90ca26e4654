//! Tells an operator what an override or reset affected, and warns if the id looks wrong.

use fermata_api::incidents::ImpactView;
use fermata_client::{Client, ClientError};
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
        let view = unless_refused(client.impact(id).await)?;
        let warnings = view.iter().filter_map(|it| wrong_id(id, it)).collect();
        Ok(Self { view, warnings })
    }

    /// The end of the result line.
    pub(super) fn affected(&self) -> String {
        let Some(view) = &self.view else {
            return String::new();
        };
        let jobs = count(view.jobs, "job");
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

fn wrong_id(id: &str, view: &ImpactView) -> Option<String> {
    Some(match (view.in_use, &view.suggestion) {
        (true, None) => return None,
        (true, Some(other)) => format!("new jobs of this event use {other}, not {id}"),
        (false, None) => format!("no job or event uses {id}; see `fermata pool list`"),
        (false, Some(other)) => format!("no job or event uses {id}; did you mean {other}?"),
    })
}

/// A lookup that the server refuses must not prevent the change itself.
pub(super) fn unless_refused<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_refused() => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

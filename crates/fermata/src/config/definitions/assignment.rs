//! The section `assignments`, which maps quotas to tenants, and those to plans.

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use serde::{Deserialize, Serialize};

use super::tree::{Content, Tree};
use crate::config::arguments;

/// The plan of one tenant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) quota: String,
    pub(crate) tenant: String,
    /// `None` ends the assignment.
    pub(crate) plan: Option<String>,
}

impl Assignment {
    pub(super) fn normalize(mut self) -> Result<Self, ProblemDetails> {
        arguments::key(&self.tenant).map_err(|allowed| {
            let detail = format!("invalid tenant: got {:?}, {allowed}", excerpt(&self.tenant));
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("tenant")
        })?;
        // TOML has no null.
        self.plan.take_if(|plan| plan.is_empty());
        Ok(self)
    }
}

/// Turns the section into one [`Assignment`] object for each tenant.
pub(super) fn flatten(quotas: Vec<(String, Tree)>) -> Result<Vec<Tree>, String> {
    let mut assignments = Vec::new();
    for (quota, Tree { line, content }) in quotas {
        // Checked first, because each tenant gets a copy of the name.
        arguments::key(&quota)
            .map_err(|allowed| format!("invalid quota at line {line}: {allowed}"))?;
        let Content::Map(tenants) = content else {
            return Err(format!(
                "invalid `assignments.{}` at line {line}, expected an object that maps tenants to plans",
                excerpt(&quota)
            ));
        };
        for (tenant, Tree { line, content }) in tenants {
            let fields = [
                ("quota", Content::scalar(quota.as_str())),
                ("tenant", Content::scalar(tenant)),
                ("plan", content),
            ];
            let fields = fields.map(|(name, content)| (name.to_owned(), Tree { line, content }));
            assignments.push(Tree {
                line,
                content: Content::Map(fields.into()),
            });
        }
    }
    Ok(assignments)
}

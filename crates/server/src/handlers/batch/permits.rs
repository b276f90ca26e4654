//! Parses and fingerprints only the first of several permits whose bodies differ in nothing but the id.

use fermata_pool::attribute::Attribute;
use fermata_pool::trace::TraceContext;

use crate::handlers::jobs::launch::single::SingleLaunch;

pub(super) struct ParsedPermit<'a> {
    /// The body before and after the id.
    before: &'a str,
    after: &'a str,
    launch: SingleLaunch,
}

impl<'a> ParsedPermit<'a> {
    pub(super) fn new(body: &'a str, launch: &SingleLaunch) -> Option<Self> {
        if !launch.job.has(&Attribute::Confirm) || launch.job.has_new_id || launch.is_derived {
            return None;
        }
        // Without escapes the body has the id verbatim, so its only occurrence is that field.
        let id = &*launch.job.launch.id;
        let (before, after) = body.split_once(id)?;
        let is_unique = !body[before.len() + 1..].contains(id) && !body.contains('\\');
        is_unique.then(|| Self {
            before,
            after,
            launch: launch.clone(),
        })
    }

    /// The launch of another body, if it is the same apart from a valid id.
    pub(super) fn launch_like(
        &self,
        body: &str,
        trace: Option<TraceContext>,
    ) -> Option<SingleLaunch> {
        let id = body.strip_prefix(self.before)?.strip_suffix(self.after)?;
        let mut launch = fermata_ids::is_id(id).then(|| self.launch.clone())?;
        (launch.job.launch.id, launch.trace) = (id.into(), trace);
        Some(launch)
    }
}

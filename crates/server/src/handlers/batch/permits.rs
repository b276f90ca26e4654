//! Parses a permit's body in full only if the batch has no earlier one like it.
//!
//! A client's permits differ in little but their id, tenant and costs. A template keeps the rest of a body as
//! text. A body that does not match, or has an invalid value, is left to the full parser and its errors.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;
use std::sync::Arc;

use fermata_api::bounds::{COSTS_MAX, COUNT_MAX};
use fermata_pool::attribute::Attribute;
use fermata_pool::quota::Cost;
use fermata_pool::trace::TraceContext;
use serde_json::value::RawValue;

use crate::handlers::jobs::submit::single::SingleSubmission;
use crate::idempotency::fingerprint::SubmissionFingerprints;

/// Bounds the time that a batch of unlike permits loses.
const TEMPLATES_MAX: usize = 4;

/// The fields that may differ, besides the id.
const VARYING: [&str; 3] = ["cost", "cost_max", "tenant"];

#[derive(Default)]
pub(super) struct PermitTemplates<'a>(Vec<Template<'a>>);

impl<'a> PermitTemplates<'a> {
    pub(super) fn add(&mut self, body: &'a str, request: &SingleSubmission) {
        let job = &request.job;
        let is_permit = job.has(&Attribute::Confirm) && !job.has_new_id && !request.is_derived;
        if is_permit && self.0.len() < TEMPLATES_MAX {
            self.0.extend(Template::new(body, request));
        }
    }

    /// `body` must be valid JSON.
    pub(super) fn submit(
        &self,
        body: &str,
        trace: Option<TraceContext>,
    ) -> Option<SingleSubmission> {
        let mut request = self.0.iter().find_map(|template| template.submit(body))?;
        request.trace = trace;
        Some(request)
    }
}

struct Template<'a> {
    /// Each varying field in the order of the body, with the text before its value.
    fields: Vec<(&'a str, &'a str)>,
    /// The text after the last of them.
    rest: &'a str,
    request: SingleSubmission,
    fingerprints: SubmissionFingerprints,
}

impl<'a> Template<'a> {
    fn new(body: &'a str, request: &SingleSubmission) -> Option<Self> {
        let values: BTreeMap<&str, &RawValue> = serde_json::from_str(body).ok()?;
        let varies = |name: &str| name == "id" || VARYING.contains(&name);
        let values = values.into_iter().map(|(name, value)| (name, value.get()));
        let mut values = Vec::from_iter(values.filter(|it| varies(it.0) && it.1 != "null"));
        let names = Vec::from_iter(values.iter().map(|it| it.0));
        values.sort_by_key(|(_, value)| value.as_ptr());
        let mut end = 0;
        let fields = Vec::from_iter(values.into_iter().map(|(name, value)| {
            let span = span_in(body, value);
            (name, &body[mem::replace(&mut end, span.end)..span.start])
        }));
        Some(Self {
            fields,
            rest: &body[end..],
            request: request.clone(),
            fingerprints: SubmissionFingerprints::new(body, &names)?,
        })
    }

    fn submit(&self, body: &str) -> Option<SingleSubmission> {
        let (mut values, mut rest) = ([("", ""); VARYING.len() + 1], body);
        for (value, (name, before)) in values.iter_mut().zip(&self.fields) {
            rest = rest.strip_prefix(before)?;
            // Wrong only after an escape or a brace in a name, which the checks below reject.
            let last = if matches!(*name, "id" | "tenant") {
                '"'
            } else {
                '}'
            };
            let length = rest.get(1..)?.find(last)? + 2;
            (*value, rest) = ((*name, &rest[..length]), &rest[length..]);
        }
        let value_of = |name: &str| values.iter().find(|it| it.0 == name).map(|it| it.1);
        let id = text(value_of("id")?).filter(|id| rest == self.rest && fermata_ids::is_id(id))?;
        let mut request = self.request.clone();
        let (stored, attributes) = request.job.parts_mut();
        let mut replaced = 1;
        for attribute in attributes {
            match attribute {
                Attribute::Tenant(tenant) => *tenant = text(value_of("tenant")?)?.into(),
                Attribute::Costs(costs) => set_amounts(costs, value_of("cost")?)?,
                Attribute::CostsMax(costs) => {
                    set_amounts(Arc::make_mut(costs), value_of("cost_max")?)?;
                }
                _ => continue,
            }
            replaced += 1;
        }
        stored.id = id.into();
        stored.request_hash = Some(self.fingerprints.with(value_of)?);
        // An empty cost has no attribute.
        let is_valid =
            replaced == self.fields.len() && request.job.submission().check_attributes().is_ok();
        is_valid.then_some(request)
    }
}

fn span_in(whole: &str, part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    start..start + part.len()
}

/// The content of a JSON string that has no escapes.
fn text(json: &str) -> Option<&str> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    (!text.contains('\\')).then_some(text)
}

/// Reads a JSON object that names exactly the units of `costs`.
fn set_amounts(costs: &mut [Cost], json: &str) -> Option<()> {
    const { assert!(COSTS_MAX <= 64, "each unit needs a bit") };
    let mut set = 0_u64;
    for member in json.strip_prefix('{')?.strip_suffix('}')?.split(',') {
        let (name, amount) = member.rsplit_once(':')?;
        let (name, amount) = (text(name.trim_ascii())?, amount.trim_ascii().parse().ok()?);
        let at = costs.iter().position(|cost| *cost.window == *name)?;
        // Only a unit may cost nothing, and the id of a window has a colon.
        let is_allowed = amount <= COUNT_MAX && (amount > 0 || !name.contains(':'));
        if !is_allowed || set & (1 << at) != 0 {
            return None;
        }
        set |= 1 << at;
        costs[at].amount = amount;
    }
    (set.count_ones() as usize == costs.len()).then_some(())
}

//! Converts what an executor reports when a job ends: its description, its value, its costs, a throttle,
//! and a vendor's readings.

use std::collections::BTreeMap;

use fermata_api::bounds::{DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX};
use fermata_api::excerpt::sanitize;
use fermata_api::params::ReportedValue;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::quotas::Throttled;
use fermata_api::vendor;
use fermata_pool::attribute::Attribute;
use fermata_pool::id::check_key;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{VendorReading, VendorRefusal};
use fermata_pool::quota::LONG_BACKOFF_S_MAX;
use fermata_pool::quota::{Report, Throttle};
use fermata_pool::value::JobValue;

use super::costs::costs;
use super::normalize::without_escapes;

/// Builds a report without validating its window ids. A vendor can ask for any backoff, so a long
/// one is shortened to the maximum.
pub(crate) fn report(cost: BTreeMap<String, u64>, throttled: Option<Throttled>) -> Report {
    Report {
        costs: costs(cost),
        throttle: throttled.map(|it| Throttle {
            retry_after_s: it.retry_after_s.min(LONG_BACKOFF_S_MAX),
            window: it.window.map(Into::into),
        }),
    }
}

pub(crate) fn tenant_only(throttled: Option<&Throttled>) -> Option<Attribute> {
    throttled?.tenant.then_some(Attribute::TenantOnly)
}

pub(crate) fn no_retry(retry: Option<bool>) -> Option<Attribute> {
    (retry == Some(false)).then_some(Attribute::NoRetry)
}

/// The attributes for what a successful attempt has produced. Nothing here can reject its completion (S239).
pub(crate) fn output(
    value: Option<ReportedValue>,
    value_error: Option<String>,
    children: Option<u32>,
) -> impl Iterator<Item = Attribute> {
    const ERROR_BYTES_MAX: usize = 256;
    let checked = value.map(|value| {
        value
            .check()
            .map(|()| JobValue::Json(value.as_json().into()))
    });
    let value = checked.or(value_error.map(Err)).map(|checked| {
        checked.unwrap_or_else(|cause| JobValue::Error(sanitize(&cause, ERROR_BYTES_MAX).into()))
    });
    let value = value.map(Attribute::Value);
    value.into_iter().chain(children.map(Attribute::Children))
}

pub(crate) fn vendor(given: Vec<vendor::VendorReading>) -> Result<Option<Attribute>, InvalidField> {
    let readings = Vec::from_iter(given.into_iter().map(|given| {
        let mut reading = VendorReading::default();
        (reading.unit, reading.limit, reading.remaining) =
            (given.unit.into(), given.limit, given.remaining);
        (reading.reset_ms, reading.per_seconds) = (given.reset_ms, given.per_seconds);
        reading
    }));
    VendorReading::check_all(&readings)?;
    Ok((!readings.is_empty()).then_some(Attribute::Vendor(readings)))
}

pub(crate) fn refused(given: &vendor::VendorRefusal) -> Attribute {
    let mut refusal = VendorRefusal::default();
    (refusal.is_repeat, refusal.retry_after_s) = (given.repeat, given.retry_after_s);
    Attribute::Refused(refusal)
}

pub(crate) fn usage_id(given: Option<String>) -> Result<Option<Attribute>, InvalidField> {
    given.iter().try_for_each(|id| check_key("usage_id", id))?;
    Ok(given.map(|id| Attribute::UsageId(id.into())))
}

pub(super) fn description_bytes_max(code: i32) -> usize {
    if code != 0 {
        FAILED_DESCRIPTION_BYTES_MAX
    } else {
        DESCRIPTION_BYTES_MAX
    }
}

/// Checks the length of a description (S11), and removes its colour codes, which no reader renders.
pub(crate) fn description(
    field: &str,
    given: Option<String>,
    code: i32,
) -> Result<Box<str>, ProblemDetails> {
    let text = given.unwrap_or_default();
    let bytes_max = description_bytes_max(code);
    if text.len() > bytes_max {
        let detail = format!(
            "invalid {field}: got {} bytes, expected at most {bytes_max}",
            text.len()
        );
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field));
    }
    Ok(without_escapes(&text).into())
}

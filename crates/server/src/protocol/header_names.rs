//! The headers that most requests and responses touch. A name given as text would be parsed for
//! each lookup, and copied for each insertion.

use fermata_api::{headers, trace};
use http::HeaderName;

pub(crate) const APPLIED_INDEX: HeaderName = HeaderName::from_static(headers::APPLIED_INDEX);
pub(crate) const CLUSTER: HeaderName = HeaderName::from_static(headers::CLUSTER);
pub(crate) const FORMAT: HeaderName = HeaderName::from_static(headers::FORMAT);
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(headers::IDEMPOTENCY_KEY);
pub(crate) const MEMBERS: HeaderName = HeaderName::from_static(headers::MEMBERS);
pub(crate) const PREFER: HeaderName = HeaderName::from_static(headers::PREFER);
pub(crate) const TIMEOUT_MS: HeaderName = HeaderName::from_static(headers::TIMEOUT_MS);
pub(crate) const TRACEPARENT: HeaderName = HeaderName::from_static(trace::TRACEPARENT);

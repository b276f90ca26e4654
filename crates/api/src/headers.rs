//! HTTP header names, in lower case, and media types.

/// Response header from a follower: the leader's client URL, so that clients can skip forwarding.
pub const LEADER: &str = "fermata-leader";
/// The cluster id. Optional in requests, where a mismatch fails with `wrong_cluster`.
pub const CLUSTER: &str = "fermata-cluster";
/// Response header from the leader, also when forwarded: the comma-separated client URLs of all
/// nodes. Clients use it to discover the cluster.
pub const MEMBERS: &str = "fermata-members";
/// Response header from the leader, also when forwarded: the cluster's format.
pub const FORMAT: &str = "fermata-format";
/// Request header: the client's timeout in milliseconds. The node responds within it, with
/// `no_leader` or `unknown_outcome` if necessary.
pub const TIMEOUT_MS: &str = "fermata-timeout-ms";
/// Response header for `?consistency=stale`: milliseconds since the node was last known to be up to
/// date.
pub const AGE_MS: &str = "fermata-age-ms";
/// Response header: the log index that the response reflects. A node that has applied this index is
/// at least as up to date.
pub const APPLIED_INDEX: &str = "fermata-applied-index";
/// Request header for submissions, takes and charges: makes retries safe without an `id` (S40, S86).
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Request header for `POST /v1/jobs`: [`RETURN_MINIMAL`] asks for only ids and states (RFC 7240).
/// For `PUT /v1/servers/{id}`, see [`EPHEMERAL`].
pub const PREFER: &str = "prefer";
/// Response header: [`RETURN_MINIMAL`] if the node followed that preference.
pub const PREFERENCE_APPLIED: &str = "preference-applied";
/// The value of [`PREFER`] and [`PREFERENCE_APPLIED`].
pub const RETURN_MINIMAL: &str = "return=minimal";
/// The value of [`PREFER`] with which the removal of an assignment returns the tenant and its warnings.
pub const RETURN_REPRESENTATION: &str = "return=representation";
/// The value of [`PREFER`] with which a worker registers itself, so that it may expire (S77).
pub const EPHEMERAL: &str = "ephemeral";
/// The value of [`PREFER`] with which a client says that it generated all job IDs and idempotency keys of the
/// request, only to make its own retries safe. They are then held for `retention_s` alone (S220).
pub const GENERATED_IDS: &str = "generated-ids";
/// Request header for `PUT` and `DELETE` of a definition: the expected revision, in quotes.
pub const IF_MATCH: &str = "if-match";
/// Request header for `PUT` of a definition: `*` requires that it does not exist yet.
pub const IF_NONE_MATCH: &str = "if-none-match";
/// Response header: the definition's revision, in quotes.
pub const ETAG: &str = "etag";
/// Response header for 429 and 503: seconds until a retry may succeed, rounded up.
pub const RETRY_AFTER: &str = "retry-after";
/// Request header, with any value, for writes that use a session cookie. Other sites cannot set it.
pub const CSRF: &str = "fermata-csrf";
/// The media type of requests and successful responses.
pub const JSON: &str = "application/json";
/// The media type of [`crate::problem::ProblemDetails`] (RFC 9457).
pub const PROBLEM_JSON: &str = "application/problem+json";

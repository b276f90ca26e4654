//! Path templates, shared by the server's router and by clients.
//!
//! A template has at most one `{id}`. Pool, window and override ids can contain any UTF-8
//! (`cap:a/b`), so [`path`] percent-encodes everything except the colon and RFC 3986's unreserved
//! characters.

/// One event: `PUT`, `GET`, `DELETE`.
pub const EVENT: &str = "/v1/events/{id}";
/// `GET`: the last results of an event.
pub const EVENT_RESULTS: &str = "/v1/events/{id}/results";
/// `POST`: lets workers without an event filter run a dedicated event's jobs again.
pub const EVENT_RELEASE: &str = "/v1/events/{id}/release";
/// All events: `GET`.
pub const EVENTS: &str = "/v1/events";
/// One category: `PUT`, `GET`, `DELETE`.
pub const CATEGORY: &str = "/v1/categories/{id}";
/// All categories: `GET`.
pub const CATEGORIES: &str = "/v1/categories";
/// The cluster's settings: `GET`, `PUT`.
pub const SETTINGS: &str = "/v1/settings";
/// The memory budget and its use: `GET`, `PUT`.
pub const MEMORY: &str = "/v1/settings/memory";
/// How long failed jobs are kept: `GET`, `PUT`.
pub const RETENTION: &str = "/v1/settings/retention";
/// Jobs: `POST` submits one or many, `GET` lists.
pub const JOBS: &str = "/v1/jobs";
/// `POST`: several submissions, takes and reports in one request.
pub const BATCH: &str = "/v1/batch";
/// One job: `GET`.
pub const JOB: &str = "/v1/jobs/{id}";
/// Why a job waits: `GET`.
pub const JOB_WHY: &str = "/v1/jobs/{id}/why";
/// `GET`: a long poll for a job's output.
pub const JOB_OUTPUT: &str = "/v1/jobs/{id}/output";
/// `GET`: a job's children with their values. `POST`: adds children to its running attempt.
pub const JOB_CHILDREN: &str = "/v1/jobs/{id}/children";
/// `GET`: the results of a run's steps, or of the steps before a step.
pub const JOB_STEPS: &str = "/v1/jobs/{id}/steps";
/// `POST`: cancels an unfinished job.
pub const JOB_CANCEL: &str = "/v1/jobs/{id}/cancel";
/// `POST`: ends a permit that its caller does not use, and returns its cost.
pub const JOB_WITHDRAW: &str = "/v1/jobs/{id}/withdraw";
/// `POST`: moves a waiting job to the front of its queue.
pub const JOB_PROMOTE: &str = "/v1/jobs/{id}/promote";
/// `POST`: reruns a job that failed or was aborted.
pub const JOB_RETRY: &str = "/v1/jobs/{id}/retry";
/// `POST`: reruns the jobs that match a filter.
pub const RETRY: &str = "/v1/retry";
/// `POST`: cancels the jobs that match a filter.
pub const CANCEL: &str = "/v1/cancel";
/// `GET`: what an override or reset would affect.
pub const POOL_IMPACT: &str = "/v1/pools/{id}/impact";
/// `POST`: the executor's confirmation.
pub const JOB_STARTED: &str = "/v1/jobs/{id}/started";
/// `POST`: renews the caller's lease.
pub const JOB_HEARTBEAT: &str = "/v1/jobs/{id}/heartbeat";
/// `POST`: the executor's result.
pub const JOB_COMPLETED: &str = "/v1/jobs/{id}/completed";
/// `POST`: one long poll for many jobs.
pub const WATCH: &str = "/v1/watches/{id}";
/// One worker: `PUT`, `GET`, `DELETE`.
pub const SERVER: &str = "/v1/servers/{id}";
/// All workers: `GET`.
pub const SERVERS: &str = "/v1/servers";
/// `POST`: a worker's heartbeat and long poll.
pub const SERVER_POLL: &str = "/v1/servers/{id}/poll";
/// `POST`: a worker announces itself.
pub const SERVER_REGISTER: &str = "/v1/servers/{id}/register";
/// `POST`: drains a worker, which finishes its running jobs and leaves.
pub const SERVER_DRAIN: &str = "/v1/servers/{id}/drain";
/// `POST`: its worker leaves.
pub const SERVER_LEAVE: &str = "/v1/servers/{id}/leave";
/// One pool: `GET`.
pub const POOL: &str = "/v1/pools/{id}";
/// `GET`: the tenants with queued jobs in a pool.
pub const POOL_TENANTS: &str = "/v1/pools/{id}/tenants";
/// All pools: `GET`.
pub const POOLS: &str = "/v1/pools";
/// One window: `GET`; `DELETE` resets it.
pub const WINDOW: &str = "/v1/windows/{id}";
/// The active windows: `GET`; `DELETE` resets all.
pub const WINDOWS: &str = "/v1/windows";
/// The backoff of a pool or bucket: `POST` starts or extends it, `DELETE` clears it.
pub const WINDOW_BACKOFF: &str = "/v1/windows/{id}/backoff";
/// The active backoffs: `GET`.
pub const BACKOFFS: &str = "/v1/backoffs";
/// `POST`: takes units from the bucket `rate:KEY`. The id is the key, without the prefix.
pub const RATE_TAKE: &str = "/v1/rates/{id}/take";
/// One quota: `PUT`, `GET`, `DELETE`. The id is its name.
pub const QUOTA: &str = "/v1/quotas/{id}";
/// All quotas: `GET`.
pub const QUOTAS: &str = "/v1/quotas";
/// `GET`: the usage of each active tenant of a quota.
pub const QUOTA_TENANTS: &str = "/v1/quotas/{id}/tenants";
/// `GET`: what each quota under this one has spent.
pub const QUOTA_SPENDING: &str = "/v1/quotas/{id}/spending";
/// `POST`: validates a definition, and returns its warnings.
pub const QUOTA_CHECK: &str = "/v1/quotas/{id}/check";
/// `POST` applies the limits that code declares, where they are new and lower.
pub const QUOTA_DECLARE: &str = "/v1/quotas/{id}/declare";
/// `POST` makes the limits that belong to code those that it declares.
pub const QUOTA_DEFINE: &str = "/v1/quotas/{id}/define";
/// `POST` creates the events that code declares, and applies their limits where those are new and lower.
pub const TASKS_DECLARE: &str = "/v1/tasks/declare";
/// `POST` makes events what code declares.
pub const TASKS_DEFINE: &str = "/v1/tasks/define";
/// `GET`: the limits and spending of a tenant. `PUT`, `DELETE`: its plan.
pub const QUOTA_TENANT: &str = "/v1/quotas/{id}/tenants/{tenant}";
/// `POST`: takes units from all rates of a quota, optionally as a long poll.
pub const QUOTA_TAKE: &str = "/v1/quotas/{id}/take";
/// `POST`: records usage that has already happened.
pub const QUOTA_CHARGE: &str = "/v1/quotas/{id}/charge";
/// `GET`, `POST`, `DELETE`: the overrides of a quota and its tenants.
pub const QUOTA_OVERRIDES: &str = "/v1/quotas/{id}/overrides";
/// `POST`: clears the overrides of some limits of a quota.
pub const QUOTA_OVERRIDES_CLEAR: &str = "/v1/quotas/{id}/overrides/clear";
/// `POST`: discards what some rates of a quota have counted.
pub const QUOTA_RESET: &str = "/v1/quotas/{id}/reset";
/// `POST`: add to budgets of a quota or of one tenant, for the current period.
pub const QUOTA_CREDITS: &str = "/v1/quotas/{id}/credits";
/// `POST`: withdraw the credits of the current period.
pub const QUOTA_CREDITS_CLEAR: &str = "/v1/quotas/{id}/credits/clear";
/// `POST`, `DELETE`: the backoff of a quota or of one of its tenants.
pub const QUOTA_BACKOFF: &str = "/v1/quotas/{id}/backoff";
/// `GET`: failed jobs, grouped by their error.
pub const FAILURES: &str = "/v1/failures";
/// `POST`: dismisses matching failures.
pub const DISMISS: &str = "/v1/failures/dismiss";
/// `GET`: the usage history of a pool, bucket or quota.
pub const USAGE: &str = "/v1/usage/{id}";
/// One override: `PUT`, `GET`, `DELETE`.
pub const OVERRIDE: &str = "/v1/overrides/{id}";
/// All overrides: `GET`.
pub const OVERRIDES: &str = "/v1/overrides";
/// The pause of a quota, tenant, event, pool or bucket: `PUT` pauses, `DELETE` resumes.
pub const PAUSE: &str = "/v1/pauses/{id}";
/// All pauses: `GET`.
pub const PAUSES: &str = "/v1/pauses";
/// Counters: `GET`, `DELETE` sets them to zero.
pub const STATS: &str = "/v1/stats";
/// `GET`: live updates as server-sent events.
pub const STREAM: &str = "/v1/stream";
/// The audit log: `GET`.
pub const AUDIT: &str = "/v1/audit";
/// The cluster's nodes: `GET`.
pub const CLUSTER: &str = "/v1/cluster";
/// `GET`: a backup of the whole state.
pub const BACKUP: &str = "/v1/backup";
/// `GET`: the leader that this node knows, optionally as a long poll.
pub const LEADER: &str = "/v1/cluster/leader";
/// `POST` adds a node.
pub const MEMBERS: &str = "/v1/cluster/members";
/// One node: `DELETE` removes it.
pub const MEMBER: &str = "/v1/cluster/members/{id}";
/// `POST` transfers leadership.
pub const TRANSFER: &str = "/v1/cluster/transfer";
/// `GET`: the cluster's format, and the nodes that hold it back.
pub const FORMAT: &str = "/v1/cluster/format";
/// `POST`: raises the cluster's format.
pub const UPGRADE: &str = "/v1/cluster/upgrade";
/// `POST`: sets cluster time to the nodes' clocks.
pub const TIME: &str = "/v1/cluster/time";
/// API keys: `GET` lists, `POST` creates one.
pub const KEYS: &str = "/v1/keys";
/// One API key: `DELETE` revokes it.
pub const KEY: &str = "/v1/keys/{id}";
/// The sender's identity: `GET`; `POST` logs in, `DELETE` logs out.
pub const SESSION: &str = "/v1/session";
/// Whether the cluster requires API keys: `GET`, `PUT`.
pub const AUTH: &str = "/v1/settings/auth";
/// The OpenAPI document.
pub const OPENAPI: &str = "/openapi.json";
/// Liveness probe.
pub const LIVEZ: &str = "/livez";
/// Readiness probe.
pub const READYZ: &str = "/readyz";
/// Prometheus metrics.
pub const METRICS: &str = "/metrics";

/// The path of `template` for `id`, percent-encoded.
///
/// ```
/// use fermata_api::routes;
/// assert_eq!(routes::path(routes::WINDOW, "cap:a/b"), "/v1/windows/cap:a%2Fb");
/// ```
#[must_use]
pub fn path(template: &str, id: &str) -> String {
    template.replacen("{id}", &encode(id), 1)
}

/// Percent-encodes one segment of a path or one value of a query string.
#[must_use]
pub fn encode(text: &str) -> String {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    // `.` and `..` would be treated as relative path segments.
    let is_step = matches!(text, "." | "..");
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'.' if is_step => encoded.push_str("%2E"),
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b':' => {
                encoded.push(char::from(byte));
            }
            _ => {
                encoded.push('%');
                encoded.push(char::from(HEX[usize::from(byte >> 4)]));
                encoded.push(char::from(HEX[usize::from(byte & 0xF)]));
            }
        }
    }
    encoded
}

//! Maps each method and route to the role that it needs. Anything not listed is rejected.

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, Problem};
use fermata_api::routes;
use fermata_pool::access::Role;
use http::Method;

use self::Access::{
    Admin, AdminKey, Asset, Executor, Identified, Public, Submitter, Viewer, Worker,
};

/// Who may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Anyone, from any origin, so that the dashboard can load and report a missing public URL.
    Asset,
    /// Anyone. Credentials are ignored.
    Public,
    /// Anyone, but credentials are checked.
    Identified,
    /// Every role.
    Viewer,
    Submitter,
    Worker,
    /// A submitter or a worker. The handler checks which one executes the job.
    Executor,
    Admin,
    /// An admin, and never an anonymous sender, who could otherwise keep access after a roll-out.
    AdminKey,
}

/// Searched in order, so the busiest routes come first. `GET` includes `HEAD`.
pub(crate) const RULES: &[(&str, &str, Access)] = &[
    ("GET", routes::JOBS, Viewer),
    ("POST", routes::JOBS, Submitter),
    ("POST", routes::SERVER_POLL, Worker),
    ("GET", routes::JOB, Viewer),
    ("POST", routes::JOB_STARTED, Executor),
    ("POST", routes::JOB_HEARTBEAT, Executor),
    ("POST", routes::JOB_COMPLETED, Executor),
    ("POST", routes::RATE_TAKE, Submitter),
    ("POST", routes::JOB_CANCEL, Submitter),
    ("GET", routes::JOB_WHY, Viewer),
    ("GET", routes::SERVERS, Viewer),
    ("GET", routes::SERVER, Viewer),
    ("PUT", routes::SERVER, Worker),
    ("DELETE", routes::SERVER, Worker),
    ("POST", routes::SERVER_LEAVE, Worker),
    ("POST", routes::SERVER_DRAIN, Admin),
    ("GET", routes::EVENTS, Viewer),
    ("GET", routes::EVENT, Viewer),
    ("PUT", routes::EVENT, Admin),
    ("DELETE", routes::EVENT, Admin),
    ("GET", routes::CATEGORIES, Viewer),
    ("GET", routes::CATEGORY, Viewer),
    ("PUT", routes::CATEGORY, Admin),
    ("DELETE", routes::CATEGORY, Admin),
    ("GET", routes::SETTINGS, Viewer),
    ("PUT", routes::SETTINGS, Admin),
    ("GET", routes::MEMORY, Viewer),
    ("PUT", routes::MEMORY, Admin),
    ("GET", routes::AUTH, Viewer),
    ("PUT", routes::AUTH, AdminKey),
    ("GET", routes::POOLS, Viewer),
    ("GET", routes::POOL, Viewer),
    ("GET", routes::POOL_IMPACT, Viewer),
    ("GET", routes::POOL_TENANTS, Viewer),
    ("POST", routes::CANCEL, Admin),
    ("GET", routes::WINDOWS, Viewer),
    ("DELETE", routes::WINDOWS, Admin),
    ("GET", routes::WINDOW, Viewer),
    ("DELETE", routes::WINDOW, Admin),
    ("GET", routes::BACKOFFS, Viewer),
    ("POST", routes::WINDOW_BACKOFF, Submitter),
    ("DELETE", routes::WINDOW_BACKOFF, Admin),
    ("GET", routes::OVERRIDES, Viewer),
    ("GET", routes::OVERRIDE, Viewer),
    ("PUT", routes::OVERRIDE, Admin),
    ("DELETE", routes::OVERRIDE, Admin),
    ("GET", routes::STATS, Viewer),
    ("DELETE", routes::STATS, Admin),
    ("GET", routes::STREAM, Viewer),
    ("GET", routes::AUDIT, Admin),
    ("GET", routes::BACKUP, Admin),
    ("GET", routes::KEYS, Admin),
    ("POST", routes::KEYS, AdminKey),
    ("DELETE", routes::KEY, AdminKey),
    ("GET", routes::CLUSTER, Viewer),
    ("GET", routes::LEADER, Viewer),
    ("GET", routes::FORMAT, Viewer),
    ("POST", routes::UPGRADE, Admin),
    ("POST", routes::MEMBERS, Admin),
    ("DELETE", routes::MEMBER, Admin),
    ("POST", routes::TRANSFER, Admin),
    ("GET", routes::SESSION, Identified),
    ("POST", routes::SESSION, Public),
    ("DELETE", routes::SESSION, Public),
    ("GET", routes::LIVEZ, Public),
    ("GET", routes::READYZ, Public),
    ("GET", routes::METRICS, Public),
    ("GET", routes::OPENAPI, Asset),
    ("GET", "/", Asset),
    ("GET", "/assets/{id}", Asset),
];

impl Access {
    pub(super) fn allows(self, role: Role) -> bool {
        matches!(
            (self, role),
            (_, Role::Admin)
                | (Asset | Public | Identified | Viewer, _)
                | (Submitter | Executor, Role::Submitter)
                | (Worker | Executor, Role::Worker)
        )
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Asset | Public | Identified => "anyone",
            Viewer => "viewer",
            Submitter => "submitter",
            Worker => "worker",
            Executor => "submitter or worker",
            Admin | AdminKey => "admin",
        }
    }
}

/// Looks up a request. One that is not listed gets 404 or 405, even if the router has a handler.
pub(super) fn access(method: &Method, path: &str) -> Result<Access, Problem> {
    let wanted = if method == Method::HEAD {
        "GET"
    } else {
        method.as_str()
    };
    let rule = RULES
        .iter()
        .find(|(method, route, _)| *method == wanted && matches(route, path));
    if let Some((_, _, access)) = rule {
        return Ok(*access);
    }
    let (shown, method) = (excerpt(path), excerpt(method.as_str()));
    Err(match template(path) {
        Some(_) => Problem::new(
            ErrorCode::MethodNotAllowed,
            format!("{shown} does not support {method}; see the Allow header"),
        ),
        None => Problem::new(ErrorCode::NotFound, format!("path \"{shown}\" not found")),
    })
}

/// The route that a path belongs to.
pub(crate) fn template(path: &str) -> Option<&'static str> {
    RULES
        .iter()
        .map(|(_, route, _)| *route)
        .find(|route| matches(route, path))
}

/// Like the router, compares undecoded segments, and allows an empty id except at the end.
fn matches(route: &str, path: &str) -> bool {
    let Some((prefix, rest)) = route.split_once('{') else {
        return route == path;
    };
    let suffix = rest.trim_start_matches("id}");
    let id = path
        .strip_prefix(prefix)
        .and_then(|it| it.strip_suffix(suffix));
    id.is_some_and(|id| !id.contains('/')) && !path.ends_with('/')
}

//! Finds the route of a request, and the role that it needs.
//!
//! Each route declares its role, and a request for anything else is denied. The same lookup finds
//! the handler.

use std::ops::Range;

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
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

/// Who may use one method of one path. `GET` includes `HEAD`.
#[derive(Clone, Copy)]
pub(crate) struct Rule {
    pub(crate) method: &'static str,
    /// A template with at most one `{id}`, which may end in `/{tenant}`.
    pub(crate) path: &'static str,
    pub(crate) access: Access,
    /// Whether clients repeat the request even when idle.
    pub(crate) is_background: bool,
    /// Whether a billing key may use it, whatever `access` is (S165).
    pub(crate) admits_billing: bool,
    around_id: Option<(&'static str, &'static str)>,
    has_tenant: bool,
}

impl Rule {
    pub(crate) fn new(method: &'static str, path: &'static str, access: Access) -> Self {
        Self {
            method,
            path,
            access,
            is_background: false,
            admits_billing: false,
            around_id: path.trim_end_matches("/{tenant}").split_once("{id}"),
            has_tenant: path.ends_with("/{tenant}"),
        }
    }

    /// The position of `{id}` in a path that matches.
    pub(crate) fn id_range(&self, path: &str) -> Option<Range<usize>> {
        let (prefix, suffix) = self.around_id?;
        Some(prefix.len()..self.before_tenant(path)?.len() - suffix.len())
    }

    fn before_tenant<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.has_tenant {
            Some(path.rsplit_once('/')?.0)
        } else {
            Some(path)
        }
    }

    /// Compares undecoded segments, and allows an empty id except at the end.
    fn matches(&self, path: &str) -> bool {
        let Some((prefix, suffix)) = self.around_id else {
            return self.path == path;
        };
        let id = self
            .before_tenant(path)
            .and_then(|path| path.strip_prefix(prefix))
            .and_then(|it| it.strip_suffix(suffix));
        id.is_some_and(|id| !id.contains('/')) && !path.ends_with('/')
    }
}

/// The rules of all routes, which are searched in order.
pub(crate) struct Policy {
    rules: Vec<Rule>,
}

impl Policy {
    pub(crate) fn new(rules: Vec<Rule>) -> Self {
        Self { rules }
    }

    /// Returns the index of a request's rule. A request without one gets 404 or 405.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Result<usize, ProblemDetails> {
        let wanted = if method == Method::HEAD {
            "GET"
        } else {
            method.as_str()
        };
        let mut rules = self.rules.iter();
        if let Some(index) = rules.position(|rule| rule.method == wanted && rule.matches(path)) {
            return Ok(index);
        }
        let (shown, method) = (excerpt(path), excerpt(method.as_str()));
        Err(match self.rules_for(path).next() {
            Some(_) => ProblemDetails::new(
                ErrorCode::MethodNotAllowed,
                format!("{shown} does not support {method}; see the Allow header"),
            ),
            None => ProblemDetails::new(ErrorCode::NotFound, format!("path \"{shown}\" not found")),
        })
    }

    /// The rules of all methods of a path.
    pub(crate) fn rules_for(&self, path: &str) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.matches(path))
    }

    /// The value of the `Allow` header.
    pub(crate) fn allowed_methods(&self, path: &str) -> String {
        let methods = self.rules_for(path).map(|rule| match rule.method {
            "GET" => "GET,HEAD",
            method => method,
        });
        methods.collect::<Vec<_>>().join(",")
    }
}

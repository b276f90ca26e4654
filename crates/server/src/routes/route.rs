//! The declaration of one method of one path.
//!
//! By default the leader handles a request, preconditions are rejected, any format will do, and an
//! overloaded node sheds the request. A key with `read: "own"` is denied, so that a new route cannot
//! reveal other owners' resources by oversight. The methods of [`Endpoint`] change that.

use std::pin::Pin;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use http::Extensions;

use crate::middleware::auth::policy::{Access, Rule};
use crate::middleware::leader_forwarding::{Preconditions, ResponseMode};
use crate::openapi::Operation;
use crate::state::AppState;

pub(super) type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;
/// A handler without its type, so that the middleware is compiled once for all routes.
type BoxedHandler = Box<dyn Fn(Request, AppState) -> ResponseFuture + Send + Sync>;
/// Runs when a router is built, and returns extensions for the route's requests.
type Setup = fn(&AppState) -> Extensions;

/// An endpoint and its description.
pub(super) struct Route {
    pub(super) endpoint: Endpoint,
    operation_id: &'static str,
    summary: &'static str,
    details: fn(Operation) -> Operation,
}

/// How requests to a route are authorized and handled.
pub(super) struct Endpoint {
    pub(super) rule: Rule,
    pub(super) handler: BoxedHandler,
    pub(super) format: Option<u32>,
    pub(super) routing: Routing,
    pub(super) preconditions: Preconditions,
    pub(super) is_sheddable: bool,
    /// Whether keys with `read: "own"` may use the route (S113).
    pub(super) serves_own_readers: bool,
    pub(super) setup: Option<Setup>,
}

/// Which node runs the handler.
#[derive(Clone, Copy)]
pub(super) enum Routing {
    Local,
    Leader(ResponseMode),
    /// The leader responds, and then the receiving node waits for the job.
    LeaderThenWait,
    /// The leader responds, and then the receiving node waits for a queued take.
    LeaderThenTake,
}

/// Any `async fn` whose arguments are extractors.
pub(super) trait HandlerFn<T>: Handler<T, AppState, Future = ResponseFuture> {
    fn boxed(self) -> BoxedHandler {
        Box::new(move |request, app| Handler::call(self.clone(), request, app))
    }
}

impl<T, H: Handler<T, AppState, Future = ResponseFuture>> HandlerFn<T> for H {}

/// Also serves `HEAD`.
pub(super) fn get<T>(path: &'static str, access: Access, handler: impl HandlerFn<T>) -> Endpoint {
    Endpoint::new("GET", path, access, handler.boxed())
}

pub(super) fn post<T>(path: &'static str, access: Access, handler: impl HandlerFn<T>) -> Endpoint {
    Endpoint::new("POST", path, access, handler.boxed())
}

pub(super) fn put<T>(path: &'static str, access: Access, handler: impl HandlerFn<T>) -> Endpoint {
    Endpoint::new("PUT", path, access, handler.boxed())
}

pub(super) fn delete<T>(
    path: &'static str,
    access: Access,
    handler: impl HandlerFn<T>,
) -> Endpoint {
    Endpoint::new("DELETE", path, access, handler.boxed())
}

impl Endpoint {
    fn new(
        method: &'static str,
        path: &'static str,
        access: Access,
        handler: BoxedHandler,
    ) -> Self {
        Self {
            rule: Rule::new(method, path, access),
            handler,
            format: None,
            routing: Routing::Leader(ResponseMode::Immediate),
            preconditions: Preconditions::Unsupported,
            is_sheddable: true,
            serves_own_readers: false,
            setup: None,
        }
    }

    /// Admits keys with `read: "own"`, because the handler applies their `Visibility`.
    pub(super) fn filtered(mut self) -> Self {
        self.serves_own_readers = true;
        self
    }

    /// Admits keys with `read: "own"`, because a response names nothing of another owner.
    pub(super) fn unfiltered(self) -> Self {
        self.filtered()
    }

    /// Admits billing keys that list the quota in the path, if it has one.
    pub(super) fn for_billing(mut self) -> Self {
        self.rule.admits_billing = true;
        self
    }

    /// Rejects requests while a node does not support `format`.
    pub(super) fn needs_format(mut self, format: u32) -> Self {
        self.format = Some(format);
        self
    }

    /// Accepts `If-Match` and `If-None-Match`.
    pub(super) fn preconditions(mut self) -> Self {
        self.preconditions = Preconditions::Supported;
        self
    }

    /// Runs the handler on the receiving node, even without a leader.
    pub(super) fn local(mut self) -> Self {
        self.routing = Routing::Local;
        self
    }

    /// Lets the leader delay its response until it has an update.
    pub(super) fn long_poll(mut self) -> Self {
        self.routing = Routing::Leader(ResponseMode::LongPoll);
        self
    }

    /// Accepts `wait=start` and `wait=end`.
    pub(super) fn waits_for_job(mut self) -> Self {
        self.routing = Routing::LeaderThenWait;
        self
    }

    /// Waits for a take that the leader has queued.
    pub(super) fn waits_for_take(mut self) -> Self {
        self.routing = Routing::LeaderThenTake;
        self
    }

    /// Marks a long poll that clients repeat even when idle. It is neither timed nor traced.
    pub(super) fn background(mut self) -> Self {
        self.rule.is_background = true;
        self
    }

    /// Skips load shedding, which also sets the deadline that forwarding needs. Implies
    /// [`Self::local`] and any format. The handler must limit the body that it reads.
    pub(super) fn never_shed(mut self) -> Self {
        self.is_sheddable = false;
        self.local()
    }

    pub(super) fn setup(mut self, setup: Setup) -> Self {
        self.setup = Some(setup);
        self
    }

    /// Completes the declaration. `details` runs only if the OpenAPI document is requested.
    pub(super) fn describe(
        self,
        operation_id: &'static str,
        summary: &'static str,
        details: fn(Operation) -> Operation,
    ) -> Route {
        Route {
            endpoint: self,
            operation_id,
            summary,
            details,
        }
    }
}

impl Route {
    pub(super) fn operation(&self) -> Operation {
        let operation = Operation::new(self.endpoint.rule, self.operation_id, self.summary);
        let operation = (self.details)(operation);
        match self.endpoint.format {
            Some(_) => operation.errors(&[409]),
            None => operation,
        }
    }
}

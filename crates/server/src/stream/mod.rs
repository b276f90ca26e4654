//! `GET /v1/stream`: server-sent events from this node's own state.
//!
//! Each event replaces the previous one of its topic, so changes coalesce and a client that
//! reconnects needs no cursor. One task, the publisher, reads the state for all streams and encodes
//! each distinct topic once per [`Visibility`]. It sleeps while there are no streams.
//!
//! The five minutes of the live charts are in each node's memory (`history`). The dashboard reads
//! longer ranges from the usage history.
//!
//! # Caveats
//!
//! - The state is read in short steps, so the rows of one event may reflect different log entries.

mod degraded;
mod detail;
mod history;
mod jobs;
mod publisher;
mod reader;
mod row;
mod starts;
mod table;
mod topic;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use http::Extensions;
use tokio::sync::mpsc;

use crate::convert::visibility::Visibility;
use crate::protocol::extract::Query;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::budget::Budget;
use reader::Reader;
use topic::{StreamQuery, Topic};

const STREAMS_MAX: usize = 128;
/// Gives each of four owners room for a few browser tabs.
const STREAMS_RESERVE: usize = 32;

/// The handler's link to the publisher.
#[derive(Clone)]
pub(crate) struct Streams {
    slots: Arc<Budget>,
    new_readers: mpsc::Sender<Reader>,
}

/// Spawns the publisher, which ends at shutdown, and links the route of [`open`] to it.
pub(crate) fn start(app: &AppState) -> Extensions {
    let (new_readers, receiver) = mpsc::channel(STREAMS_MAX);
    tokio::spawn(publisher::run(app.clone(), receiver));
    let slots = Budget::with_reserve(STREAMS_MAX, STREAMS_RESERVE);
    let mut extensions = Extensions::new();
    extensions.insert(Streams { slots, new_readers });
    extensions
}

pub(crate) async fn open(
    State(app): State<AppState>,
    Extension(streams): Extension<Streams>,
    principal: Principal,
    visibility: Visibility,
    Query(query): Query<StreamQuery>,
) -> Result<Response, ApiError> {
    let topics = query.topics()?;
    if topics.contains(&Topic::Stats) {
        visibility.require_all("the topic `stats`")?;
    }
    let (reader, mut events) = Reader::new(topics, visibility);
    if app.is_detached() {
        return Err(ApiError::no_leader(
            "this node is stopping, is not a member or has a hung disk",
        ));
    }
    let owner = principal.key.as_ref().map(|key| &key.owner);
    let slot = streams.slots.take(owner, 1).ok_or_else(too_many)?;
    streams
        .new_readers
        .try_send(reader)
        .map_err(|_| too_many())?;
    let events = stream::poll_fn(move |context| {
        // The slot lasts as long as the body, so it also limits the memory of stalled streams.
        let _slot = &slot;
        events.poll_recv(context)
    });
    let events = events.take_until(async move {
        app.access_ended(&principal).await;
    });
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store, no-transform"),
        ("x-content-type-options", "nosniff"),
        // Turns off nginx's response buffering.
        ("x-accel-buffering", "no"),
    ];
    let body = Body::from_stream(events.map(Ok::<_, Infallible>));
    Ok((headers, body).into_response())
}

fn too_many() -> ApiError {
    ApiError::overloaded(&format!(
        "this node serves at most {STREAMS_MAX} streams, and keeps some for other owners; \
         close one or use another node"
    ))
}

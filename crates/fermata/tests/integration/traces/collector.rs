//! An OTLP/HTTP receiver that keeps the spans it gets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as AnyValue;
use prost::Message;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::harness::wait_for;

#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) name: String,
    pub(super) trace: String,
    pub(super) id: String,
    pub(super) parent: String,
    /// Includes those of the resource.
    pub(super) attributes: BTreeMap<String, Value>,
}

pub(super) struct Collector {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<(HeaderMap, Bytes)>>>,
    _runtime: Runtime,
}

impl Collector {
    pub(super) fn start() -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime
            .block_on(TcpListener::bind("127.0.0.1:0"))
            .expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        let receive = move |headers: HeaderMap, body: Bytes| async move {
            received.lock().expect("a lock").push((headers, body));
        };
        let router = Router::new().route("/v1/traces", post(receive));
        runtime.spawn(axum::serve(listener, router).into_future());
        Self {
            url,
            requests,
            _runtime: runtime,
        }
    }

    pub(super) fn requests(&self) -> Vec<(HeaderMap, Bytes)> {
        self.requests.lock().expect("a lock").clone()
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        let requests = self.requests().into_iter();
        requests.flat_map(|(_, body)| decode(body)).collect()
    }

    pub(super) fn wait_for(&self, what: &str, matches: impl Fn(&Span) -> bool) -> Span {
        wait_for(what, || self.spans().into_iter().find(&matches))
    }
}

fn decode(body: Bytes) -> Vec<Span> {
    let request = ExportTraceServiceRequest::decode(body).expect("an OTLP request");
    let mut spans = Vec::new();
    for batch in request.resource_spans {
        let resource = batch.resource.expect("a resource").attributes;
        for span in batch.scope_spans.into_iter().flat_map(|scope| scope.spans) {
            let attributes = resource.iter().cloned().chain(span.attributes);
            spans.push(Span {
                name: span.name,
                trace: hex(&span.trace_id),
                id: hex(&span.span_id),
                parent: hex(&span.parent_span_id),
                attributes: attributes.map(attribute).collect(),
            });
        }
    }
    spans
}

fn attribute(pair: KeyValue) -> (String, Value) {
    let value = match pair.value.and_then(|any| any.value) {
        Some(AnyValue::StringValue(text)) => text.into(),
        Some(AnyValue::IntValue(number)) => number.into(),
        Some(AnyValue::BoolValue(flag)) => flag.into(),
        other => panic!("unexpected value {other:?}"),
    };
    (pair.key, value)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

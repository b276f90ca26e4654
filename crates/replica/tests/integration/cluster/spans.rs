//! Each rate limit check is traced once, by the leader (S44).

use crate::cluster::harness::{Cluster, propose};
use fermata_pool::command::{Command, Executor, JobRequest, Override};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, RateLimit, Style};
use fermata_replica::RATE_SPANS_TARGET;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::{Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

type Fields = BTreeMap<&'static str, String>;

/// Records the fields of every rate check span.
#[derive(Clone, Default)]
struct SpanRecorder(Arc<Mutex<Vec<Fields>>>);

impl<S: Subscriber> Layer<S> for SpanRecorder {
    // The subscriber is global, so anything else that it enabled would slow the other tests.
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.target() == RATE_SPANS_TARGET
    }

    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        if span.metadata().target() == RATE_SPANS_TARGET {
            assert_eq!(span.metadata().name(), "rate_limit_check");
            let mut fields = FieldVisitor(Fields::new());
            span.record(&mut fields);
            let mut spans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            spans.push(fields.0);
        }
    }
}

struct FieldVisitor(Fields);

impl Visit for FieldVisitor {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

impl SpanRecorder {
    /// Drains the recorded spans, as `key count window style outcome`.
    fn take(&self) -> Vec<String> {
        let mut spans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let line = |fields: Fields| {
            assert_eq!(fields.len(), 5, "{fields:?}");
            [
                "rate_limit.key",
                "rate_limit.count",
                "rate_limit.window_seconds",
                "rate_limit.style",
                "rate_limit.outcome",
            ]
            .map(|name| fields[name].clone())
            .join(" ")
        };
        spans.drain(..).map(line).collect()
    }
}

fn enabled(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

/// The pool allows one start a week and queues the rest. The bucket allows five.
fn submit(id: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        limits: vec![
            enabled(LimitKind::Job(JobLimit {
                rate: 1,
                window: Some(604_800),
                style: Some(Style::Sliding),
                cap_key: Some("pool".into()),
                mode: Some(Mode::Wait),
                ..JobLimit::default()
            })),
            bucket(None),
        ],
        ..JobRequest::default()
    }))
}

fn bucket(mode: Option<Mode>) -> Limit {
    enabled(LimitKind::Rate(RateLimit {
        key: "mail".into(),
        count: 5,
        per_seconds: 604_800,
        style: Some(Style::TokenBucket),
        burst: None,
        mode,
    }))
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_emits_one_span_per_rate_check() {
    // Nodes apply entries on their own threads. No other test proposes a job with a rate.
    let spans = SpanRecorder::default();
    let subscriber = tracing_subscriber::registry().with(spans.clone());
    assert!(tracing::subscriber::set_global_default(subscriber).is_ok());

    let cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &submit("a")).await;
    cluster.wait_for_same_state().await;
    let started = [
        "cap:pool 1 604800 sliding acquired",
        "rate:mail 5 604800 token_bucket acquired",
    ];
    assert_eq!(
        spans.take(),
        started,
        "one span each, although three nodes applied the entry"
    );

    propose(&cluster, &submit("b")).await;
    assert_eq!(spans.take(), ["cap:pool 1 604800 sliding throttled"]);

    let block = Command::PutOverride {
        scope: "rate:mail".into(),
        sizes: Override {
            count: Some(0),
            window_s: Some(60),
            ..Override::default()
        },
    };
    propose(&cluster, &block).await;
    let skipping = Command::Submit(Box::new(JobRequest {
        id: "c".into(),
        executor: Some(Executor::Caller),
        limits: vec![bucket(Some(Mode::Skip))],
        ..JobRequest::default()
    }));
    spans.take();
    propose(&cluster, &skipping).await;
    let in_force = ["rate:mail 0 60 token_bucket skipped"];
    assert_eq!(spans.take(), in_force, "the span has the overridden size");

    propose(&cluster, &skipping).await;
    assert_eq!(spans.take(), [""; 0], "a repeated launch checks no rate");
    cluster.wait_for_same_state().await;
}

//! Exports request and rate limit spans over OTLP/HTTP.
//!
//! A finished span enters a bounded queue, or is dropped if that is full. Separate threads send the
//! queue, so a slow collector cannot stall a node.

mod http_client;
mod settings;
mod variables;

use std::io;
use std::time::Duration;

use fermata_server::{RATE_SPANS_TARGET, REQUEST_SPANS_TARGET};
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SdkTracerProvider};
use tokio::runtime::{self, Runtime};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::registry::LookupSpan;

use self::http_client::CollectorClient;
use self::settings::Settings;
use self::variables::Variables;
use crate::error::CommandError;

/// How long an unresponsive collector may delay the exit.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(3);

/// Sends the remaining spans when dropped.
#[derive(Debug)]
pub(super) struct Exporter {
    provider: SdkTracerProvider,
    runtime: Option<Runtime>,
}

impl Exporter {
    /// Starts the exporter, if the `OTEL_*` variables ask for one. Adds a warning for each ignored
    /// value.
    pub(super) fn from_environment(
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, CommandError> {
        let lookup = |name: &str| std::env::var(name).ok();
        let settings = Settings::read(&mut Variables::new(&lookup, warnings))?;
        let started = settings.map(Self::start).transpose();
        started.map_err(CommandError::cannot("start the OTLP exporter"))
    }

    fn start(settings: Settings) -> io::Result<Self> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("otlp")
            .enable_all()
            .build()?;
        let exporter = SpanExporter::builder()
            .with_http()
            .with_timeout(settings.collector.timeout)
            .with_http_client(CollectorClient::new(
                &settings.collector,
                runtime.handle().clone(),
            ))
            .build()
            .map_err(io::Error::other)?;
        let processor = BatchSpanProcessor::builder(exporter)
            .with_batch_config(settings.batch)
            .build();
        let provider = SdkTracerProvider::builder()
            .with_resource(resource(settings.attributes))
            .with_sampler(settings.sampler)
            .with_span_processor(processor)
            .build();
        Ok(Self {
            provider,
            runtime: Some(runtime),
        })
    }

    pub(super) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        // `enabled!` leaves per-layer filter state behind, which would drop the next span or log
        // line if its callsite were cached as always enabled.
        let filter = dynamic_filter_fn(|metadata, _| is_exported(metadata))
            .with_callsite_filter(|metadata| match is_exported(metadata) {
                true => Interest::sometimes(),
                false => Interest::never(),
            })
            .with_max_level_hint(LevelFilter::INFO);
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("fermata"))
            .with_location(false)
            .with_target(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            .with_filter(filter)
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Err(error) = self.provider.shutdown_with_timeout(FLUSH_TIME_MAX) {
            tracing::warn!(%error, "cannot export the remaining spans");
        }
        // Dropping it would wait for a hanging DNS lookup.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Log events and the spans of libraries may quote request data, so they are never exported.
fn is_exported(metadata: &Metadata<'_>) -> bool {
    metadata.is_span() && [RATE_SPANS_TARGET, REQUEST_SPANS_TARGET].contains(&metadata.target())
}

/// Later attributes replace earlier ones.
fn resource(given: Vec<KeyValue>) -> Resource {
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    Resource::builder_empty()
        .with_service_name("fermata")
        .with_attributes([
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", uuid::Uuid::now_v7().to_string()),
            KeyValue::new("host.name", host),
        ])
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(given)
        .build()
}

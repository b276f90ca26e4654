//! The exporter's settings, from the `OTEL_*` variables.

use std::path::Path;
use std::time::Duration;

use fermata_tls::Trust;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use opentelemetry::KeyValue;
use opentelemetry_sdk::trace::{BatchConfig, BatchConfigBuilder, Sampler};

use super::variables::{Variables, pairs, percent_decode};
use crate::error::CommandError;

/// The variable for traces, then the general one that it overrides.
macro_rules! names {
    ($option:literal) => {
        &[
            concat!("OTEL_EXPORTER_OTLP_TRACES_", $option),
            concat!("OTEL_EXPORTER_OTLP_", $option),
        ]
    };
}

const TIMEOUT_MS_DEFAULT: u32 = 10_000;
const DELAY_MS_DEFAULT: u32 = 5_000;
const QUEUE_SPANS_DEFAULT: usize = 2_048;
const BATCH_SPANS_DEFAULT: usize = 512;
/// The queue is allocated in full at startup.
const QUEUE_SPANS_MAX: usize = 1_000_000;
const EXPORTERS: [&str; 6] = [
    "otlp",
    "none",
    "console",
    "logging",
    "zipkin",
    "otlp/stdout",
];
const PROTOCOLS: [&str; 3] = ["http/protobuf", "http/json", "grpc"];
const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) collector: Collector,
    pub(super) sampler: Sampler,
    pub(super) batch: BatchConfig,
    /// The OpenTelemetry resource attributes. Later ones replace earlier ones.
    pub(super) attributes: Vec<KeyValue>,
}

/// How to reach the collector. The SDK reads its URL.
#[derive(Debug)]
pub(super) struct Collector {
    pub(super) timeout: Duration,
    pub(super) trust: Trust,
    pub(super) headers: HeaderMap,
}

impl Settings {
    /// Returns `None` if export is off.
    pub(super) fn read(variables: &mut Variables<'_>) -> Result<Option<Self>, CommandError> {
        let is_disabled = variables.choice(&["OTEL_SDK_DISABLED"], &["true", "false"]);
        if is_disabled == Some("true") || !is_selected(variables) {
            return Ok(None);
        }
        Ok(Some(Self {
            collector: collector(variables)?,
            sampler: sampler(variables),
            batch: batch(variables),
            attributes: attributes(variables),
        }))
    }
}

fn is_selected(variables: &mut Variables<'_>) -> bool {
    let selected = variables.parsed(&["OTEL_TRACES_EXPORTER"], "otlp or none", |list| {
        let has = |name: &str| {
            list.split(',')
                .any(|it| it.trim().eq_ignore_ascii_case(name))
        };
        EXPORTERS.into_iter().any(has).then(|| has("otlp"))
    });
    selected.unwrap_or_else(|| variables.text(names!("ENDPOINT")).is_some())
}

fn collector(variables: &mut Variables<'_>) -> Result<Collector, CommandError> {
    if let Some((name, url)) = variables.text(names!("ENDPOINT"))
        && !is_http_url(&url)
    {
        // Not quoted, because it may hold credentials.
        let message = format!("invalid {name}: expected an http:// or https:// URL");
        return Err(CommandError::Usage(message));
    }
    for &name in names!("PROTOCOL") {
        match variables.choice(&[name], &PROTOCOLS) {
            None => {}
            Some("http/protobuf") => break,
            Some(given) => return Err(invalid(name, given, "only http/protobuf is supported")),
        }
    }
    // Only warns about other values.
    variables.choice(names!("COMPRESSION"), &["none"]);
    let timeout_ms = match variables.number(names!("TIMEOUT"), &(0..=u32::MAX)) {
        None => TIMEOUT_MS_DEFAULT,
        // Zero means no limit.
        Some(0) => u32::MAX,
        Some(timeout_ms) => timeout_ms,
    };
    let trust = match variables.text(names!("CERTIFICATE")) {
        None => Trust::system(),
        Some((name, path)) => Trust::from_file(Path::new(&path))
            .map_err(|error| invalid(name, &path, &format!("expected a PEM file: {error}")))?,
    };
    Ok(Collector {
        timeout: Duration::from_millis(timeout_ms.into()),
        trust,
        headers: headers(variables),
    })
}

fn headers(variables: &mut Variables<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let Some((variable, list)) = variables.text(names!("HEADERS")) else {
        return headers;
    };
    for (position, pair) in (1..).zip(pairs(&list)) {
        match pair.and_then(|(name, value)| header(name, value)) {
            Some((name, value)) => {
                headers.insert(name, value);
            }
            None => variables.warn(format!(
                "ignoring entry {position} of {variable}: expected a header as name=value"
            )),
        }
    }
    headers
}

fn header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    // Like the SDK, accept a token with an unescaped `%`.
    let value = percent_decode(value).unwrap_or_else(|| value.to_owned());
    let mut value = HeaderValue::try_from(value.into_bytes()).ok()?;
    value.set_sensitive(true);
    Some((name.parse().ok()?, value))
}

fn sampler(variables: &mut Variables<'_>) -> Sampler {
    let name = variables.choice(&["OTEL_TRACES_SAMPLER"], &SAMPLERS);
    let name = name.unwrap_or("parentbased_always_on");
    let root_name = name.strip_prefix("parentbased_");
    let root = match root_name.unwrap_or(name) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        _ => {
            let ratio = variables.number(&["OTEL_TRACES_SAMPLER_ARG"], &(0.0..=1.0));
            Sampler::TraceIdRatioBased(ratio.unwrap_or(1.0))
        }
    };
    match root_name {
        Some(_) => Sampler::ParentBased(Box::new(root)),
        None => root,
    }
}

fn batch(variables: &mut Variables<'_>) -> BatchConfig {
    let spans = 1..=QUEUE_SPANS_MAX;
    let queue = variables.number(&["OTEL_BSP_MAX_QUEUE_SIZE"], &spans);
    let batch = variables.number(&["OTEL_BSP_MAX_EXPORT_BATCH_SIZE"], &spans);
    let delay_ms = variables.number(&["OTEL_BSP_SCHEDULE_DELAY"], &(0..=u32::MAX));
    let queue = queue.unwrap_or(QUEUE_SPANS_DEFAULT);
    // Without a delay, the SDK's thread would spin.
    let delay_ms = delay_ms.unwrap_or(DELAY_MS_DEFAULT).max(1);
    BatchConfigBuilder::default()
        .with_max_queue_size(queue)
        .with_max_export_batch_size(batch.unwrap_or(BATCH_SPANS_DEFAULT).min(queue))
        .with_scheduled_delay(Duration::from_millis(delay_ms.into()))
        .build()
}

fn attributes(variables: &mut Variables<'_>) -> Vec<KeyValue> {
    let attribute = |pair: Option<(&str, &str)>| {
        let (key, value) = pair?;
        Some(KeyValue::new(percent_decode(key)?, percent_decode(value)?))
    };
    // One invalid entry discards the whole list.
    let parse = |list: &str| pairs(list).map(attribute).collect::<Option<Vec<_>>>();
    let expected = "percent-encoded key=value pairs, separated by commas";
    let given = variables.parsed(&["OTEL_RESOURCE_ATTRIBUTES"], expected, parse);
    let name = variables.text(&["OTEL_SERVICE_NAME"]);
    let name = name.map(|(_, name)| KeyValue::new("service.name", name));
    given.into_iter().flatten().chain(name).collect()
}

fn is_http_url(text: &str) -> bool {
    text.parse::<Uri>()
        .is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
}

fn invalid(name: &'static str, given: &str, allowed: &str) -> CommandError {
    CommandError::Setting {
        name,
        given: given.to_owned(),
        allowed: allowed.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector.invalid");

    fn read(given: &[(&str, &str)]) -> (Result<Option<Settings>, CommandError>, Vec<String>) {
        let lookup = |name: &str| {
            let found = given.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let mut warnings = Vec::new();
        let settings = Settings::read(&mut Variables::new(&lookup, &mut warnings));
        (settings, warnings)
    }

    fn valid(given: &[(&str, &str)]) -> Settings {
        let (settings, warnings) = read(&[&[ENDPOINT], given].concat());
        assert!(warnings.is_empty(), "{warnings:?}");
        settings.unwrap().unwrap()
    }

    #[test]
    fn export_is_off_unless_requested() {
        let is_on = |variables: &[(&str, &str)]| read(variables).0.unwrap().is_some();
        assert!(!is_on(&[]));
        assert!(!is_on(&[(ENDPOINT.0, "")]));
        assert!(!is_on(&[("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]));
        assert!(!is_on(&[ENDPOINT, ("OTEL_SDK_DISABLED", "TRUE")]));
        assert!(!is_on(&[ENDPOINT, ("OTEL_TRACES_EXPORTER", "NONE")]));
        assert!(is_on(&[ENDPOINT]));
        assert!(is_on(&[ENDPOINT, ("OTEL_TRACES_EXPORTER", "")]));
        assert!(is_on(&[("OTEL_TRACES_EXPORTER", "console, otlp")]));
    }

    #[test]
    fn errors_name_the_variable() {
        for (name, value) in [
            (
                "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
                "collector.invalid:4318",
            ),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "GRPC"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "missing.pem"),
        ] {
            let error = read(&[ENDPOINT, (name, value)]).0.unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn invalid_values_warn_and_count_as_unset() {
        let defaults = format!("{:?}", valid(&[]));
        for (name, value) in [
            ("OTEL_SDK_DISABLED", "yes"),
            ("OTEL_TRACES_EXPORTER", "oltp"),
            ("OTEL_TRACES_SAMPLER", "never"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "pigeon"),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "5s"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Bearer s3cr3t"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
            ("OTEL_BSP_SCHEDULE_DELAY", "-1"),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=1,b"),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=1,b=100%"),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=%ff"),
        ] {
            let (settings, warnings) = read(&[ENDPOINT, (name, value)]);
            assert_eq!(
                format!("{:?}", settings.unwrap().unwrap()),
                defaults,
                "{name}"
            );
            assert_eq!(warnings.len(), 1, "{name}");
            assert!(warnings[0].contains(name) && !warnings[0].contains("s3cr3t"));
            assert_eq!(format!("{:?}", valid(&[(name, "")])), defaults, "{name}");
        }
    }

    #[test]
    fn sampler_names_ignore_case() {
        for (name, expected) in [
            ("ALWAYS_OFF", "AlwaysOff"),
            (
                "ParentBased_TraceIdRatio",
                "ParentBased(TraceIdRatioBased(0.25))",
            ),
        ] {
            let given = [
                ("OTEL_TRACES_SAMPLER", name),
                ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
            ];
            assert_eq!(format!("{:?}", valid(&given).sampler), expected);
        }
    }
}

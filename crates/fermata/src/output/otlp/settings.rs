//! The `OTEL_*` variables that the SDK leaves to the application or does not validate.

use std::path::Path;
use std::time::Duration;

use fermata_tls::Trust;
use http::Uri;

use crate::error::CommandError;

/// The variable for traces, then the general one that it overrides.
macro_rules! names {
    ($option:literal) => {
        [
            concat!("OTEL_EXPORTER_OTLP_TRACES_", $option),
            concat!("OTEL_EXPORTER_OTLP_", $option),
        ]
    };
}

const TIMEOUT_MS_DEFAULT: u32 = 10_000;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) timeout: Duration,
    pub(super) trust: Trust,
}

/// Reads a variable. OpenTelemetry treats an empty one as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl Settings {
    /// Returns `None` if export is off.
    pub(super) fn read(
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, CommandError> {
        let first = |names: [&'static str; 2]| {
            names
                .into_iter()
                .find_map(|name| Some((name, variable(name)?)))
        };
        let endpoint = first(names!("ENDPOINT"));
        let is_selected = match variable("OTEL_TRACES_EXPORTER") {
            Some(list) => list
                .split(',')
                .any(|name| name.trim().eq_ignore_ascii_case("otlp")),
            None => endpoint.is_some(),
        };
        let disabled = variable("OTEL_SDK_DISABLED").unwrap_or_default();
        if !is_selected || disabled.eq_ignore_ascii_case("true") {
            return Ok(None);
        }
        if let Some((name, url)) = endpoint
            && !is_http_url(&url)
        {
            // Not quoted, because it may hold credentials.
            let message = format!("invalid {name}: expected an http:// or https:// URL");
            return Err(CommandError::Usage(message));
        }
        if let Some((name, given)) = first(names!("PROTOCOL"))
            && !given.eq_ignore_ascii_case("http/protobuf")
        {
            return Err(invalid(name, given, "only http/protobuf is supported"));
        }
        let timeout_ms = match first(names!("TIMEOUT")) {
            None => TIMEOUT_MS_DEFAULT,
            Some((name, given)) => match given.parse() {
                // Zero means no limit.
                Ok(0) => u32::MAX,
                Ok(timeout_ms) => timeout_ms,
                Err(_) => return Err(invalid(name, given, "expected milliseconds")),
            },
        };
        let trust = match first(names!("CERTIFICATE")) {
            None => Trust::system(),
            Some((name, path)) => Trust::from_file(Path::new(&path))
                .map_err(|error| invalid(name, path, &format!("expected a PEM file: {error}")))?,
        };
        let timeout = Duration::from_millis(timeout_ms.into());
        Ok(Some(Self { timeout, trust }))
    }
}

fn is_http_url(text: &str) -> bool {
    text.parse::<Uri>()
        .is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
}

fn invalid(name: &'static str, given: String, allowed: &str) -> CommandError {
    let allowed = allowed.to_owned();
    CommandError::Setting {
        name,
        given,
        allowed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector.invalid");

    fn read(variables: &[(&str, &str)]) -> Result<Option<Settings>, CommandError> {
        Settings::read(|name| {
            let found = variables.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn export_is_off_unless_requested() {
        let is_on = |variables: &[(&str, &str)]| read(variables).unwrap().is_some();
        assert!(!is_on(&[]));
        assert!(!is_on(&[("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]));
        assert!(!is_on(&[ENDPOINT, ("OTEL_SDK_DISABLED", "TRUE")]));
        assert!(!is_on(&[ENDPOINT, ("OTEL_TRACES_EXPORTER", "none")]));
        assert!(is_on(&[ENDPOINT]));
        assert!(is_on(&[("OTEL_TRACES_EXPORTER", "console, otlp")]));
    }

    #[test]
    fn errors_name_the_variable() {
        for (name, value) in [
            (
                "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
                "collector.invalid:4318",
            ),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "5s"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "missing.pem"),
        ] {
            let error = read(&[ENDPOINT, (name, value)]).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}

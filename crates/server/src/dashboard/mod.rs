//! Serves the dashboard's prebuilt files, which are embedded in the binary.
//!
//! They hold no data, so they need no API key. Browsers revalidate them on every load and therefore
//! see an upgrade at once.
//!
//! The bundle is committed, so `cargo build` needs no Node.js.

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::{HeaderMap, HeaderName, StatusCode, Uri, header};
use sha2::{Digest, Sha256};

use crate::protocol::response::ApiError;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

macro_rules! embed {
    ($name:literal) => {
        include_bytes!(concat!("../../dashboard/dist/", $name))
    };
}

static INDEX: LazyLock<File> =
    LazyLock::new(|| File::new("text/html; charset=utf-8", embed!("index.html")));

static ASSETS: LazyLock<[(&str, File); 4]> = LazyLock::new(|| {
    let script = File::new("text/javascript; charset=utf-8", embed!("app.js"));
    let styles = File::new("text/css; charset=utf-8", embed!("app.css"));
    let icon = File::new("image/svg+xml", embed!("icon.svg"));
    let licenses = File::new("text/plain; charset=utf-8", embed!("LICENSES.txt"));
    [
        ("/assets/app.js", script.with_gzip(embed!("app.js.gz"))),
        ("/assets/app.css", styles.with_gzip(embed!("app.css.gz"))),
        ("/assets/icon.svg", icon),
        ("/assets/LICENSES.txt", licenses),
    ]
});

pub(crate) async fn index(headers: HeaderMap) -> Response {
    INDEX.respond(&headers)
}

pub(crate) async fn asset(uri: Uri, headers: HeaderMap) -> Result<Response, ApiError> {
    let Some((_, file)) = ASSETS.iter().find(|(path, _)| *path == uri.path()) else {
        let detail = format!("path \"{}\" not found", excerpt(uri.path()));
        return Err(ProblemDetails::new(ErrorCode::NotFound, detail).into());
    };
    Ok(file.respond(&headers))
}

struct File {
    media_type: &'static str,
    bytes: &'static [u8],
    gzip: Option<&'static [u8]>,
    /// Weak, because both encodings share it.
    etag: String,
}

impl File {
    fn new(media_type: &'static str, bytes: &'static [u8]) -> Self {
        let digest = Sha256::digest(bytes);
        let hex: String = digest
            .iter()
            .take(12)
            .map(|it| format!("{it:02x}"))
            .collect();
        Self {
            media_type,
            bytes,
            gzip: None,
            etag: format!("W/\"{hex}\""),
        }
    }

    fn with_gzip(mut self, gzip: &'static [u8]) -> Self {
        self.gzip = Some(gzip);
        self
    }

    fn respond(&self, request: &HeaderMap) -> Response {
        let headers = [
            (header::CONTENT_TYPE, self.media_type),
            (header::ETAG, self.etag.as_str()),
            (header::CACHE_CONTROL, "no-cache"),
            (header::VARY, "accept-encoding"),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // `no-referrer` would make browsers send `Origin: null`.
            (header::REFERRER_POLICY, "same-origin"),
        ];
        let ours = self.etag.trim_start_matches("W/");
        let mut cached = list(request, header::IF_NONE_MATCH);
        if cached.any(|tag| tag == "*" || tag.trim_start_matches("W/") == ours) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        match self.gzip.filter(|_| accepts_gzip(request)) {
            Some(gzip) => (headers, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response(),
            None => (headers, self.bytes).into_response(),
        }
    }
}

/// The items of a comma-separated header.
fn list(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter();
    lines
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
        .map(str::trim)
}

fn accepts_gzip(request: &HeaderMap) -> bool {
    list(request, header::ACCEPT_ENCODING).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.trim().trim_start_matches("q=").parse::<f32>();
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_ok_and(|weight| weight > 0.0)
    })
}

//! Extractors for the path, query, headers and body. Errors name the offending field.

use std::borrow::Cow;
use std::ops::Range;

use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use fermata_api::decode::{field_error, parse};
use fermata_api::excerpt::excerpt;
use fermata_api::headers;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::id::{check_backoff_scope, check_key};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::convert::from_api;
use crate::idempotency::job_id;
use crate::protocol::header_names;
use crate::protocol::request::buffered;
use crate::protocol::response::ApiError;

/// A request extension with the position of the route's `{id}` in the path.
#[derive(Clone)]
pub(crate) struct PathId(pub(crate) Range<usize>);

/// The id in the path, percent-decoded and checked (S11).
pub(crate) struct Id(pub(crate) Box<str>);

/// The name of a pool or bucket in the path, percent-decoded and checked.
pub(crate) struct Scope(pub(crate) Box<str>);

/// Like [`Scope`], or the ID of a whole tenant, as the list of backoffs has it.
pub(crate) struct BackoffScope(pub(crate) Box<str>);

/// Like [`BackoffScope`], or a name without a prefix.
pub(crate) struct ScopeOrName(pub(crate) Box<str>);

/// The key of a bucket or the name of a quota in the path, percent-decoded and checked.
pub(crate) struct Key(pub(crate) Box<str>);

/// The tenant at the end of the path, percent-decoded and checked.
pub(crate) struct Tenant(pub(crate) Box<str>);

pub(crate) struct Query<T>(pub(crate) T);

/// A required JSON body.
pub(crate) struct Json<T>(pub(crate) T);

/// An optional JSON body. An empty body yields the default.
pub(crate) struct OptionalJson<T>(pub(crate) T);

impl<S: Send + Sync> FromRequestParts<S> for Id {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        Ok(Self(from_api::id("id", &segment)?))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for BackoffScope {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        check_backoff_scope(&segment).map_err(from_api::invalid)?;
        Ok(Self(segment.into()))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ScopeOrName {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        let checked = match fermata_ids::prefix(&segment) {
            Some(_) => check_backoff_scope(&segment),
            None => check_key("id", &segment),
        };
        checked.map_err(from_api::invalid)?;
        Ok(Self(segment.into()))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Tenant {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let tenant = decode_id(parts.uri.path().rsplit('/').next().unwrap_or_default())
            .map_err(|problem| problem.with_field("tenant"))?;
        check_key("tenant", &tenant).map_err(from_api::invalid)?;
        Ok(Self(tenant.into()))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Scope {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        Ok(Self(from_api::scope("id", &segment)?))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Key {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        Ok(Self(from_api::key("id", &segment)?.into()))
    }
}

fn segment(parts: &Parts) -> Result<Cow<'_, str>, ProblemDetails> {
    let id = parts.extensions.get::<PathId>();
    let encoded = id.and_then(|PathId(range)| parts.uri.path().get(range.clone()));
    decode_id(encoded.unwrap_or_default())
}

/// Percent-decodes the id of a path.
pub(crate) fn decode_id(encoded: &str) -> Result<Cow<'_, str>, ProblemDetails> {
    percent_decode_str(encoded).decode_utf8().map_err(|_| {
        let detail = "invalid id in the path: Invalid URL: Invalid UTF-8 in `id`";
        ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("id")
    })
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(query(&parts.uri).map(Self)?)
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let body = body(request).await?;
        Ok(parse(&body).map(Self)?)
    }
}

impl<T: DeserializeOwned + Default, S: Send + Sync> FromRequest<S> for OptionalJson<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let said = is_json(request.headers());
        let bytes = buffered(request.into_body()).await;
        if bytes.is_empty() {
            return Ok(Self(T::default()));
        }
        said?;
        Ok(parse(&bytes).map(Self)?)
    }
}

/// Reads the body after checking that its content type is JSON.
pub(crate) async fn body(request: Request) -> Result<Bytes, ApiError> {
    is_json(request.headers())?;
    Ok(buffered(request.into_body()).await)
}

/// Decodes a header value. An error message should quote only an [`excerpt`] of it.
pub(crate) fn header_text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}

pub(crate) fn is_json(given: &HeaderMap) -> Result<(), ProblemDetails> {
    let given = given.get(CONTENT_TYPE);
    if given.is_some_and(|given| given == headers::JSON) {
        return Ok(());
    }
    let given = given.map_or(Cow::Borrowed("none"), header_text);
    // Ignore parameters such as the charset: JSON is always UTF-8.
    let essence = given.split(';').next().unwrap_or("").trim();
    if essence.eq_ignore_ascii_case(headers::JSON) {
        return Ok(());
    }
    let detail = format!(
        "invalid {CONTENT_TYPE}: got {}, expected {}",
        excerpt(&given),
        headers::JSON
    );
    let problem = ProblemDetails::new(ErrorCode::UnsupportedMediaType, detail);
    Err(problem.with_field(CONTENT_TYPE.as_str()))
}

pub(crate) fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, ProblemDetails> {
    let text = uri.query().unwrap_or("");
    is_utf8(text)?;
    let pairs = form_urlencoded::parse(text.as_bytes());
    let deserializer = serde_urlencoded::Deserializer::new(pairs);
    serde_path_to_error::deserialize(deserializer).map_err(|error| {
        let path = error.path().to_string();
        let mut problem = field_error(&path, error.into_inner().to_string());
        let given = form_urlencoded::parse(text.as_bytes()).find(|(name, _)| *name == path);
        let given = given.map_or_else(String::new, |(name, value)| {
            format!("{} is \"{}\": ", excerpt(&name), excerpt(&value))
        });
        problem.detail = format!("invalid query: {given}{}", problem.detail);
        problem
    })
}

/// Rejects values that are not UTF-8, which the parser would silently alter.
fn is_utf8(query: &str) -> Result<(), ProblemDetails> {
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if percent_decode_str(value).decode_utf8().is_err() {
            let name = excerpt(&percent_decode_str(name).decode_utf8_lossy());
            let value = excerpt(value);
            let detail = format!("invalid query: {name} is {value}, expected UTF-8");
            return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(name));
        }
    }
    Ok(())
}

/// No definition reaches this revision. It stands for `If-Match: *` on a missing one.
const NO_REVISION: u64 = u64::MAX;

/// The revision that an edit requires, and the field that specified it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedRevision {
    /// 0 requires that the definition does not exist. `None` accepts any revision.
    pub(crate) revision: Option<u64>,
    field: &'static str,
}

impl ExpectedRevision {
    /// Adds the expected revision to a `revision_conflict` error.
    pub(crate) fn annotate(self, mut error: ApiError) -> ApiError {
        let problem = &mut error.problem;
        if let Some(expected) = self.revision
            && problem.code == ErrorCode::RevisionConflict
        {
            let expected = match expected {
                0 => "none".to_owned(),
                NO_REVISION => "an existing definition".to_owned(),
                revision => format!("revision {revision}"),
            };
            problem.detail = format!("{}; the request expects {expected}", problem.detail);
            problem.field = Some(self.field.to_owned());
        }
        error
    }
}

/// Reads the expected revision from `If-Match`, `If-None-Match` or the body. Where `If-Match`
/// allows several, the `current` one is chosen.
pub(crate) fn expected(
    headers: &HeaderMap,
    body: Option<u64>,
    current: Option<u64>,
) -> Result<ExpectedRevision, ProblemDetails> {
    let says = |revision, field| ExpectedRevision { revision, field };
    if let Some(given) = headers.get(headers::IF_NONE_MATCH) {
        if given == "*" && !headers.contains_key(headers::IF_MATCH) && body.is_none() {
            return Ok(says(Some(0), headers::IF_NONE_MATCH));
        }
        let given = excerpt(&header_text(given));
        let detail =
            format!("invalid If-None-Match: got {given}, expected * and no other revision");
        let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
        return Err(problem.with_field(headers::IF_NONE_MATCH));
    }
    let lines = headers.get_all(headers::IF_MATCH).iter();
    let lines: Vec<_> = lines.map(header_text).collect();
    if lines.is_empty() {
        return Ok(says(body, "revision"));
    }
    let given = lines.join(", ");
    if given.trim() == "*" {
        let revision = current.map_or(NO_REVISION, |current| body.unwrap_or(current));
        return Ok(says(Some(revision), headers::IF_MATCH));
    }
    // A proxy that compresses a response weakens its tag, which still names the exact revision.
    // Foreign tags never match.
    let mut revisions = given.split(',').filter_map(|tag| {
        let tag = tag.trim();
        let tag = tag.strip_prefix("W/").unwrap_or(tag);
        let digits = tag.strip_prefix('"')?.strip_suffix('"')?;
        digits.parse::<u64>().ok()
    });
    let matching = revisions.clone().find(|it| Some(*it) == body.or(current));
    let Some(revision) = matching.or_else(|| revisions.next()) else {
        let detail = format!(
            "invalid If-Match: got {}, expected a quoted revision such as \"3\", a list or *",
            excerpt(&given)
        );
        return Err(
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(headers::IF_MATCH)
        );
    };
    match body {
        Some(other) if other != revision => {
            let detail = format!("If-Match has revision {revision}, but the body has {other}");
            Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("revision"))
        }
        _ => Ok(says(Some(revision), headers::IF_MATCH)),
    }
}

/// The idempotency key of a submission, take or charge, if it has one.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, ProblemDetails> {
    let Some(given) = headers.get(header_names::IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    let text = std::str::from_utf8(given.as_bytes()).map_err(|_| {
        ProblemDetails::new(
            ErrorCode::InvalidRequest,
            "the idempotency key is not valid UTF-8",
        )
        .with_field(headers::IDEMPOTENCY_KEY)
    })?;
    check_idempotency_key(text).map(Some)
}

/// Validates a key, which may be quoted.
pub(crate) fn check_idempotency_key(text: &str) -> Result<&str, ProblemDetails> {
    let bare = job_id::unquote(text);
    from_api::key(headers::IDEMPOTENCY_KEY, bare.as_deref().unwrap_or(text))?;
    Ok(text)
}

pub(crate) fn prefers_minimal(headers: &HeaderMap) -> bool {
    matches!(return_preference(headers), Some("minimal" | "\"minimal\""))
}

pub(crate) fn prefers_representation(headers: &HeaderMap) -> bool {
    matches!(
        return_preference(headers),
        Some("representation" | "\"representation\"")
    )
}

/// The value of the first `return` preference, which is the one that counts (RFC 7240).
fn return_preference(headers: &HeaderMap) -> Option<&str> {
    preferences(headers).find_map(|preference| {
        let (name, value) = preference.split_once('=')?;
        name.trim()
            .eq_ignore_ascii_case("return")
            .then_some(value.trim())
    })
}

/// Whether the sender is a worker that registers itself (S77).
pub(crate) fn prefers_ephemeral(headers: &HeaderMap) -> bool {
    preferences(headers).any(|it| it.trim().eq_ignore_ascii_case(headers::EPHEMERAL))
}

/// Whether the client generated the request's job IDs and idempotency keys itself (S220).
pub(crate) fn prefers_generated_ids(headers: &HeaderMap) -> bool {
    preferences(headers).any(|it| it.trim().eq_ignore_ascii_case(headers::GENERATED_IDS))
}

/// The items of `Prefer`, without their parameters.
fn preferences(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(header_names::PREFER).into_iter();
    let items = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    items.filter_map(|item| item.split(';').next())
}

/// The node id in the path.
pub(crate) struct PathNode(pub(crate) u64);

impl<S: Send + Sync> FromRequestParts<S> for PathNode {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let segment = segment(parts)?;
        let node = segment.parse().map_err(|_| {
            let given = excerpt(&segment);
            let detail = format!("invalid id: got \"{given}\", expected a numeric node id");
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("id")
        })?;
        Ok(Self(node))
    }
}

/// Whether the query contains `name=value`. The handler validates the rest.
pub(crate) fn flag(uri: &Uri, name: &str, value: &str) -> bool {
    let query = uri.query().unwrap_or("").as_bytes();
    form_urlencoded::parse(query).any(|(key, given)| key == name && given == value)
}

/// The body of a request that takes no fields.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EmptyBody {}

//! Parses a limit as one flat object and then checks its fields against its `type`. serde's tagged
//! enums buffer their input, which loses the path of an error such as `limits[0].amount`.

use serde::Deserialize;

use super::{Align, JobLimit, Limit, Mode, QueueLimit, RateLimit, RetryLimit, Style, TimeLimit};
use crate::bounds::{
    AMOUNT_MAX, BACKOFF_MAX, COUNT_MAX, DURATION_S_MAX, RETRIES_MAX, WEIGHT_MAX, WINDOW_S_MAX,
};
use crate::integer::{MaybeInteger, NOT_INTEGER};

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum LimitType {
    Job,
    Queue,
    Rate,
    Time,
    Retry,
}

/// The union of the fields of all limit types.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a limit: an object")]
pub(super) struct AnyLimit {
    r#type: LimitType,
    enabled: Option<bool>,
    amount: Option<MaybeInteger>,
    rate: Option<MaybeInteger>,
    window: Option<MaybeInteger>,
    cap_key: Option<String>,
    style: Option<Style>,
    align: Option<Align>,
    burst: Option<MaybeInteger>,
    mode: Option<Mode>,
    weight: Option<MaybeInteger>,
    key: Option<String>,
    count: Option<MaybeInteger>,
    per_seconds: Option<MaybeInteger>,
    duration: Option<MaybeInteger>,
    backoff: Option<MaybeInteger>,
    /// Input only. xyOps stops a job at its time limit only if this is true.
    abort: Option<bool>,
}

impl LimitType {
    fn name(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Queue => "queue",
            Self::Rate => "rate",
            Self::Time => "time",
            Self::Retry => "retry",
        }
    }

    /// The widest range of a field. The pool may narrow it by style and other fields (S3).
    fn range(self, field: &str) -> (u64, u64) {
        match (self, field) {
            (Self::Retry, "amount") => (0, RETRIES_MAX),
            (_, "amount") => (0, AMOUNT_MAX),
            (_, "rate") => (0, COUNT_MAX),
            (_, "count" | "burst") => (1, COUNT_MAX),
            (_, "window" | "per_seconds") => (1, WINDOW_S_MAX),
            (_, "weight") => (1, WEIGHT_MAX),
            (Self::Retry, "duration") => (0, DURATION_S_MAX),
            (_, "duration") => (1, DURATION_S_MAX),
            (_, "backoff") => (1, BACKOFF_MAX),
            _ => (0, u64::MAX),
        }
    }

    /// The type's fields, besides `type` and `enabled`.
    pub(super) fn fields(self) -> &'static [&'static str] {
        match self {
            Self::Job => &[
                "amount", "rate", "window", "cap_key", "style", "align", "burst", "mode", "weight",
            ],
            Self::Queue => &["amount"],
            Self::Rate => &["key", "count", "per_seconds", "style", "burst", "mode"],
            Self::Time => &["duration"],
            Self::Retry => &["amount", "duration", "backoff"],
        }
    }
}

impl LimitType {
    fn required<T>(self, field: &'static str, value: Option<T>) -> Result<T, LimitError> {
        value.ok_or(LimitError::Missing { field, of: self })
    }

    fn number(
        self,
        field: &'static str,
        given: Option<MaybeInteger>,
    ) -> Result<Option<u64>, LimitError> {
        match given {
            None => Ok(None),
            Some(MaybeInteger(Ok(number))) => Ok(Some(number)),
            Some(MaybeInteger(Err(given))) => Err(LimitError::NotInteger {
                field,
                of: self,
                given,
            }),
        }
    }

    fn required_number(
        self,
        field: &'static str,
        given: Option<MaybeInteger>,
    ) -> Result<u64, LimitError> {
        let number = self.number(field, given)?;
        self.required(field, number)
    }
}

impl AnyLimit {
    /// The fields that are present, besides `type` and `enabled`.
    fn given(&self) -> impl Iterator<Item = &'static str> {
        [
            ("amount", self.amount.is_some()),
            ("rate", self.rate.is_some()),
            ("window", self.window.is_some()),
            ("cap_key", self.cap_key.is_some()),
            ("style", self.style.is_some()),
            ("align", self.align.is_some()),
            ("burst", self.burst.is_some()),
            ("mode", self.mode.is_some()),
            ("weight", self.weight.is_some()),
            ("key", self.key.is_some()),
            ("count", self.count.is_some()),
            ("per_seconds", self.per_seconds.is_some()),
            ("duration", self.duration.is_some()),
            ("backoff", self.backoff.is_some()),
        ]
        .into_iter()
        .filter_map(|(name, is_given)| is_given.then_some(name))
    }
}

/// An invalid limit. The messages follow serde's, so that [`crate::decode`] can extract the field.
pub(super) enum LimitError {
    Unknown {
        field: &'static str,
        of: LimitType,
    },
    Missing {
        field: &'static str,
        of: LimitType,
    },
    NotInteger {
        field: &'static str,
        of: LimitType,
        given: String,
    },
}

impl std::fmt::Display for LimitError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown { field, of } => write!(
                formatter,
                "unknown field `{field}` in a `{}` limit, expected `type`, `enabled`, `{}`",
                of.name(),
                of.fields().join("`, `")
            ),
            Self::Missing { field, of } => {
                write!(
                    formatter,
                    "missing field `{field}` in a `{}` limit",
                    of.name()
                )
            }
            Self::NotInteger { field, of, given } => {
                let (least, most) = of.range(field);
                write!(
                    formatter,
                    "{NOT_INTEGER}{field}` of a `{}` limit: got {given}, expected an integer \
                     from {least} to {most}",
                    of.name()
                )
            }
        }
    }
}

impl TryFrom<AnyLimit> for Limit {
    type Error = LimitError;

    fn try_from(any: AnyLimit) -> Result<Self, LimitError> {
        let of = any.r#type;
        if let Some(field) = any.given().find(|name| !of.fields().contains(name)) {
            return Err(LimitError::Unknown { field, of });
        }
        if any.abort.is_some() && !matches!(of, LimitType::Time) {
            return Err(LimitError::Unknown { field: "abort", of });
        }
        let enabled = any.enabled.unwrap_or(true) && any.abort.unwrap_or(true);
        Ok(match of {
            LimitType::Job => Self::Job(JobLimit {
                enabled,
                amount: of.number("amount", any.amount)?.unwrap_or(0),
                rate: of.number("rate", any.rate)?.unwrap_or(0),
                window: of.number("window", any.window)?,
                cap_key: any.cap_key,
                style: any.style,
                align: any.align,
                burst: of.number("burst", any.burst)?,
                mode: any.mode,
                weight: of.number("weight", any.weight)?,
            }),
            LimitType::Queue => Self::Queue(QueueLimit {
                enabled,
                amount: of.required_number("amount", any.amount)?,
            }),
            LimitType::Rate => Self::Rate(RateLimit {
                enabled,
                key: of.required("key", any.key)?,
                count: of.required_number("count", any.count)?,
                per_seconds: of.required_number("per_seconds", any.per_seconds)?,
                style: any.style,
                burst: of.number("burst", any.burst)?,
                mode: any.mode,
            }),
            LimitType::Time => Self::Time(TimeLimit {
                enabled,
                duration: of.required_number("duration", any.duration)?,
            }),
            LimitType::Retry => Self::Retry(RetryLimit {
                enabled,
                amount: of.required_number("amount", any.amount)?,
                duration: of.required_number("duration", any.duration)?,
                backoff: of.number("backoff", any.backoff)?,
            }),
        })
    }
}

//! Deserializes integers with errors that state the field's allowed range (S6), instead of a Rust
//! type such as `u64`.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{
    Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};

use crate::excerpt::excerpt;

/// The prefix of the error for a non-integer field of a limit. The name and a backtick follow.
pub(crate) const NOT_INTEGER: &str = "invalid field `";

/// Parses an integer in `MIN..=MAX`:
/// `#[serde(deserialize_with = "integer::number::<_, _, 1, 100>")]`.
pub(crate) fn number<'de, D, T, const MIN: u64, const MAX: u64>(
    deserializer: D,
) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: TryFrom<u64>,
{
    deserializer.deserialize_any(Range::<T, MIN, MAX>(PhantomData))
}

/// Like [`number`], for a field that may be absent or null.
pub(crate) fn optional<'de, D, T, const MIN: u64, const MAX: u64>(
    deserializer: D,
) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: TryFrom<u64>,
{
    deserializer.deserialize_option(Optional(Range::<T, MIN, MAX>(PhantomData)))
}

/// Like [`optional`], for a query parameter.
pub(crate) fn optional_text<'de, D, T, const MIN: u64, const MAX: u64>(
    deserializer: D,
) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: TryFrom<u64>,
{
    let range = Range::<T, MIN, MAX>(PhantomData);
    match Option::<std::borrow::Cow<'de, str>>::deserialize(deserializer)? {
        None => Ok(None),
        Some(text) => match text.parse::<u64>() {
            Ok(number) => number_in(number, &range).map(Some),
            Err(_) => Err(D::Error::invalid_value(Unexpected::Str(&text), &range)),
        },
    }
}

/// Parses any number, rounding it up and clamping it to `MIN..=MAX`.
pub(crate) fn clamped<'de, D: Deserializer<'de>, const MIN: u64, const MAX: u64>(
    deserializer: D,
) -> Result<u64, D::Error> {
    struct Clamped<const MIN: u64, const MAX: u64>;

    impl<const MIN: u64, const MAX: u64> Visitor<'_> for Clamped<MIN, MAX> {
        type Value = u64;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("a number")
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
            Ok(number.clamp(MIN, MAX))
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<u64, E> {
            self.visit_u64(u64::try_from(number).unwrap_or(0))
        }

        fn visit_f64<E: Error>(self, number: f64) -> Result<u64, E> {
            // The cast saturates.
            self.visit_u64(number.ceil() as u64)
        }
    }

    deserializer.deserialize_any(Clamped::<MIN, MAX>)
}

/// Omits a count of zero: `#[serde(skip_serializing_if = "integer::is_zero")]`.
pub(crate) fn is_zero<T: Copy + Into<u64>>(count: &T) -> bool {
    (*count).into() == 0
}

struct Range<T, const MIN: u64, const MAX: u64>(PhantomData<T>);

fn number_in<E: Error, T: TryFrom<u64>, const MIN: u64, const MAX: u64>(
    number: u64,
    range: &Range<T, MIN, MAX>,
) -> Result<T, E> {
    let within = (MIN..=MAX).contains(&number).then_some(number);
    within
        .and_then(|number| T::try_from(number).ok())
        .ok_or_else(|| E::invalid_value(Unexpected::Unsigned(number), range))
}

impl<T: TryFrom<u64>, const MIN: u64, const MAX: u64> Visitor<'_> for Range<T, MIN, MAX> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "an integer from {MIN} to {MAX}")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        number_in(number, &self)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        Err(E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<T, E> {
        Err(E::invalid_value(Unexpected::Float(number), &self))
    }
}

struct Optional<V>(V);

impl<'de, V: Visitor<'de>> Visitor<'de> for Optional<V> {
    type Value = Option<V::Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self.0).map(Some)
    }
}

/// An integer, or a description of the value found instead. The error is deferred because the
/// allowed range depends on the enclosing object.
pub(crate) struct MaybeInteger(pub(crate) Result<u64, String>);

impl<'de> Deserialize<'de> for MaybeInteger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Anything;

        impl<'de> Visitor<'de> for Anything {
            type Value = MaybeInteger;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an integer")
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<MaybeInteger, E> {
                Ok(MaybeInteger(Ok(number)))
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<MaybeInteger, E> {
                Ok(MaybeInteger(Err(number.to_string())))
            }

            fn visit_f64<E: Error>(self, number: f64) -> Result<MaybeInteger, E> {
                Ok(MaybeInteger(Err(format!("{number:?}"))))
            }

            fn visit_bool<E: Error>(self, is_true: bool) -> Result<MaybeInteger, E> {
                Ok(MaybeInteger(Err(is_true.to_string())))
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<MaybeInteger, E> {
                Ok(MaybeInteger(Err(format!("\"{}\"", excerpt(text)))))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<MaybeInteger, A::Error> {
                while items.next_element::<IgnoredAny>()?.is_some() {}
                Ok(MaybeInteger(Err("a list".to_owned())))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<MaybeInteger, A::Error> {
                while fields.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                Ok(MaybeInteger(Err("an object".to_owned())))
            }
        }

        deserializer.deserialize_any(Anything)
    }
}

//! Reads and writes a struct and its added fields as one JSON object, in a single pass.
//!
//! serde's `flatten` buffers its input, which breaks raw parameters, `deny_unknown_fields` and the
//! path of an error. Here the base struct's own deserializer sees the object without the added keys.

use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, Visitor};
use serde::ser::{self, Impossible, Serialize, SerializeMap, SerializeStruct, Serializer};

/// The fields that a type adds to its base.
pub(super) trait Added {
    /// At most 32 names.
    const NAMES: &'static [&'static str];

    /// The names in `base`, followed by the new ones.
    fn all_names(base: &'static [&'static str]) -> &'static [&'static str];

    /// Reads the value of one of [`Added::NAMES`].
    fn read<'de, M: MapAccess<'de>>(&mut self, name: &str, map: &mut M) -> Result<(), M::Error>;
}

/// Deserializes the base struct, and diverts the added fields to `added`.
pub(super) struct Split<'a, D, A> {
    pub(super) inner: D,
    pub(super) added: &'a mut A,
}

impl<'de, D: Deserializer<'de>, A: Added> Deserializer<'de> for Split<'_, D, A> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, D::Error> {
        Err(de::Error::custom(NOT_A_STRUCT))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let names = A::all_names(fields);
        let visitor = Filter {
            inner: visitor,
            added: self.added,
            names,
            seen: 0,
        };
        // The client selects its fallbacks by the name of the base.
        self.inner.deserialize_struct(name, names, visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

const NOT_A_STRUCT: &str = "only a struct without flattened fields can be extended";

/// Wraps the base's visitor, and then the map that the visitor reads.
struct Filter<'a, T, A> {
    inner: T,
    added: &'a mut A,
    names: &'static [&'static str],
    /// One bit for each added field that was read.
    seen: u32,
}

impl<'de, V: Visitor<'de>, A: Added> Visitor<'de> for Filter<'_, V, A> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<V::Value, M::Error> {
        self.inner.visit_map(Filter {
            inner: map,
            added: self.added,
            names: self.names,
            seen: self.seen,
        })
    }
}

impl<'de, M: MapAccess<'de>, A: Added> MapAccess<'de> for Filter<'_, M, A> {
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, M::Error> {
        loop {
            let reader = KeyReader {
                seed,
                added: A::NAMES,
                names: self.names,
            };
            match self.inner.next_key_seed(reader)? {
                None => return Ok(None),
                Some(Key::Base(key)) => return Ok(Some(key)),
                Some(Key::Added(index, unused)) => {
                    if self.seen & (1 << index) != 0 {
                        return Err(de::Error::duplicate_field(A::NAMES[index]));
                    }
                    self.seen |= 1 << index;
                    self.added.read(A::NAMES[index], &mut self.inner)?;
                    seed = unused;
                }
            }
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, M::Error> {
        self.inner.next_value_seed(seed)
    }
}

enum Key<T, K> {
    Base(T),
    /// The index of an added field, and the base's unused seed.
    Added(usize, K),
}

struct KeyReader<K> {
    seed: K,
    added: &'static [&'static str],
    names: &'static [&'static str],
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeyReader<K> {
    type Value = Key<K::Value, K>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<'de, K: DeserializeSeed<'de>> Visitor<'de> for KeyReader<K> {
    type Value = Key<K::Value, K>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a field name")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Self::Value, E> {
        if let Some(index) = self.added.iter().position(|added| *added == name) {
            return Ok(Key::Added(index, self.seed));
        }
        // A strict base would list only its own fields as expected.
        let key = self.seed.deserialize(StrDeserializer::<E>::new(name));
        key.map(Key::Base)
            .map_err(|_| E::unknown_field(name, self.names))
    }
}

/// Writes the fields of the base struct into an open map.
pub(super) struct Join<'a, M> {
    pub(super) map: &'a mut M,
    /// A field that the extended type writes itself.
    pub(super) replaced: &'static [&'static str],
}

impl<M: SerializeMap> SerializeStruct for Join<'_, M> {
    type Ok = ();
    type Error = M::Error;

    // Inlining lets the compiler drop the comparison, and see the name as a constant.
    #[inline]
    fn serialize_field<T>(&mut self, name: &'static str, value: &T) -> Result<(), M::Error>
    where
        T: Serialize + ?Sized,
    {
        match self.replaced.contains(&name) {
            true => Ok(()),
            false => self.map.serialize_entry(name, value),
        }
    }

    fn end(self) -> Result<(), M::Error> {
        Ok(())
    }
}

macro_rules! unsupported {
    ($($method:ident $(<$value:ident>)? ($($argument:ty),*) -> $result:ty;)*) => {$(
        fn $method $(<$value: Serialize + ?Sized>)? (
            self, $(_: $argument),*
        ) -> Result<$result, M::Error> {
            Err(ser::Error::custom(NOT_A_STRUCT))
        }
    )*};
}

impl<M: SerializeMap> Serializer for Join<'_, M> {
    type Ok = ();
    type Error = M::Error;
    type SerializeStruct = Self;
    type SerializeSeq = Impossible<(), M::Error>;
    type SerializeTuple = Self::SerializeSeq;
    type SerializeTupleStruct = Self::SerializeSeq;
    type SerializeTupleVariant = Self::SerializeSeq;
    type SerializeMap = Self::SerializeSeq;
    type SerializeStructVariant = Self::SerializeSeq;

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, M::Error> {
        Ok(self)
    }

    unsupported! {
        serialize_bool(bool) -> (); serialize_char(char) -> ();
        serialize_i8(i8) -> (); serialize_i16(i16) -> ();
        serialize_i32(i32) -> (); serialize_i64(i64) -> ();
        serialize_u8(u8) -> (); serialize_u16(u16) -> ();
        serialize_u32(u32) -> (); serialize_u64(u64) -> ();
        serialize_f32(f32) -> (); serialize_f64(f64) -> ();
        serialize_str(&str) -> (); serialize_bytes(&[u8]) -> ();
        serialize_none() -> (); serialize_some<T>(&T) -> ();
        serialize_unit() -> (); serialize_unit_struct(&'static str) -> ();
        serialize_unit_variant(&'static str, u32, &'static str) -> ();
        serialize_newtype_struct<T>(&'static str, &T) -> ();
        serialize_newtype_variant<T>(&'static str, u32, &'static str, &T) -> ();
        serialize_seq(Option<usize>) -> Self::SerializeSeq;
        serialize_tuple(usize) -> Self::SerializeSeq;
        serialize_tuple_struct(&'static str, usize) -> Self::SerializeSeq;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Self::SerializeSeq;
        serialize_map(Option<usize>) -> Self::SerializeSeq;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Self::SerializeSeq;
    }
}

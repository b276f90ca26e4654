//! A deserializer that gives each struct only the fields that it declares.
//!
//! It works on JSON text, not on `serde_json::Value`, so that job parameters keep their bytes.

use std::io::Cursor;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::de::IoRead;
use serde_json::value::RawValue;
use serde_json::{Error, Result};

use super::fallbacks;
use super::object::Object;

pub(super) fn decode<T: DeserializeOwned>(json: &RawValue) -> Result<T> {
    T::deserialize(Lenient(json.to_owned()))
}

struct Lenient(Box<RawValue>);

impl Lenient {
    /// Uses a reader because visitors must not borrow from text that is dropped before them.
    fn strict(&self) -> serde_json::Deserializer<IoRead<Cursor<&str>>> {
        serde_json::Deserializer::from_reader(Cursor::new(self.0.get()))
    }
}

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let mut object = Object::parse(name, &self.0)?;
        fallbacks::apply(&mut object)?;
        object
            .fields
            .retain(|key, _| fields.contains(&key.as_str()));
        let entries = object.fields.into_iter();
        visitor.visit_map(MapDeserializer::new(
            entries.map(|(key, json)| (key, Self(json))),
        ))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let items: Vec<Box<RawValue>> = serde_json::from_str(self.0.get())?;
        visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(Self)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let entries = Object::parse("map", &self.0)?.fields.into_iter();
        visitor.visit_map(MapDeserializer::new(
            entries.map(|(key, json)| (key, Self(json))),
        ))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0.get() {
            "null" => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.strict().deserialize_enum(name, variants, visitor)
    }

    /// serde_json recognizes `RawValue` by this name.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        self.strict().deserialize_newtype_struct(name, visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.strict().deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

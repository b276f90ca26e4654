//! The macro that defines an extended type.

/// Defines a struct with a `base` and added fields, which share one JSON object.
///
/// An added field is omitted from JSON while it has its default value. `= function` names its
/// deserializer. `replaces` takes over a list of the base, whose items are extended in turn.
macro_rules! extended {
    (
        $(#[$meta:meta])*
        $name:ident: $base:ty {
            $($(#[$doc:meta])* $field:ident: $type:ty $(= $reader:path)?,)*
        }
        $(replaces $list:ident: $item:ty $(= $list_reader:path)?;)?
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, utoipa::ToSchema)]
        #[non_exhaustive]
        pub struct $name {
            /// The fields of the first release, also reachable through `Deref`.
            pub base: $base,
            $($(#[$doc])* pub $field: $type,)*
            $(
                /// Replaces the list of the same name in `base`, which is ignored.
                pub $list: Vec<$item>,
            )?
        }

        impl $name {
            /// Drops the added fields.
            #[must_use]
            pub fn into_base(self) -> $base {
                let base = self.base;
                $(
                    let mut base = base;
                    base.$list = self.$list.into_iter().map(|item| item.base).collect();
                )?
                base
            }
        }

        impl From<$base> for $name {
            fn from(base: $base) -> Self {
                $(
                    let mut base = base;
                    let $list = std::mem::take(&mut base.$list).into_iter().map(Into::into);
                )?
                Self { base, $($field: Default::default(),)* $($list: $list.collect(),)? }
            }
        }

        impl std::ops::Deref for $name {
            type Target = $base;

            fn deref(&self) -> &$base {
                &self.base
            }
        }

        impl std::ops::DerefMut for $name {
            fn deref_mut(&mut self) -> &mut $base {
                &mut self.base
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeMap;

                let mut map = serializer.serialize_map(None)?;
                let replaced = &[$(stringify!($list))?];
                let join = $crate::compat::extended::fields::Join { map: &mut map, replaced };
                serde::Serialize::serialize(&self.base, join)?;
                $(if self.$field != <$type>::default() {
                    map.serialize_entry(stringify!($field), &self.$field)?;
                })*
                $(map.serialize_entry(stringify!($list), &self.$list)?;)?
                map.end()
            }
        }

        extended!(@deserialize $name: $base {
            $($field: $type $(= $reader)?,)* $($list: Vec<$item> $(= $list_reader)?,)?
        });
    };
    (@deserialize $name:ident: $base:ty { $($field:ident: $type:ty $(= $reader:path)?,)* }) => {
        const _: () = {
            use serde::de::{Deserialize, Deserializer, Error, MapAccess};
            use $crate::compat::extended::fields::{Added, Split};

            #[derive(Default)]
            struct Fields { $($field: $type,)* }

            impl Added for Fields {
                const NAMES: &'static [&'static str] = &[$(stringify!($field)),*];

                fn all_names(base: &'static [&'static str]) -> &'static [&'static str] {
                    static ALL: std::sync::OnceLock<Vec<&str>> = std::sync::OnceLock::new();
                    let new = Self::NAMES.iter().filter(|name| !base.contains(name));
                    ALL.get_or_init(|| base.iter().chain(new).copied().collect())
                }

                fn read<'de, M>(&mut self, name: &str, map: &mut M) -> Result<(), M::Error>
                where
                    M: MapAccess<'de>,
                {
                    match name {
                        $(stringify!($field) => {
                            struct Value($type);

                            impl<'de> Deserialize<'de> for Value {
                                fn deserialize<D>(deserializer: D) -> Result<Self, D::Error>
                                where
                                    D: Deserializer<'de>,
                                {
                                    extended!(@reader $($reader)?)(deserializer).map(Self)
                                }
                            }

                            self.$field = map.next_value::<Value>()?.0;
                            Ok(())
                        })*
                        _ => Err(M::Error::unknown_field(name, Self::NAMES)),
                    }
                }
            }

            impl<'de> Deserialize<'de> for $name {
                fn deserialize<D: Deserializer<'de>>(inner: D) -> Result<Self, D::Error> {
                    let mut added = Fields::default();
                    let base = <$base>::deserialize(Split { inner, added: &mut added })?;
                    Ok(Self { base, $($field: added.$field,)* })
                }
            }
        };
    };
    (@reader) => { Deserialize::deserialize };
    (@reader $reader:path) => { $reader };
}

pub(super) use extended;

//! The macros that declare the structures and the choices of the schema.

/// Declares a structure whose fields are keys of a Compose file.
///
/// A field is printed unless it has its default value. `[always]`, `[never]`, `[capitalized]` and
/// `[unless_true]` after the type change that. `= function` names the field's decoder, if the type
/// alone doesn't determine it. The fields under `beside` are neither keys nor printed.
macro_rules! record {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                pub $field:ident: $type:ty $([$shown:ident])? $(= $decoder:ident)?,
            )+
        }
        $(beside { $($(#[doc = $extra_doc:literal])+ pub $extra:ident: $extra_type:ty,)+ })?
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name {
            $($(#[doc = $doc])+ pub $field: $type,)+
            $($($(#[doc = $extra_doc])+ pub $extra: $extra_type,)+)?
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeMap;
                let mut map = serializer.serialize_map(None)?;
                $(
                    let key = stringify!($field).trim_start_matches("r#");
                    record!(@print map, key, self.$field, $type $(, $shown)?);
                )+
                map.end()
            }
        }

        impl crate::decode::Decode for $name {
            fn decode(field: &crate::decode::Field<'_>) -> Result<Self, crate::Error> {
                let entries = field.record(&[$(stringify!($field)),+])?;
                let child = |key: &'static str| {
                    let key = key.trim_start_matches("r#");
                    entries.get(key).map(|node| field.child(key, node))
                };
                Ok(Self {
                    $($field: match child(stringify!($field)) {
                        Some(child) => record!(@decoder $($decoder)?)(&child)?,
                        None => Default::default(),
                    },)+
                    $($($extra: Default::default(),)+)?
                })
            }

            fn list_keys(path: &str, table: &mut Vec<crate::Key>) {
                $(
                    let key = crate::Key::new(path, stringify!($field), concat!($($doc),+));
                    <$type>::list_keys(&key.path, table);
                    table.push(key);
                )+
            }
        }
    };
    (@decoder) => {
        crate::decode::Decode::decode
    };
    (@decoder $decoder:ident) => {
        crate::decode::special::$decoder
    };
    (@print $map:ident, $key:ident, $value:expr, $type:ty) => {
        if !super::record::is_default(&$value) {
            $map.serialize_entry($key, &$value)?;
        }
    };
    (@print $map:ident, $key:ident, $value:expr, $type:ty, always) => {
        $map.serialize_entry($key, &$value)?;
    };
    (@print $map:ident, $key:ident, $value:expr, $type:ty, never) => {
        let _ = $key;
    };
    (@print $map:ident, $key:ident, $value:expr, $type:ty, unless_true) => {
        if !$value {
            $map.serialize_entry($key, &$value)?;
        }
    };
    (@print $map:ident, $key:ident, $value:expr, $type:ty, capitalized) => {
        let (first, rest) = $key.split_at(1);
        $map.serialize_entry(&(first.to_uppercase() + rest), &$value)?;
    };
}

/// Declares an enumeration of fixed words. The first is the default.
macro_rules! choice {
    (
        $(#[doc = $about:literal])+
        pub enum $name:ident { $($(#[$meta:meta])+ $variant:ident = $word:literal,)+ }
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
        pub enum $name {
            $($(#[$meta])+ #[serde(rename = $word)] $variant,)+
        }

        impl $name {
            /// Returns the word that stands in a Compose file.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl crate::decode::Decode for $name {
            fn decode(field: &crate::decode::Field<'_>) -> Result<Self, crate::Error> {
                Ok([$(Self::$variant),+][field.one_of(&[$($word),+])?])
            }
        }
    };
}

pub(super) use {choice, record};

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

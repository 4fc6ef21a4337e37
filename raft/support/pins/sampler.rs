//! A deserializer that invents a value of any type, and notes the bytes that the value must have.
//!
//! Each option is `Some`, and each list and map has one item. The numbers and texts of a line all differ, and depend
//! only on their place in that line, so a change of one type changes no line of another.

use std::any::type_name;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::de::value::Error;
use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, Error as _, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};
use serde::{Deserializer, Serialize};

use crate::added::FIRST_VERSION;
use crate::codec;

/// The exceptions that a test asks for.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    /// The crates whose types get no lines.
    pub(super) skipped_crates: &'static [&'static str],
    /// The value for the bytes in a struct, by the name of that struct.
    pub(super) bytes: BTreeMap<&'static str, Vec<u8>>,
}

/// Makes one sample.
#[derive(Default)]
pub(super) struct Sampler {
    /// The variant of each enum, in the order in which they come. All further ones get their first variant.
    choices: Vec<u32>,
    chosen: usize,
    settings: Settings,
    /// The lines of the values that are being made, the outermost first.
    open: Vec<OpenLine>,
    /// The encoding of the sample, without its version.
    pub(super) bytes: Vec<u8>,
    pub(super) lines: Vec<String>,
    pub(super) forks: Vec<Fork>,
}

/// An enum inside of a sample.
pub(super) struct Fork {
    pub(super) type_name: &'static str,
    pub(super) variants: u32,
    /// The choices that have led to it.
    pub(super) choices: Vec<u32>,
}

#[derive(Default)]
struct OpenLine {
    type_name: &'static str,
    words: Vec<String>,
    /// How many numbers and texts it has.
    values: u8,
    /// Whether it is inside of a type of a skipped crate, or of a type that contains itself. Such a value gets no line,
    /// and its lists are empty, which ends the recursion.
    is_skipped: bool,
}

impl Sampler {
    pub(super) fn new(choices: Vec<u32>, settings: Settings) -> Self {
        Self { choices, settings, open: vec![OpenLine::default()], ..Self::default() }
    }

    pub(super) fn sample<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        let value = T::deserialize(&mut *self)?;

        // A struct or an enum has its lines already, but a tuple or a list has none.
        let name = without_paths(type_name::<T>());
        let words = self.line().words.join(" ");
        if words != name {
            self.lines.push(format!("{name}: {words}"));
        }
        Ok(value)
    }

    fn line(&mut self) -> &mut OpenLine {
        self.open.last_mut().expect("the outermost line stays open")
    }

    /// Begins the line of a struct or a variant.
    fn begin(&mut self, type_name: &'static str, variant: Option<&str>) {
        let is_skipped = self.line().is_skipped
            || self.open.iter().any(|outer| outer.type_name == type_name)
            || self
                .settings
                .skipped_crates
                .iter()
                .any(|name| type_name.split("::").next() == Some(*name));

        let name = without_paths(type_name);
        let head = match variant {
            Some(variant) => format!("{name}::{variant}:"),
            None => format!("{name}:"),
        };
        self.line().words.push(name);
        self.open.push(OpenLine { type_name, words: vec![head], values: 0, is_skipped });
    }

    fn end(&mut self) {
        let line = self.open.pop().expect("a line has begun");
        if !line.is_skipped {
            self.lines.push(line.words.join(" "));
        }
    }

    /// Notes the bytes of a plain value.
    fn put(&mut self, kind: &str, value: &impl Serialize) {
        let mut bytes = Vec::new();
        codec::write_body(value, FIRST_VERSION, &mut bytes);

        let mut word = format!("{kind}=");
        for byte in &bytes {
            write!(word, "{byte:02x}").expect("a string can grow");
        }
        self.line().words.push(word);
        self.bytes.extend(bytes);
    }

    /// A number that no other value of this line has.
    fn next_number(&mut self) -> u8 {
        let line = self.line();
        line.values += 1;
        line.values
    }

    /// Notes and returns the length of an option, a list or a map.
    fn put_length(&mut self, kind: &str) -> usize {
        let length = usize::from(!self.line().is_skipped);
        self.put(kind, &length);
        length
    }

    fn items(&mut self, count: usize) -> Items<'_> {
        Items { sampler: self, names: &[], left: count }
    }

    fn fields(&mut self, names: &'static [&'static str]) -> Items<'_> {
        Items { sampler: self, names, left: names.len() }
    }
}

/// Turns `alloc::vec::Vec<a::B>` into `Vec<B>`, so that a type can move to another module.
fn without_paths(type_name: &str) -> String {
    let paths =
        type_name.split_inclusive(|sign: char| !sign.is_alphanumeric() && !"_:".contains(sign));
    paths.filter_map(|path| path.rsplit("::").next()).collect()
}

/// The methods for numbers. Those above 250 and the negative ones show how the length and the sign are encoded.
macro_rules! numbers {
    ($($method:ident $visit:ident $kind:ident $offset:literal,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let number = $kind::from(self.next_number()) + $offset;
            self.put(stringify!($kind), &number);
            visitor.$visit(number)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    numbers! {
        deserialize_u8 visit_u8 u8 0,
        deserialize_u16 visit_u16 u16 300,
        deserialize_u32 visit_u32 u32 300,
        deserialize_u64 visit_u64 u64 300,
        deserialize_u128 visit_u128 u128 300,
        deserialize_i16 visit_i16 i16 -300,
        deserialize_i32 visit_i32 i32 -300,
        deserialize_i64 visit_i64 i64 -300,
        deserialize_f32 visit_f32 f32 0.5,
        deserialize_f64 visit_f64 f64 0.5,
    }

    serde::forward_to_deserialize_any! { i8 char unit_struct identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom(format!("the sampler can't make a {}", type_name::<V::Value>())))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.put("bool", &true);
        visitor.visit_bool(true)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let text = char::from(b'a' + self.next_number()).to_string();
        self.put("str", &text);
        visitor.visit_string(text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Some types check their bytes. These are a UUID, and also a message of protobuf whose first field is
        // bytes or a further message.
        let mut bytes = vec![0x0a, 14, 0x0a, 12];
        bytes.resize(16, self.next_number());

        let owner = without_paths(self.line().type_name);
        let bytes = self.settings.bytes.get(owner.as_str()).cloned().unwrap_or(bytes);
        self.put("bytes", &bytes);
        visitor.visit_borrowed_bytes(bytes.leak())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.put_length("some") == 0 { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.put_length("list");
        visitor.visit_seq(self.items(length))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.put_length("map");
        visitor.visit_map(self.items(length))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(length))
    }

    /// A newtype stays in the line of its owner, so that two fields of this type get different values.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.line().words.push(format!("({name})"));
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.begin(type_name::<V::Value>(), None);
        let value = visitor.visit_seq(self.items(length));
        self.end();
        value
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.begin(type_name::<V::Value>(), None);
        let value = visitor.visit_seq(self.fields(names));
        self.end();
        value
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let earlier = self.choices[..self.chosen].to_vec();
        if self.chosen == self.choices.len() {
            self.choices.push(0);
        }
        let number = self.choices[self.chosen];
        self.chosen += 1;

        let type_name = type_name::<V::Value>();
        self.begin(type_name, Some(names[number as usize]));
        if !self.line().is_skipped {
            let variants = u32::try_from(names.len()).map_err(Error::custom)?;
            self.forks.push(Fork { type_name, variants, choices: earlier });
        }

        self.put("variant", &number);
        let value = visitor.visit_enum(Variant { sampler: self, number });
        self.end();
        value
    }
}

/// The items of a list, a map or a tuple, or the fields of a struct.
struct Items<'a> {
    sampler: &'a mut Sampler,
    /// The names of the remaining fields.
    names: &'static [&'static str],
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;

        let start = self.sampler.line().words.len();
        let value = seed.deserialize(&mut *self.sampler)?;

        // A field of a later version has no bytes, and must not change the line.
        let words = &mut self.sampler.line().words;
        if let Some(name) = self.names.split_off_first()
            && words.len() > start
        {
            words.insert(start, format!("{name}:"));
        }
        Ok(Some(value))
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.sampler)
    }
}

/// The chosen variant of an enum.
struct Variant<'a> {
    sampler: &'a mut Sampler,
    number: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let number = IntoDeserializer::<Error>::into_deserializer(self.number);
        Ok((seed.deserialize(number)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.sampler)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.sampler.items(length))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(self.sampler.fields(names))
    }
}

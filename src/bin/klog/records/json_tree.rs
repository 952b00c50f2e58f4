//! Parses the JSON line of a record, in bounded memory.

use std::cell::Cell;

use klog::{Error, Result};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// A kept value takes up to about 100 bytes, and as few as 2 in the line. This many are enough for 300,000 headers.
const VALUES_MAX: usize = 1_000_000;

/// A JSON value. Unlike `serde_json::Value` it keeps repeated fields and their order, which headers need.
#[derive(PartialEq)]
pub(super) enum Node {
    Null,
    Integer(i64),
    Text(String),
    Array(Vec<Node>),
    Object(Vec<(String, Node)>),
    /// Any other value, also an array or an object in a place where a record has none.
    Other,
}

pub(super) fn parse(line: &str) -> Result<Node> {
    let count = Cell::new(0);
    let reader = Reader {
        place: Place::Line,
        count: &count,
    };
    let mut input = serde_json::Deserializer::from_str(line);
    let parsed = reader.deserialize(&mut input);
    let whole = parsed.and_then(|node| input.end().map(|()| node));
    whole.map_err(|e| {
        Error::invalid_argument(if count.get() > VALUES_MAX {
            format!("its fields and headers have more than {VALUES_MAX} values; use fewer")
        } else {
            format!("this is not JSON: {e}; expected one object per line, as `jq -c` prints")
        })
    })
}

/// Where a value is in the line.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Line,
    Headers,
    Header,
    /// A record has neither an array nor an object here, so their content is skipped.
    Field,
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    place: Place,
    /// The values that the line has kept so far.
    count: &'a Cell<usize>,
}

impl Reader<'_> {
    fn at(self, place: Place) -> Self {
        Self { place, ..self }
    }
}

type Parsed<E> = std::result::Result<Node, E>;

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Parsed<D::Error> {
        self.count.set(self.count.get() + 1);
        if self.count.get() > VALUES_MAX {
            return Err(de::Error::custom("too many values"));
        }
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Node;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Parsed<E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, _: bool) -> Parsed<E> {
        Ok(Node::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Parsed<E> {
        Ok(Node::Other)
    }

    fn visit_i64<E>(self, number: i64) -> Parsed<E> {
        Ok(Node::Integer(number))
    }

    fn visit_u64<E>(self, number: u64) -> Parsed<E> {
        Ok(i64::try_from(number).map_or(Node::Other, Node::Integer))
    }

    fn visit_str<E>(self, text: &str) -> Parsed<E> {
        Ok(Node::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Parsed<A::Error> {
        if self.place != Place::Headers {
            return IgnoredAny.visit_seq(input).map(|_| Node::Other);
        }
        let mut items = Vec::new();
        while let Some(item) = input.next_element_seed(self.at(Place::Header))? {
            items.push(item);
        }
        Ok(Node::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Parsed<A::Error> {
        if self.place == Place::Field {
            return IgnoredAny.visit_map(input).map(|_| Node::Other);
        }
        let mut fields = Vec::new();
        while let Some(name) = input.next_key::<String>()? {
            let place = match (self.place, name.as_str()) {
                (Place::Line, "headers") => Place::Headers,
                _ => Place::Field,
            };
            fields.push((name, input.next_value_seed(self.at(place))?));
        }
        if self.place == Place::Header {
            fields.shrink_to_fit();
        }
        Ok(Node::Object(fields))
    }
}

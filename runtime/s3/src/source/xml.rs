//! A reply as a tree of elements.
//!
//! A fixed schema does not fit: MinIO uses metadata keys as element names, and an import must name unknown settings.

use std::fmt;

use quick_xml::Reader;
use quick_xml::escape::{escape, resolve_xml_entity};
use quick_xml::events::Event;

use super::error::Error;

const DEPTH_MAX: usize = 16;
const ELEMENTS_MAX: usize = 200_000;

/// An XML element without its attributes. It is displayed as XML.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Element {
    pub name: String,
    /// Empty if the element has children.
    pub text: String,
    pub children: Vec<Element>,
}

impl Element {
    /// Returns the root of `document`.
    pub fn parse(document: &[u8]) -> Result<Self, Error> {
        let invalid = || Error::malformed("it is not well-formed XML");
        let mut reader = Reader::from_str(str::from_utf8(document).map_err(|_| invalid())?);
        reader.config_mut().expand_empty_elements = true;
        let mut parents = Vec::new();
        let mut current = Self::default();
        let mut count = 0;
        loop {
            match reader.read_event().map_err(|_| invalid())? {
                Event::Start(_) if parents.len() == DEPTH_MAX || count == ELEMENTS_MAX => {
                    return Err(Error::malformed(&format!("it exceeds {DEPTH_MAX} levels or {ELEMENTS_MAX} elements")));
                }
                Event::Start(start) => {
                    let name = start.name().0.rsplit(':').next().unwrap_or_default().to_owned();
                    parents.push(std::mem::replace(&mut current, Self { name, ..Self::default() }));
                    count += 1;
                }
                Event::End(_) => {
                    let mut closed = std::mem::replace(&mut current, parents.pop().ok_or_else(invalid)?);
                    if !closed.children.is_empty() {
                        closed.text.clear();
                    }
                    if parents.is_empty() {
                        return Ok(closed);
                    }
                    current.children.push(closed);
                }
                Event::Text(text) => current.text.push_str(&text.into_inner()),
                Event::CData(text) => current.text.push_str(&text.into_inner()),
                Event::GeneralRef(reference) => match resolve_xml_entity(&reference) {
                    Some(text) => current.text.push_str(text),
                    None => current.text.push(reference.resolve_char_ref().ok().flatten().ok_or_else(invalid)?),
                },
                Event::Eof | Event::Empty(_) => return Err(invalid()),
                Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
            }
        }
    }

    /// The children called `name`.
    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    pub fn find(&self, name: &'static str) -> Option<&Self> {
        self.all(name).next()
    }

    /// The text of the child `name`; empty if there is none.
    pub fn text_of(&self, name: &'static str) -> &str {
        self.find(name).map_or("", |child| &child.text)
    }

    pub fn is_true(&self, name: &'static str) -> bool {
        self.text_of(name).trim().eq_ignore_ascii_case("true")
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}>{}", self.name, escape(self.text.as_str()))?;
        self.children.iter().try_for_each(|child| write!(f, "{child}"))?;
        write!(f, "</{}>", self.name)
    }
}

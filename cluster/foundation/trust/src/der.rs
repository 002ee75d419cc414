//! Reads DER-encoded ASN.1 elements in sequence.

use x509_parser::asn1_rs::{Any, Class, FromDer as _, Tag};

/// Elements that are not read yet.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DerElements<'a>(pub(crate) &'a [u8]);

impl<'a> DerElements<'a> {
    /// Reads the next element, and returns its bytes and its content. An element of another type
    /// stays unread.
    pub(crate) fn element(&mut self, class: Class, tag: Tag) -> Option<(&'a [u8], &'a [u8])> {
        let (rest, element) = Any::from_der(self.0).ok()?;
        if element.class() != class || element.tag() != tag {
            return None;
        }
        let (bytes, _) = self.0.split_at_checked(self.0.len().checked_sub(rest.len())?)?;
        self.0 = rest;
        Some((bytes, element.data))
    }

    /// Reads the next element of a type, and returns its content.
    pub(crate) fn next(&mut self, tag: Tag) -> Option<&'a [u8]> {
        self.element(Class::Universal, tag).map(|(_, content)| content)
    }

    /// Enters a sequence.
    pub(crate) fn sequence(&mut self) -> Option<Self> {
        self.next(Tag::Sequence).map(Self)
    }

    /// Enters a set.
    pub(crate) fn set(&mut self) -> Option<Self> {
        self.next(Tag::Set).map(Self)
    }

    /// Enters the element with a number, such as `[0]`. Such elements are often optional.
    pub(crate) fn numbered(&mut self, number: u32) -> Option<Self> {
        self.element(Class::ContextSpecific, Tag(number)).map(|(_, content)| Self(content))
    }

    /// Reads an object identifier, such as `2.5.4.3`.
    pub(crate) fn identifier(&mut self) -> Option<String> {
        let (rest, element) = Any::from_der(self.0).ok()?;
        let identifier = element.as_oid().ok()?.to_id_string();
        self.0 = rest;
        Some(identifier)
    }
}

//! Reads the user's name in the subject of a certificate. Access control policies for zot contain
//! these names, so they are the same byte by byte as those of Go.

use x509_parser::{
    asn1_rs::{PrintableString, Tag, TestValidCharset as _, ToDer as _, Utf8String},
    x509::{AttributeTypeAndValue, X509Name},
};

/// The attributes that have a name in the text of a subject, in its order.
const NAMED: [(&str, &str); 9] = [
    ("2.5.4.5", "SERIALNUMBER"),
    ("2.5.4.3", "CN"),
    ("2.5.4.11", "OU"),
    ("2.5.4.10", "O"),
    ("2.5.4.17", "POSTALCODE"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.6", "C"),
];

/// The last common name. In certificates of Active Directory, those before it are folders: `DC=com,
/// DC=corp, CN=Users, CN=alice`.
pub(super) fn common_name(subject: &X509Name<'_>) -> Option<String> {
    value(subject.iter_common_name().last()?).filter(|name| !name.is_empty())
}

/// The whole subject: `CN=alice,OU=dev+OU=ops,O=Example`. Attributes without a name come last, as
/// numbers with their value in DER.
pub(super) fn distinguished_name(subject: &X509Name<'_>) -> Option<String> {
    let read = |attribute: &AttributeTypeAndValue<'_>| {
        Some((attribute.attr_type().to_id_string(), value(attribute)?))
    };
    let attributes: Vec<(String, String)> =
        subject.iter_attributes().map(read).collect::<Option<_>>()?;
    let named = NAMED.iter().filter_map(|(id, name)| {
        let mut values =
            attributes.iter().filter(|(found, _)| found == id).map(|(_, value)| value.as_str());
        let text = |value: &str| format!("{name}={}", escaped(value));
        match *name {
            "SERIALNUMBER" | "CN" => values.next_back().filter(|last| !last.is_empty()).map(text),
            _ => values.map(text).reduce(|all, value| format!("{all}+{value}")),
        }
    });
    let others =
        attributes.iter().rev().filter(|(found, _)| NAMED.iter().all(|(id, _)| found != id));
    let others = others.map(|(id, value)| format!("{id}=#{}", hex::encode(encoded(value))));
    Some(named.chain(others).collect::<Vec<_>>().join(",")).filter(|text| !text.is_empty())
}

/// The text of an attribute, also in the encodings of old CAs.
fn value(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag() {
        // Some tools write Latin-1 under the name of T.61.
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => String::from_utf16(
            &bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect::<Vec<_>>(),
        )
        .ok(),
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// Escapes a value (RFC 4514 section 2.4).
fn escaped(value: &str) -> String {
    let last = value.chars().count().saturating_sub(1);
    let mut text = String::with_capacity(value.len());
    for (index, character) in value.chars().enumerate() {
        let outermost =
            (index == 0 && matches!(character, ' ' | '#')) || (index == last && character == ' ');
        if outermost || matches!(character, '"' | '+' | ',' | ';' | '<' | '>' | '\\') {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

/// A value in DER. Its characters decide on the type of the string, not the type in the
/// certificate.
fn encoded(value: &str) -> Vec<u8> {
    let is_printable = PrintableString::test_valid_charset(value.as_bytes()).is_ok();
    let encoded = if is_printable {
        PrintableString::new(value).to_der_vec()
    } else {
        Utf8String::new(value).to_der_vec()
    };
    // Writing to memory cannot fail.
    encoded.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use x509_parser::{asn1_rs::Any, x509::RelativeDistinguishedName};

    use super::*;

    const COMPONENT: &str = "0.9.2342.19200300.100.1.25";
    const EMAIL: &str = "1.2.840.113549.1.9.1";

    fn subject(attributes: &[(&str, Tag, &'static [u8])]) -> X509Name<'static> {
        let component = |(id, tag, value): &(&str, Tag, &'static [u8])| {
            let attribute = AttributeTypeAndValue::new(
                id.parse().unwrap(),
                Any::from_tag_and_data(*tag, value),
            );
            RelativeDistinguishedName::new(vec![attribute])
        };
        attributes.iter().map(component).collect()
    }

    #[test]
    fn the_last_common_name_is_that_of_the_user() {
        let alice = subject(&[
            (COMPONENT, Tag::Ia5String, b"com"),
            (COMPONENT, Tag::Ia5String, b"corp"),
            ("2.5.4.3", Tag::PrintableString, b"Users"),
            ("2.5.4.3", Tag::PrintableString, b"alice"),
        ]);
        assert_eq!(common_name(&alice).as_deref(), Some("alice"));
        let expected = format!("CN=alice,{COMPONENT}=#1304636f7270,{COMPONENT}=#1303636f6d");
        assert_eq!(distinguished_name(&alice), Some(expected));
    }

    #[test]
    fn a_whole_subject_reads_as_in_go() {
        let alice = subject(&[
            ("2.5.4.3", Tag::Utf8String, b"alice"),
            ("2.5.4.6", Tag::PrintableString, b"DE"),
            ("2.5.4.10", Tag::Utf8String, b"Ex, Inc"),
            ("2.5.4.11", Tag::Utf8String, b"dev"),
            ("2.5.4.11", Tag::Utf8String, b"ops"),
            (EMAIL, Tag::Ia5String, b"alice@ex.org"),
        ]);
        let expected = format!(
            "CN=alice,OU=dev+OU=ops,O=Ex\\, Inc,C=DE,{EMAIL}=#0c0c616c6963654065782e6f7267"
        );
        assert_eq!(distinguished_name(&alice), Some(expected));
    }

    #[test]
    fn names_in_old_encodings_are_read() {
        assert_eq!(
            common_name(&subject(&[("2.5.4.3", Tag::BmpString, b"\x01\x41\0u")])).as_deref(),
            Some("\u{141}u")
        );
        assert_eq!(
            common_name(&subject(&[("2.5.4.3", Tag::TeletexString, b"J\xfcrgen")])).as_deref(),
            Some("J\u{fc}rgen")
        );
        assert_eq!(common_name(&subject(&[("2.5.4.3", Tag::OctetString, b"alice")])), None);
    }
}

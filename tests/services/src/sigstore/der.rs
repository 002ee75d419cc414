//! Writes the encoding DER of ASN.1.

/// The first bytes of elements.
pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTETS: u8 = 0x04;
pub(super) const IDENTIFIER: u8 = 0x06;
pub(super) const UTF8: u8 = 0x0c;
pub(super) const TIME: u8 = 0x18;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
pub(super) const NUMBERED_0: u8 = 0xa0;

/// Writes an element with these parts.
pub(super) fn written(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u16::try_from(content.len()).expect("a short element");
    let length = match length {
        0..0x80 => vec![length.to_be_bytes()[1]],
        0x80..0x100 => vec![0x81, length.to_be_bytes()[1]],
        0x100.. => [&[0x82][..], &length.to_be_bytes()].concat(),
    };
    [&[first][..], &length, &content].concat()
}

/// Returns the elements inside another one.
pub(super) fn inside(element: &[u8]) -> Vec<&[u8]> {
    let (mut elements, (_, mut rest)) = (Vec::new(), split(element));
    while !rest.is_empty() {
        let (first, others) = rest.split_at(split(rest).0);
        elements.push(first);
        rest = others;
    }
    elements
}

/// Returns the length of an element with its start, and its content.
fn split(element: &[u8]) -> (usize, &[u8]) {
    let (start, length) = match element[1] {
        short @ 0..=0x7f => (2, usize::from(short)),
        0x81 => (3, usize::from(element[2])),
        _ => (4, usize::from(u16::from_be_bytes([element[2], element[3]]))),
    };
    (start + length, &element[start..start + length])
}

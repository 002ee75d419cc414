//! Compares the names of groups in projects.

/// Whether two names mean the same group. Distinguished names compare as in LDAP, without regard to
/// case, insignificant spaces and the form of escapes. Other names must be equal.
pub fn is_same_group(one: &str, other: &str) -> bool {
    one == other
        || begin_alike(one, other) && parts(one).is_some_and(|one| Some(one) == parts(other))
}

/// Rules out most pairs without an allocation, by comparing up to the first escape or character
/// outside of ASCII.
fn begin_alike(one: &str, other: &str) -> bool {
    let is_visible = |byte: &u8| *byte > b' ';
    let is_plain = |byte: &u8| byte.is_ascii() && *byte != b'\\';
    let pairs = one.bytes().filter(is_visible).zip(other.bytes().filter(is_visible));
    pairs.take_while(|(a, b)| is_plain(a) && is_plain(b)).all(|(a, b)| a.eq_ignore_ascii_case(&b))
}

/// The attributes and values of a distinguished name (RFC 4514), each with the separator after it.
/// A name with a single attribute, such as `role=admin`, is not taken for one.
fn parts(name: &str) -> Option<Vec<(String, u8)>> {
    let (mut parts, mut text, mut is_value) = (Vec::new(), Vec::new(), false);
    let mut bytes = name.bytes();
    while let Some(byte) = bytes.next() {
        match (byte, is_value) {
            (b'=', false) | (b',' | b'+', true) => {
                parts.push((folded(&text)?, byte));
                text.clear();
                is_value = !is_value;
            }
            (b',' | b'+' | b'\\', false) => return None,
            (b'\\', true) => text.push(match bytes.next()? {
                high if high.is_ascii_hexdigit() => {
                    *hex::decode([high, bytes.next()?]).ok()?.first()?
                }
                escaped => escaped,
            }),
            _ => text.push(byte),
        }
    }
    parts.push((folded(&text)?, b','));
    (is_value && parts.len() > 2).then_some(parts)
}

fn folded(text: &[u8]) -> Option<String> {
    let words: Vec<&str> = str::from_utf8(text).ok()?.split_whitespace().collect();
    Some(words.join(" ").to_lowercase())
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::SmallRng, seq::IndexedRandom as _};

    use super::*;

    #[test]
    fn only_distinguished_names_have_several_spellings() {
        for (one, other, is_same) in [
            ("cn=Dev Team,dc=ex", " CN = dev  team, DC=EX", true),
            (r"cn=Doe\, J,dc=ex", r"cn=doe\2C j,dc=ex", true),
            ("cn=Ärzte,dc=ex", r"cn=\c3\a4rzte,dc=ex", true),
            ("cn=Dev Team,dc=ex", "cn=DevTeam,dc=ex", false),
            ("cn=Dev Team,dc=ex", "cn=Dev Team,dc=ex,dc=org", false),
            ("cn=Dev Team,dc=ex", "Dev Team", false),
            (r"cn=a\,ou=b,dc=ex", "cn=a,ou=b,dc=ex", false),
            ("cn=a+ou=b,dc=ex", "cn=a,ou=b,dc=ex", false),
            ("devs", "Devs", false),
            ("role=admin", "role=Admin", false),
        ] {
            assert_eq!(is_same_group(one, other), is_same, "{one} and {other}");
            assert_eq!(is_same_group(other, one), is_same, "{other} and {one}");
        }
    }

    #[test]
    fn case_and_spaces_around_a_name_never_change_its_meaning() {
        let pieces = ["a", "B", "ä", " ", ",", "+", "=", ",ou=", r"\,", r"\2c", r"\ff", r"\"];
        let mut random = SmallRng::seed_from_u64(1);
        for _ in 0..2000 {
            let value: String = (0..4).map(|_| *pieces.choose(&mut random).unwrap()).collect();
            let name = format!("cn={value},dc=ex");
            let other = format!(" {} ", name.to_uppercase());
            assert_eq!(is_same_group(&name, &other), parts(&name).is_some(), "{name}");
        }
    }
}

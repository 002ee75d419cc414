//! Lets `tests/fuzz` generate tokens.

use super::{granted, jwt::Jwt};

/// Reads a token as far as that is possible without its key. Returns whether it is valid at a time,
/// in seconds since 1970, and how many scopes it would grant.
pub fn read_token(token: &str, now: f64) -> Option<(bool, usize)> {
    let claims = Jwt::parse(token).ok()?.unverified().ok()?;
    let (is_valid, scopes) = (claims.check_times(now).is_ok(), claims.get("access"));
    let _ = (claims.seconds_left(now), claims.audiences(), claims.check_issuer("issuer"));
    Some((is_valid, granted::scopes(scopes, now).len()))
}

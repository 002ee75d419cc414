//! The claims of a token (RFC 7519 section 4).

use std::fmt;

use serde::{
    Deserialize,
    de::{Deserializer, Error as _, MapAccess, Visitor},
};
use serde_json::{Map, Value};
use zot_timing::now_since_epoch;

use super::{CLOCK_SKEW_SECONDS_MAX, invalid_token::InvalidToken};

/// The members of a JSON object. An object with a repeated member is rejected, because parsers
/// disagree on which one counts.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TokenClaims(Map<String, Value>);

impl TokenClaims {
    /// Reads an object.
    pub(super) fn parse(json: &[u8]) -> Result<Self, InvalidToken> {
        serde_json::from_slice(json).map_err(|_| InvalidToken::Malformed)
    }

    /// A member.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// A member that is text.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// All of them as a value.
    pub(super) fn into_value(self) -> Value {
        Value::Object(self.0)
    }

    /// All of them by name.
    pub(crate) fn into_members(self) -> Map<String, Value> {
        self.0
    }

    /// The audiences; none if the claim is missing or malformed.
    pub(crate) fn audiences(&self) -> Vec<&str> {
        match self.get("aud") {
            Some(Value::String(audience)) => vec![audience],
            Some(Value::Array(audiences)) => audiences.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        }
    }

    /// A time, in seconds since 1970.
    fn time(&self, name: &'static str) -> Result<Option<f64>, InvalidToken> {
        match self.get(name) {
            None => Ok(None),
            Some(value) => value.as_f64().map(Some).ok_or(InvalidToken::Claim(name)),
        }
    }

    /// The number of seconds after `now` until the token expires.
    pub(super) fn seconds_left(&self, now: f64) -> u64 {
        let expiry = self.time("exp").ok().flatten().unwrap_or(now);
        (expiry - now).max(0.0) as u64
    }

    /// Whether the token is valid at `now`, in seconds since 1970. Tokens without an expiry are
    /// rejected, because a leaked one would stay valid.
    pub(super) fn check_times(&self, now: f64) -> Result<(), InvalidToken> {
        self.check_times_within(now, CLOCK_SKEW_SECONDS_MAX)
    }

    /// Does the same for an issuer whose clock may differ by `skew` seconds.
    pub(super) fn check_times_within(&self, now: f64, skew: f64) -> Result<(), InvalidToken> {
        self.check_expiry(now + CLOCK_SKEW_SECONDS_MAX - skew)?;
        let begins = [self.time("nbf")?, self.time("iat")?];
        if begins.into_iter().flatten().any(|begin| begin > now + skew) {
            return Err(InvalidToken::NotYet);
        }
        Ok(())
    }

    /// Whether the token ends, and has not ended at `now`, in seconds since 1970.
    pub(crate) fn check_expiry(&self, now: f64) -> Result<(), InvalidToken> {
        let expiry = self.time("exp")?.ok_or(InvalidToken::Claim("exp"))?;
        if expiry + CLOCK_SKEW_SECONDS_MAX <= now { Err(InvalidToken::Expired) } else { Ok(()) }
    }

    /// Whether the token is for one of `wanted`.
    pub(crate) fn check_audience<'w>(
        &self,
        wanted: impl IntoIterator<Item = &'w str>,
    ) -> Result<(), InvalidToken> {
        let audiences = self.audiences();
        if wanted.into_iter().any(|name| audiences.contains(&name)) {
            Ok(())
        } else {
            Err(InvalidToken::Audience)
        }
    }

    /// Whether the token is from `wanted`.
    pub(crate) fn check_issuer(&self, wanted: &str) -> Result<(), InvalidToken> {
        if self.text("iss") == Some(wanted) { Ok(()) } else { Err(InvalidToken::Issuer) }
    }
}

/// Seconds since 1970.
pub(crate) fn now() -> f64 {
    now_since_epoch().as_secs_f64()
}

impl<'de> Deserialize<'de> for TokenClaims {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(TokenClaimsVisitor)
    }
}

struct TokenClaimsVisitor;

impl<'de> Visitor<'de> for TokenClaimsVisitor {
    type Value = TokenClaims;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut found: A) -> Result<TokenClaims, A::Error> {
        let mut members = Map::new();
        while let Some((name, value)) = found.next_entry::<String, Value>()? {
            if members.insert(name, value).is_some() {
                return Err(A::Error::custom("duplicate member"));
            }
        }
        Ok(TokenClaims(members))
    }
}

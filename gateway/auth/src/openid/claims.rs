//! Finds the name and the groups of a user in the claims of a provider.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use zot_config::http::auth::OpenIdClaims;

use super::{error::LoginProviderFailure, provider::ProviderUser};

/// The default claim with the user name.
const EMAIL: &str = "email";
/// The default claim with the groups.
const GROUPS: &str = "groups";
/// The longest name, in bytes.
const NAME_BYTES_MAX: usize = 256;
/// The maximum number of groups of one user.
pub(super) const GROUPS_MAX: usize = 10_000;

/// The reason for refusing a user whose address may be that of somebody else. Users see it, and
/// administrators find it in the log.
const UNVERIFIED: &str = "it has not verified the email address. Verify it there. If users cannot choose their addresses there, an \
                          administrator of this registry can set `requireVerifiedEmail` of this provider to false; otherwise another claim can \
                          name users, with `claimMapping.username`";

/// The email addresses that name a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AcceptedEmails {
    /// Those that the provider does not call unverified.
    Verified,
    /// All.
    All,
}

/// The claims of a provider about a user.
pub(super) type Claims = Map<String, Value>;

/// The names of the claims of a provider with the user's name and groups.
#[derive(Debug, Clone)]
pub(super) struct UserClaimNames {
    provider: String,
    name: String,
    groups: String,
}

impl UserClaimNames {
    pub(super) fn new(provider: &str, configured: Option<&OpenIdClaims>) -> Self {
        let claim = |named: Option<&String>, default: &str| {
            named.filter(|name| !name.is_empty()).map_or(default, String::as_str).to_owned()
        };
        Self {
            provider: provider.to_owned(),
            name: claim(configured.and_then(|claims| claims.username.as_ref()), EMAIL),
            groups: claim(configured.and_then(|claims| claims.groups.as_ref()), GROUPS),
        }
    }

    /// The user of a login. Of `info`, the provider's description of the user, and the ID token,
    /// `info` counts first.
    pub(super) fn user(
        &self,
        info: &Claims,
        token: &Claims,
        addresses: AcceptedEmails,
    ) -> Result<ProviderUser, LoginProviderFailure> {
        let groups: BTreeSet<String> =
            [info, token].iter().flat_map(|claims| strings(claims.get(&self.groups))).collect();
        if groups.len() > GROUPS_MAX {
            return Err(LoginProviderFailure::untrusted(format!(
                "the user is in more than {GROUPS_MAX} groups"
            )));
        }
        Ok(ProviderUser {
            name: self.name(info, token, addresses)?,
            groups: groups.into_iter().collect(),
            id_token: None,
        })
    }

    /// Whether the provider says that there are groups, but not which. Microsoft Entra ID does so
    /// above 200 groups.
    pub(super) fn leaves_groups_out(&self, claims: &Claims) -> bool {
        let elsewhere =
            claims.get("_claim_names").is_some_and(|names| names.get(&self.groups).is_some());
        elsewhere || self.groups == GROUPS && claims.get("hasgroups").is_some_and(is_true)
    }

    fn name(
        &self,
        info: &Claims,
        token: &Claims,
        addresses: AcceptedEmails,
    ) -> Result<String, LoginProviderFailure> {
        let of = |claim: &str| {
            [info, token]
                .into_iter()
                .find_map(|claims| text(claims, claim).map(|name| (name, claims)))
        };
        let mapped = if self.name == EMAIL { None } else { of(&self.name) };
        let (claim, name) = match mapped {
            Some((name, _)) => (self.name.as_str(), name),
            None => {
                let (email, said_in) = of(EMAIL).ok_or(LoginProviderFailure::Nameless(
                    "it sent neither the claim with the user name nor an email address",
                ))?;
                if self.name != EMAIL {
                    tracing::warn!(
                        claim = self.name,
                        "the provider did not send the claim `{}`: the email address becomes the user name",
                        self.name
                    );
                }
                let other = if std::ptr::eq(said_in, info) { token } else { info };
                let is_unverified = is_unverified(said_in)
                    || text(other, EMAIL) == Some(email) && is_unverified(other);
                if is_unverified && addresses == AcceptedEmails::Verified {
                    return Err(LoginProviderFailure::Nameless(UNVERIFIED));
                }
                (EMAIL, email)
            }
        };
        if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
            return Err(LoginProviderFailure::Nameless(
                "the name is too long, or has control characters",
            ));
        }
        // Scripts for zot look for this line and for these fields.
        tracing::debug!(
            provider = self.provider,
            claim,
            identity = name,
            fellBackToDefaultClaim = claim != self.name,
            "extracted identity"
        );
        Ok(name.to_owned())
    }
}

fn text<'a>(claims: &'a Claims, name: &str) -> Option<&'a str> {
    claims.get(name)?.as_str().filter(|text| !text.trim().is_empty())
}

/// Whether the provider says that it has not verified the email address.
fn is_unverified(claims: &Claims) -> bool {
    claims.get("email_verified").is_some_and(|verified| {
        matches!(verified, Value::Bool(_) | Value::String(_)) && !is_true(verified)
    })
}

/// Whether a claim is true. Some providers write booleans as text.
fn is_true(claim: &Value) -> bool {
    match claim {
        Value::Bool(value) => *value,
        Value::String(text) => text.eq_ignore_ascii_case("true"),
        _ => false,
    }
}

/// The values of a claim that is a list, or a single value.
fn strings(claim: Option<&Value>) -> Vec<String> {
    let one = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    match claim {
        Some(Value::Array(values)) => {
            values.iter().filter_map(one).filter(|text| !text.is_empty()).collect()
        }
        Some(value) => one(value).into_iter().filter(|text| !text.is_empty()).collect(),
        None => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims(value: Value) -> Claims {
        let Value::Object(claims) = value else { panic!("{value}") };
        claims
    }

    fn user(name: Option<&str>, info: Value, token: Value) -> Result<ProviderUser, String> {
        let mapping = UserClaimNames::new(
            "oidc",
            Some(&OpenIdClaims { username: name.map(str::to_owned), groups: None }),
        );
        mapping
            .user(&claims(info), &claims(token), AcceptedEmails::Verified)
            .map_err(|failure| format!("{failure:?}"))
    }

    #[test]
    fn the_mapped_claim_names_the_user_and_email_stands_in() {
        let info = json!({"email": "a@example.org", "preferred_username": "alice", "custom": "al", "name": ""});
        for (claim, name) in [
            (None, "a@example.org"),
            (Some("email"), "a@example.org"),
            (Some("preferred_username"), "alice"),
            (Some("custom"), "al"),
            (Some("name"), "a@example.org"),
            (Some("absent"), "a@example.org"),
        ] {
            assert_eq!(user(claim, info.clone(), json!({})).unwrap().name, name, "{claim:?}");
        }
        assert_eq!(user(Some("sub"), json!({}), json!({"sub": "42"})).unwrap().name, "42");
    }

    #[test]
    fn groups_that_the_provider_leaves_out_are_noticed() {
        let mapping = UserClaimNames::new("oidc", None);
        for (said, left_out) in [
            (
                json!({"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.windows.net/…"}}}),
                true,
            ),
            (json!({"hasgroups": true}), true),
            (json!({"hasgroups": "true"}), true),
            (json!({"_claim_names": {"address": "src1"}}), false),
            (json!({"_claim_names": "groups", "hasgroups": false}), false),
            (json!({}), false),
        ] {
            assert_eq!(mapping.leaves_groups_out(&claims(said.clone())), left_out, "{said}");
        }
    }

    #[test]
    fn an_address_that_nobody_verified_is_no_name() {
        for verified in [json!(false), json!("false"), json!("")] {
            let info = json!({"email": "a@example.org", "email_verified": verified, "sub": "42"});
            let refusal = user(None, info.clone(), json!({})).unwrap_err();
            assert!(
                refusal.contains("not verified")
                    && refusal.contains("`requireVerifiedEmail`")
                    && refusal.contains("`claimMapping.username`")
            );
            let trusting = UserClaimNames::new("oidc", None).user(
                &claims(info.clone()),
                &claims(json!({})),
                AcceptedEmails::All,
            );
            assert_eq!(
                trusting.unwrap().name,
                "a@example.org",
                "the operator trusts the provider's addresses"
            );
            assert!(
                user(None, json!({}), info.clone()).unwrap_err().contains("not verified"),
                "{info}"
            );
            assert!(user(None, json!({"email": "a@example.org"}), info.clone()).is_err(), "{info}");
            assert_eq!(
                user(Some("sub"), info, json!({})).unwrap().name,
                "42",
                "it does not count for another name"
            );
        }
        for verified in [json!(true), json!("true"), json!(null)] {
            assert!(
                user(
                    None,
                    json!({"email": "a@example.org", "email_verified": verified}),
                    json!({})
                )
                .is_ok()
            );
        }
    }

    #[test]
    fn who_has_no_name_is_nobody() {
        for info in [
            json!({}),
            json!({"email": ""}),
            json!({"email": 5}),
            json!({"email": "a\r\nb"}),
            json!({"email": "a".repeat(300)}),
        ] {
            assert!(user(None, info.clone(), json!({})).is_err(), "{info}");
        }
    }

    #[test]
    fn groups_are_those_of_both_sorted_and_once() {
        let both = user(
            None,
            json!({"email": "a", "groups": ["b", "a", 5, {"x": 1}, ""]}),
            json!({"groups": "c"}),
        )
        .unwrap();
        assert_eq!(both.groups, ["5", "a", "b", "c"]);
        let many: Vec<_> = (0..=GROUPS_MAX).collect();
        assert!(user(None, json!({"email": "a", "groups": many}), json!({})).is_err());
    }
}

//! Compares the claims of a verified identity token with the subjects of a robot.

use serde_json::Value;
use zot_config::http::auth::BearerOidc;
use zot_projects::{RobotSubject, is_public_issuer};
use zot_trust::matches_wildcards;

/// Whether a token that `issuer` has signed is one of the subject's. `*` matches any text.
pub(super) fn accepts(subject: &RobotSubject, issuer: &str, claims: &Value) -> bool {
    let has = |name: &str, pattern: &str| match claims.get(name) {
        Some(Value::String(text)) => matches_wildcards(pattern, text),
        Some(value @ (Value::Bool(_) | Value::Number(_))) => {
            matches_wildcards(pattern, &value.to_string())
        }
        Some(Value::Null | Value::Array(_) | Value::Object(_)) | None => false,
    };
    subject.issuer == issuer
        && has("sub", &subject.subject)
        && subject.claims.iter().all(|(name, pattern)| has(name, pattern))
}

/// Whether anybody could have got a token that `oidc` has verified, so that a subject must name an
/// owner. With `skipIssuerVerification`, the token's issuer may differ from the configured one.
pub(super) fn needs_owner(oidc: &BearerOidc, claims: &Value) -> bool {
    oidc.claim_mapping.validations.is_empty()
        && (is_public_issuer(&oidc.issuer) || claims["iss"].as_str().is_some_and(is_public_issuer))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_token_needs_the_issuer_the_subject_and_every_claim() {
        let subject = RobotSubject {
            issuer: "https://ci".to_owned(),
            subject: "repo:acme/app:ref:refs/tags/*".to_owned(),
            claims: [("owner_id", "7"), ("protected", "true")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        };
        let claims =
            json!({"sub": "repo:acme/app:ref:refs/tags/v1", "owner_id": 7, "protected": true});
        assert!(accepts(&subject, "https://ci", &claims));
        assert!(!accepts(&subject, "https://other", &claims));
        for (name, value) in [
            ("sub", json!("repo:acme/app:ref:refs/heads/main")),
            ("sub", json!("repo:acme/app2:ref:refs/tags/v1")),
            ("owner_id", json!(77)),
            ("owner_id", json!(["7"])),
            ("protected", Value::Null),
        ] {
            let mut claims = claims.clone();
            claims[name] = value;
            assert!(!accepts(&subject, "https://ci", &claims), "{claims}");
        }
    }
}

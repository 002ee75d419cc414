//! OpenID Connect providers: their tokens, and groups that do not fit into a token.

use openidconnect::ClientId;
use serde_json::{Value, json};
use zot_config::Secret;

use super::{fake::Fake, *};
use crate::{
    authn::bearer::{now, tests::Issuer},
    egress::Egress,
    openid::{
        claims::UserClaimNames,
        discovery::provider_keys,
        oidc::{self, OpenIdConnect},
        provider::ProviderUser,
    },
    sessions::IdToken,
};

/// A provider that sends these claims in its ID token, beside the usual ones, and responds with
/// `more`.
async fn provider(
    claims: Value,
    more: impl FnOnce(&str) -> Vec<(&'static str, u16, String)>,
) -> Fake {
    let issuer = Issuer::elliptic();
    Fake::start(|url| {
        let at = |path: &str| format!("{url}{path}");
        let document = json!({
            "issuer": url, "jwks_uri": at("/keys"), "authorization_endpoint": at("/authorize"), "token_endpoint": at("/token"),
            "userinfo_endpoint": at("/oidc/userinfo"), "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "end_session_endpoint": at("/logout"), "id_token_signing_alg_values_supported": ["ES256"],
        });
        let mut all = json!({"iss": url, "aud": "registry", "sub": "42", "nonce": "n", "iat": now(), "exp": now() + 300.0});
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        // Some providers write numbers as text here too.
        let tokens = json!({
            "access_token": "t-1", "token_type": "Bearer", "expires_in": "3599",
            "id_token": issuer.token(&json!({"alg": "ES256", "kid": "1"}), &all),
        });
        let mut answers = vec![
            ("/.well-known/openid-configuration", 200, document.to_string()),
            ("/keys", 200, json!({"keys": [issuer.jwk("1")]}).to_string()),
            ("/token", 200, tokens.to_string()),
            ("/oidc/userinfo", 200, json!({"sub": "42", "email": "alice@example.org"}).to_string()),
        ];
        answers.extend(more(url));
        answers
    })
    .await
}

fn client(fake: &Fake) -> OpenIdConnect {
    let egress = Egress::new().unwrap();
    OpenIdConnect {
        published: provider_keys(&oidc::issuer(&fake.url).unwrap(), None, egress.clone()),
        egress,
        client: ClientId::new("registry".to_owned()),
        secret: Some(Secret::new("hunter2")),
        key: None,
        scopes: oidc::scopes(&["email".to_owned()]),
        mapping: UserClaimNames::new("oidc", None),
        requires_verified_email: None,
    }
}

async fn login(fake: &Fake) -> Result<ProviderUser, LoginProviderFailure> {
    login_with(client(fake)).await
}

async fn login_with(client: OpenIdConnect) -> Result<ProviderUser, LoginProviderFailure> {
    let redirect =
        RedirectUrl::new("https://registry.example.org/zot/auth/callback/oidc".to_owned()).unwrap();
    let (_, verifier) = PkceCodeChallenge::new_random_sha256();
    let code = AuthorizationCode::new("c-1".to_owned());
    client
        .user(CodeExchangeParameters {
            redirect,
            code,
            nonce: Nonce::new("n".to_owned()),
            verifier,
        })
        .await
}

#[tokio::test]
async fn tokens_with_claims_of_a_providers_own_let_users_in() {
    for claims in [
        json!({"groups": ["devs"]}),
        json!({"groups": ["devs"], "updated_at": "2025-12-23T10:59:07.841Z", "email_verified": "true"}),
        json!({"groups": ["devs"], "aud": ["registry", "383168317235462148"], "azp": "registry"}),
    ] {
        let user = login(&provider(claims.clone(), |_| vec![]).await).await.unwrap();
        assert_eq!(
            (user.name.as_str(), &user.groups[..]),
            ("alice@example.org", &["devs".to_owned()][..]),
            "{claims}"
        );
    }
    let another = login(&provider(json!({"nonce": "another"}), |_| vec![]).await).await;
    assert!(matches!(another, Err(LoginProviderFailure::Untrusted(_))), "{another:?}");
}

#[tokio::test]
async fn a_discovery_document_at_another_url_is_used_if_it_names_the_issuer() {
    for is_same_issuer in [true, false] {
        let fake = provider(json!({}), |url| {
            let document = json!({
                "issuer": if is_same_issuer { url } else { "https://other.example" },
                "jwks_uri": format!("{url}/keys"), "authorization_endpoint": format!("{url}/authorize"), "token_endpoint": format!("{url}/token"),
                "userinfo_endpoint": format!("{url}/oidc/userinfo"), "response_types_supported": ["code"], "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["ES256"],
            });
            vec![("/tenant/discovery", 200, document.to_string())]
        })
        .await;
        let (issuer, client) = (oidc::issuer(&fake.url).unwrap(), client(&fake));
        let elsewhere = Some(format!("{}/tenant/discovery", fake.url));
        let published = provider_keys(&issuer, elsewhere, client.egress.clone());
        let user = login_with(OpenIdConnect { published, ..client }).await;
        assert_eq!(user.is_ok(), is_same_issuer, "{user:?}");
    }
}

/// Authentik has the path `/application/o/` in its URLs, and calls every address unverified.
#[tokio::test]
async fn an_unverified_address_names_users_of_authentik_and_where_the_configuration_says_so() {
    let claims = json!({"email": "alice@example.org", "email_verified": false});
    for (path, required, is_let_in) in [
        ("/application/o/authorize/", None, true),
        ("/application/o/authorize/", Some(true), false),
        ("/realms/company/protocol/openid-connect/auth", None, false),
        ("/realms/company/protocol/openid-connect/auth", Some(false), true),
    ] {
        let fake = provider(claims.clone(), |url| {
            let document = json!({
                "issuer": url, "jwks_uri": format!("{url}/keys"), "authorization_endpoint": format!("{url}{path}"),
                "token_endpoint": format!("{url}/token"), "response_types_supported": ["code"], "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["ES256"],
            });
            vec![("/.well-known/openid-configuration", 200, document.to_string())]
        })
        .await;
        let user =
            login_with(OpenIdConnect { requires_verified_email: required, ..client(&fake) }).await;
        match user {
            Ok(user) => {
                assert!(is_let_in && user.name == "alice@example.org", "{path}, {required:?}")
            }
            Err(failure) => {
                assert!(
                    !is_let_in && matches!(failure, LoginProviderFailure::Nameless(_)),
                    "{path}, {required:?}: {failure:?}"
                )
            }
        }
    }
}

#[tokio::test]
async fn who_logs_out_shows_the_provider_its_own_token_if_that_fits_into_a_url() {
    let fake = provider(json!({}), |_| vec![]).await;
    let token = login(&fake).await.unwrap().id_token;
    let back = Url::parse("https://registry.example.org/login").unwrap();
    let place = client(&fake).log_out(&back, token.as_ref()).await.unwrap();
    let hint =
        place.query_pairs().find(|(name, _)| name == "id_token_hint").unwrap().1.into_owned();
    assert!(hint.split('.').count() == 3 && token == Some(IdToken(hint)), "{place}");
    let many = provider(json!({"groups": vec!["g".repeat(40); 200]}), |_| vec![]).await;
    assert_eq!(login(&many).await.unwrap().id_token, None);
}

/// The claims of Entra for a user with more than 200 groups.
fn overage() -> Value {
    json!({
        "_claim_names": {"groups": "src1"},
        "_claim_sources": {"src1": {"endpoint": "https://graph.windows.net/tenant/users/42/getMemberObjects"}},
    })
}

#[tokio::test]
async fn groups_that_do_not_fit_into_a_token_come_from_graph() {
    let member =
        |kind: &str, id: &str| json!({"@odata.type": format!("#microsoft.graph.{kind}"), "id": id});
    let fake = provider(overage(), |url| {
        let first = json!({"value": [member("group", "g2"), member("directoryRole", "r1")], "@odata.nextLink": format!("{url}/next")});
        let next = json!({"value": [member("group", "g1")]});
        vec![
            ("/v1.0/me/transitiveMemberOf", 200, first.to_string()),
            ("/next", 200, next.to_string()),
        ]
    });
    let fake = fake.await;
    assert_eq!(login(&fake).await.unwrap().groups, ["g1", "g2"]);
    let asked = fake.asked.lock();
    let graph: Vec<_> = asked
        .iter()
        .filter(|request| request.contains("transitiveMemberOf") || request.contains("/next"))
        .collect();
    assert!(
        graph.len() == 2
            && graph
                .iter()
                .all(|request| request.to_ascii_lowercase().contains("authorization: bearer t-1")),
        "{graph:?}"
    );
}

#[tokio::test]
async fn a_user_whose_groups_cannot_be_listed_has_none_and_the_token_stays_where_it_belongs() {
    let elsewhere =
        json!({"value": [], "@odata.nextLink": "http://elsewhere.invalid/next"}).to_string();
    for (status, body) in [(403, "{}".to_owned()), (200, elsewhere)] {
        let fake =
            provider(overage(), |_| vec![("/v1.0/me/transitiveMemberOf", status, body)]).await;
        assert!(login(&fake).await.unwrap().groups.is_empty(), "{status}");
    }
}

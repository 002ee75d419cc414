//! Distribution's section `auth`.

use super::translator::SettingsTranslator;

/// The clock difference that Distribution tolerates in tokens.
const CLOCK_SKEW: &str = "60s";

/// The default path of a token server on the registry's own host.
const REDIRECT_PATH: &str = "/auth/token";

/// Translates the section. Anything unclear stops the start, because it would leave the registry
/// open.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>) {
    let methods = settings.keys("auth");
    match &methods[..] {
        [] => {}
        [method] if method.eq_ignore_ascii_case("none") => settings.ignore(&["auth"]),
        [method] if method == "htpasswd" => {
            require(settings, "auth.htpasswd.path", "http.auth.htpasswd.path");
            settings.rename("auth.htpasswd.realm", "http.realm");
        }
        [method] if method == "token" => translate_token(settings),
        [method] if method == "silly" => {
            let message =
                "checks no password: remove it for an open registry, or use `htpasswd` or `token`";
            settings.refuse("auth.silly", message);
            settings.ignore(&["auth"]);
        }
        [method] => {
            let message = "is not a supported authentication method: use `htpasswd` or `token`";
            settings.refuse(&format!("auth.{method}"), message);
            settings.ignore(&["auth"]);
        }
        _ => {
            let message = format!(
                "must have exactly one method, and has [{}]. To replace that of the file, set REGISTRY_AUTH to the name of the new one",
                methods.join(", ")
            );
            settings.refuse("auth", &message);
            settings.ignore(&["auth"]);
        }
    }
}

fn translate_token(settings: &mut SettingsTranslator<'_>) {
    let path = settings.text("auth.token.autoredirectpath");
    if settings.flag("auth.token.autoredirect") {
        let path = path.as_deref().unwrap_or(REDIRECT_PATH).trim_start_matches('/');
        settings.set("", "http.auth.bearer.realm", format!("{{origin}}/{path}"));
        settings.ignore(&["auth.token.realm"]);
    } else {
        require(settings, "auth.token.realm", "http.auth.bearer.realm");
    }
    require(settings, "auth.token.service", "http.auth.bearer.service");
    require(settings, "auth.token.issuer", "http.auth.bearer.issuer");
    settings.rename("auth.token.jwks", "http.auth.bearer.cert");
    if settings.ours("http.auth.bearer.cert").is_some() {
        settings.rename("auth.token.rootcertbundle", "http.auth.bearer.caBundle");
    } else {
        require(settings, "auth.token.rootcertbundle", "http.auth.bearer.caBundle");
    }
    settings.rename("auth.token.signingalgorithms", "http.auth.bearer.algorithms");
    settings.set("", "http.auth.bearer.clockSkew", CLOCK_SKEW);
}

fn require(settings: &mut SettingsTranslator<'_>, theirs: &str, ours: &str) {
    match settings.text(theirs) {
        Some(text) => settings.set(theirs, ours, text),
        None => settings.refuse(theirs, "must be set"),
    }
}

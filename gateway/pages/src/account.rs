//! A user's own page: groups, sessions and API keys.

use maud::{Markup, html};

use crate::{
    commands::{copyable, docker_login},
    format,
    frame::PageFrame,
};

/// The groups, sessions and API keys of a user.
#[derive(Debug, Default)]
pub struct AccountPage {
    /// The groups, as policies and projects have to name them.
    pub groups: Vec<String>,
    /// The browser sessions, the newest first.
    pub sessions: Vec<SessionView>,
    /// The keys; `None` if users cannot create any.
    pub keys: Option<Vec<ApiKeyView>>,
}

/// An API key.
#[derive(Debug)]
pub struct ApiKeyView {
    /// Its identifier.
    pub id: String,
    /// The name that the user gave it.
    pub label: String,
    /// Its scopes; without any, it has all permissions of its user.
    pub scopes: Vec<String>,
    /// When it was created, in milliseconds since the Unix epoch.
    pub created_unix_ms: i64,
    /// When it was used last; zero if never.
    pub used_unix_ms: i64,
    /// When it expires; zero if never.
    pub expires_unix_ms: i64,
}

/// A session in a browser.
#[derive(Debug)]
pub struct SessionView {
    /// Its identifier.
    pub id: String,
    /// The `User-Agent` of the browser.
    pub user_agent: String,
    /// When the user logged in, in milliseconds since the Unix epoch.
    pub begun_unix_ms: i64,
    /// Whether the page is shown in it.
    pub is_own: bool,
}

/// A user's own page.
pub fn account(frame: &PageFrame, account: &AccountPage) -> String {
    let user = frame.user.as_deref().unwrap_or_default();
    let content = html! {
        h1 { (user) }
        p.actions { button data-logout hidden { "Log out" } " " button data-logout="everywhere" hidden { "Log out everywhere" } }
        h2 { "Log in with docker" }
        (copyable(&docker_login(frame, Some(user)), "the login command"))
        h2 { "Groups" }
        @if account.groups.is_empty() { p { "You are in no group." } } @else {
            p { "To give one of them a role or permissions, use its name as it is written here." }
            ul { @for group in &account.groups { li { code { (group) } } } }
        }
        @if !account.sessions.is_empty() {
            h2 { "Sessions" }
            div.wide {
                table.stack {
                    thead { tr { th { "Browser" } th { "Logged in" } th { span.unseen { "Actions" } } } }
                    tbody {
                        @for session in &account.sessions {
                            @let browser = browser(&session.user_agent);
                            tr {
                                td.name title=(session.user_agent) { (browser) @if session.is_own { " " span.badge { "current" } } }
                                td { (format::ago(session.begun_unix_ms, frame.now_unix_ms)) }
                                td.end {
                                    @if !session.is_own {
                                        button.danger data-delete={ "/zot/auth/sessions?id=" (session.id) } data-name={ "the session in " (browser) } aria-label={ "End the session in " (browser) } hidden { "End" }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
        h2 { "API keys" }
        @match &account.keys {
            None => p { "API keys are not enabled on this registry." },
            Some(keys) => {
                p { "Use a key in place of your password, for example with " code { "docker login" } "." }
                @if !keys.is_empty() {
                    div.wide {
                        table.stack {
                            thead { tr { th { "Name" } th { "Scopes" } th { "Created" } th { "Last used" } th { "Expires" } th { span.unseen { "Actions" } } } }
                            tbody {
                                @for key in keys {
                                    tr {
                                        td.name { (key.label) }
                                        td.long { @if key.scopes.is_empty() { "all your permissions" } @else { (key.scopes.join(", ")) } }
                                        td { span.narrow-only { "created " } (format::ago(key.created_unix_ms, frame.now_unix_ms)) }
                                        td { span.narrow-only { "last used " } @if key.used_unix_ms > 0 { (format::ago(key.used_unix_ms, frame.now_unix_ms)) } @else { "never" } }
                                        td { span.narrow-only { "expires " } @if key.expires_unix_ms > 0 { (format::date(key.expires_unix_ms)) } @else { "never" } }
                                        td.end { button.danger data-delete={ "/zot/auth/apikey?id=" (key.id) } data-name={ "the key " (key.label) } aria-label={ "Revoke the key " (key.label) } hidden { "Revoke" } }
                                    }
                                }
                            }
                        }
                    }
                }
                (new_key(frame, user))
                noscript { p { "Creating and revoking keys needs JavaScript." } }
            }
        }
    };
    frame.page(user, &content)
}

/// The form for a new API key. Unless the user chooses more, a key only pulls, and expires.
fn new_key(frame: &PageFrame, user: &str) -> Markup {
    const ACCESS: [(&str, &str); 4] = [
        ("read", "Pull"),
        ("read,create,update", "Pull and push"),
        ("read,create,update,delete", "Pull, push and delete"),
        ("", "All your permissions"),
    ];
    const LIFETIMES: [(&str, &str); 5] = [
        ("7", "in 7 days"),
        ("30", "in 30 days"),
        ("90", "in 90 days"),
        ("365", "in a year"),
        ("", "never"),
    ];
    html! {
        form.panel data-key data-login-command=(docker_login(frame, Some(user))) {
            h2 { "New key" }
            div.fields {
                label.field { span { "Name" } input name="label" required maxlength="100"; }
                label.field {
                    span { "Access" }
                    select name="access" { @for (actions, text) in ACCESS { option value=(actions) { (text) } } }
                    small { "A key never has more permissions than you." }
                }
                label.field {
                    span { "Repositories" }
                    input name="repositories" placeholder="all";
                    small { "Names or patterns, such as " code { "team/**" } ", with spaces between them." }
                }
                label.field {
                    span { "Expires" }
                    select name="days" { @for (days, text) in LIFETIMES { option value=(days) selected[days == "90"] { (text) } } }
                }
            }
            details.more {
                summary { "For Ollama" }
                label.field { span { "Public key" } input name="publicKey"; small { "The content of " code { "~/.ollama/id_ed25519.pub" } } }
                label.field { span { "Its signature" } input name="signature"; small { "Leave it empty to get the command that makes it." } }
            }
            p.error role="alert" hidden {}
            div.buttons { button.main { "Create key" } }
            div.secret.notice.added role="status" hidden {
                p { strong { "Copy the key now." } " It will not be shown again." }
                div.command { pre { code {} } button type="button" data-copy aria-label="Copy the key" hidden { "Copy" } }
                div.command { pre { code {} } button type="button" data-copy aria-label="Copy the login command" hidden { "Copy" } }
            }
        }
    }
}

/// Names a browser and its system as people know them, from its `User-Agent`. The more special
/// names come first: most browsers also claim to be others.
fn browser(user_agent: &str) -> String {
    const BROWSERS: [(&str, &str); 7] = [
        ("Edg", "Edge"),
        ("OPR/", "Opera"),
        ("SamsungBrowser", "Samsung Internet"),
        ("Firefox", "Firefox"),
        ("FxiOS", "Firefox"),
        ("Chrome", "Chrome"),
        ("Safari", "Safari"),
    ];
    const SYSTEMS: [(&str, &str); 6] = [
        ("Android", "Android"),
        ("iPhone", "iPhone"),
        ("iPad", "iPad"),
        ("Windows", "Windows"),
        ("Mac OS X", "macOS"),
        ("Linux", "Linux"),
    ];
    let named = |names: &[(&str, &'static str)]| {
        names.iter().find(|(sign, _)| user_agent.contains(sign)).map(|(_, name)| *name)
    };
    match (named(&BROWSERS), named(&SYSTEMS)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (Some(browser), None) => browser.to_owned(),
        (None, _) if user_agent.is_empty() => "unknown client".to_owned(),
        (None, _) => user_agent.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_have_the_names_that_people_know() {
        for (user_agent, name) in [
            (
                "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
                "Firefox on Linux",
            ),
            (
                "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/150.0.0.0 Safari/537.36 Edg/150.0",
                "Edge on Windows",
            ),
            (
                "Mozilla/5.0 (iPhone; CPU iPhone OS 18_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.5 Safari/604.1",
                "Safari on iPhone",
            ),
            ("curl/8.14.1", "curl/8.14.1"),
            ("", "unknown client"),
        ] {
            assert_eq!(browser(user_agent), name);
        }
    }
}

//! The login page, with every configured authentication method.

use maud::html;

use crate::{frame::PageFrame, link::encoded};

/// The authentication methods.
#[derive(Debug, Default)]
pub struct LoginPage {
    /// Whether there are users with passwords.
    pub has_passwords: bool,
    /// The providers, by their key in the configuration, with the name for people.
    pub providers: Vec<(String, String)>,
    /// Whether anonymous users may browse.
    pub admits_guests: bool,
    /// The page to return to.
    pub back: String,
    /// Whether the browser had a session that has ended.
    pub has_ended: bool,
    /// Whether browsers keep a session only on pages that came over HTTPS.
    pub needs_https: bool,
}

/// The login page.
pub fn login(frame: &PageFrame, login: &LoginPage) -> String {
    let content = html! {
        h1 { "Log in" }
        @if login.has_ended { p.notice role="status" { "Your session has ended. Log in again to continue." } }
        div.narrow {
            @if login.has_passwords {
                form data-login data-back=(login.back) data-https[login.needs_https] {
                    label { "Name" input name="user" autocomplete="username" required autofocus; }
                    label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                    p.error role="alert" hidden {}
                    button.main { "Log in" }
                }
                noscript { p { "Logging in with a password needs JavaScript." } }
            }
            @for (key, name) in &login.providers {
                p { a.button href={ "/zot/auth/login?provider=" (encoded(key)) "&callback_ui=" (encoded(&login.back)) } { "Log in with " (name) } }
            }
            @if login.admits_guests { p { a href=(login.back) { "Continue without logging in" } } }
        }
    };
    frame.page("Log in", &content)
}

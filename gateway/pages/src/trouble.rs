//! The error page.

use maud::html;

use crate::{format, frame::PageFrame, link};

/// An error page that says what is wrong, and who the user is: another one may see more.
pub fn trouble(frame: &PageFrame, title: &str, text: &str) -> String {
    let login = format!("/login?back={}", link::encoded(&frame.here));
    let content = html! {
        h1 { (title) }
        p {
            (format::message(text))
            @match &frame.user {
                Some(user) => { " You are " strong { (user) } "." }
                None if frame.can_log_in => { " You are not logged in." }
                None => {}
            }
        }
        p {
            a href="/home" { "All images" }
            @if frame.can_log_in { " · " a href=(login) { @if frame.user.is_some() { "Log in as another user" } @else { "Log in" } } }
        }
    };
    frame.page(title, &content)
}

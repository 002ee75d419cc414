//! The endpoints below `/zot/auth/`, one per file.

pub(super) mod api_keys;
pub(super) mod callback;
mod cookies;
pub(super) mod login;
pub(super) mod logout;
mod page;
mod person;
mod public_keys;
pub(super) mod sessions;
pub(super) mod token;

pub(super) use cookies::with_cookies;
pub(super) use person::user_in_person;

//! Shared by all AWS clients: the request signing clock, the HTTP client, and requests to services
//! whose SDK is not used.

mod clock;
mod http;
mod json;

pub use clock::SigningClock;
pub use http::{http_client, is_near};
pub use json::{JsonRequests, JsonService, domain_of};

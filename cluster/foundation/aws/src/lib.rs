//! Shared by all AWS clients: the SDK's clock and HTTP client, and requests to services whose SDK
//! is not used.

mod clock;
mod http;
mod json;

pub use clock::SdkClock;
pub use http::http_client;
pub use json::{JsonRequests, JsonService, domain_of};

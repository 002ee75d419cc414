//! Describes the request of a client, for events.

use axum::http::{header::USER_AGENT, request::Parts};
use zot_auth::ClientPeer;
use zot_contract::ClientRequest;

use crate::http::uri::host::named_host;

/// The maximum number of bytes of the client's user agent. Longer ones are cut.
const USER_AGENT_BYTES_MAX: usize = 256;

/// Describes a client's request. A port that a proxy does not report is left out.
pub(crate) fn described(peer: &ClientPeer, head: &Parts) -> ClientRequest {
    let address = if peer.address.port() == 0 {
        peer.address.ip().to_string()
    } else {
        peer.address.to_string()
    };
    let user_agent =
        head.headers.get(USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let user_agent = user_agent.get(..USER_AGENT_BYTES_MAX).unwrap_or(user_agent).to_owned();
    let host = named_host(head).unwrap_or_default().to_owned();
    ClientRequest { address, method: head.method.to_string(), user_agent, host }
}

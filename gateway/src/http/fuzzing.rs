//! Lets `tests/fuzz` generate requests.

use std::sync::Arc;

use axum::http::{HeaderMap, Uri, header};
use zot_auth::ClientPeer;
use zot_oci::Digest;

use super::{
    in_use::references::RuntimeReference,
    request::{condition, content_range, forwarded, id::RequestIds},
    route::{PageRoute, Route},
    uri::{
        percent::{decode_query, encode_query},
        query::QueryParameters,
    },
};

/// Reads the target and the headers of a request.
pub fn read_request(target: &Uri, headers: &HeaderMap, peer: &Arc<ClientPeer>) {
    if let Ok(route) = Route::parse(target.path())
        && route.repository().is_some()
    {
        assert_eq!(Route::parse(&route.to_string()), Ok(route));
    }
    let _ = PageRoute::at(target.path());
    if let Ok(query) = QueryParameters::parse(target.query()) {
        for value in query.all("last") {
            assert_eq!(decode_query(&encode_query(value)).as_deref(), Ok(value));
            let _ = RuntimeReference::parse(value);
        }
    }
    let (text, digest) = (|name| headers.get(name)?.to_str().ok(), Digest::sha256(b""));
    if let Some(Ok(range)) = text(header::CONTENT_RANGE).map(content_range::parse) {
        assert!(range.first() <= range.last());
    }
    let _ = (condition::is_known(headers, &digest), condition::range_applies(headers, &digest));
    let _ = RequestIds::default().of(headers);
    assert_eq!(forwarded::client(Arc::clone(peer), headers, &[]).address, peer.address);
}

//! The order and the number of requests, as a server sees them.

use bytes::Bytes;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    task::yield_now,
};
use zot_runtime::fairness::RequestFlow;

use super::*;
use crate::ResendableBody;

const PATIENCE: Duration = Duration::from_secs(60);

async fn connect() -> (ServiceHttpClient, TcpListener) {
    let client = ServiceHttpClient::new(CertificateTrust::Nobody, PATIENCE).unwrap();
    (client, TcpListener::bind("127.0.0.1:0").await.unwrap())
}

/// Sends a request for a tenant, whose number is the path.
async fn send(client: &ServiceHttpClient, server: &TcpListener, tenant: u8) {
    let body: BoxedBody = Box::pin(ResendableBody::from(Bytes::new()).frames());
    let request = Request::get(format!("http://{}/{tenant}", server.local_addr().unwrap()));
    let flow = RequestFlow::of_address([192, 0, 2, tenant].into());
    flow.scope(client.send(request.body(body).unwrap(), PATIENCE)).await.unwrap();
}

/// Responds to the next request, and returns its path.
async fn respond(server: &TcpListener, status: StatusCode) -> String {
    let mut stream = BufReader::new(server.accept().await.unwrap().0);
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
    let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(response.as_bytes()).await.unwrap();
    head.split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test]
async fn tenants_take_turns_at_the_bucket() {
    let (client, server) = connect().await;
    let turns = client.limit.semaphore();
    let mut running: Vec<_> =
        std::iter::from_fn(|| turns.try_acquire_for(RequestFlow::EXEMPT, 1)).collect();
    let requests = [1, 1, 1, 2].map(|tenant| send(&client, &server, tenant));
    tokio::join!(futures::future::join_all(requests), async {
        while turns.waiting() < 4 {
            yield_now().await;
        }
        drop(running.remove(0));
        for path in ["/1", "/2", "/1", "/1"] {
            assert_eq!(respond(&server, StatusCode::OK).await, path);
        }
    });
}

#[tokio::test]
async fn only_throttling_lowers_the_number_of_requests() {
    let (client, server) = connect().await;
    for (status, is_lowered) in [
        (StatusCode::NOT_FOUND, false),
        (StatusCode::SERVICE_UNAVAILABLE, true),
        (StatusCode::TOO_MANY_REQUESTS, true),
    ] {
        let before = client.limit.semaphore().capacity();
        tokio::join!(send(&client, &server, 1), respond(&server, status));
        assert_eq!(client.limit.semaphore().capacity() < before, is_lowered, "{status}");
    }
}

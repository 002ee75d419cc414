//! The addresses of clients.

use std::{net::Ipv4Addr, sync::Arc};

use tokio::net::TcpStream;
use zot_runtime::telemetry::AccessLog;

use crate::{
    http::{Gateway, GatewayOptions, Health, RequestLogs},
    server::{HttpServer, ServerOptions},
};

#[tokio::test]
async fn a_client_keeps_its_ipv4_address_where_ipv6_is_served_too() {
    let logs = RequestLogs { access: AccessLog::disabled(), audit: None };
    let gateway = Arc::new(Gateway::new(GatewayOptions::default(), Health::new(), logs));
    let mut server =
        HttpServer::bind("0.0.0.0:0", None, gateway, &ServerOptions::default()).await.unwrap();
    let client = TcpStream::connect((Ipv4Addr::LOCALHOST, server.address().port())).await.unwrap();
    let (_, peer, _) = server.accept().await.unwrap();
    assert_eq!(peer, client.local_addr().unwrap());
}

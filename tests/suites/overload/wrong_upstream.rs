//! Downloads that take turns never end cleanly with an upstream's wrong bytes.

use std::{net::SocketAddr, sync::Arc};

use futures::future::join_all;
use http_body_util::BodyExt as _;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    sync::Notify,
    task::JoinSet,
    time::timeout,
};
use zot_tests::{
    Client, content, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

const SIZE: usize = 1 << 20;

/// Serves a blob under every path. The first response has a wrong first byte, and stops halfway until
/// it may `finish`.
async fn start_upstream(blob: Vec<u8>, finish: Arc<Notify>) -> (SocketAddr, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {SIZE}\r\nconnection: close\r\n\r\n");
    let mut finish = Some(finish);
    let mut serving = JoinSet::new();
    serving.spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            let mut request = [0; 4096];
            let length = connection.read(&mut request).await.unwrap_or_default();
            let is_download = request[..length].starts_with(b"GET /v2/app/blobs/");
            let (mut response, finish) =
                ([head.as_bytes(), &blob].concat(), finish.take_if(|_| is_download));
            response[head.len()] ^= u8::from(finish.is_some());
            connection.write_all(&response[..SIZE / 2]).await.ok();
            if let Some(finish) = finish {
                finish.notified().await;
            }
            connection.write_all(&response[SIZE / 2..]).await.ok();
        }
    });
    (address, serving)
}

async fn wrong_bytes_before_a_pause(shape: Shape) {
    let (blob, finish) = (content::bytes(1, SIZE), Arc::new(Notify::new()));
    let (upstream, _serving) = start_upstream(blob.clone(), Arc::clone(&finish)).await;
    let sync = json!({"registries": [{"urls": [format!("http://{upstream}")], "onDemand": true}]});
    let settings =
        Settings::default().set("/extensions/sync", sync).set("/http/limits/downloadsMax", 1);
    let registry = shape.start(settings.tolerate_errors("response aborted")).await;
    let (client, digest) = (
        Client::new(&format!("http://{}", registry.process_address())).patient(),
        digest_of(&blob),
    );
    // The first is never paused. The second gives its slot to the third.
    let mut downloads = Vec::new();
    for _ in 0..3 {
        let mut body = client.get_blob("app", &digest).start().await.unwrap().into_body();
        let first = timeout(wait::PATIENCE, body.frame()).await.unwrap().unwrap().unwrap();
        assert_ne!(first.into_data().unwrap()[0], blob[0]);
        downloads.push(timeout(wait::PATIENCE, body.collect()));
    }
    finish.notify_one();
    for ended in join_all(downloads).await {
        assert!(ended.unwrap().is_err(), "a download with a wrong byte ended cleanly");
    }
    wait::until("the right bytes are served", async || {
        client.get_blob("app", &digest).try_send().await.is_ok_and(|reply| reply.body == blob)
    })
    .await;
}
in_each_shape!(a_download_with_wrong_bytes_breaks_off_after_a_pause, wrong_bytes_before_a_pause);

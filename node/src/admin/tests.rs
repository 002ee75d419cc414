//! The protocol, the socket, and requests to a process with a store.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::{fs::PermissionsExt as _, net},
    path::{Path, PathBuf},
    sync::Arc,
};

use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{io::BufReader, net::UnixStream};
use zot_admin::{AdminEvent, AdminOperation};
use zot_config::Config;
use zot_contract::{PastTag, suite::SuiteClient};
use zot_oci::{Digest, RepositoryName};
use zot_runtime::{schedule::StandaloneRoles, tasks::BackgroundTasks};
use zot_services::wait;

use super::{
    client::call_process,
    socket::{self, ControlSocket},
    wire::{self, LINE_BYTES_MAX, SocketResponse},
    *,
};
use crate::StorageNode;

fn requests() -> Vec<AdminOperation> {
    let repository: RepositoryName = "a/b".parse().unwrap();
    let tag = "v1".parse().unwrap();
    vec![
        AdminOperation::CollectGarbage,
        AdminOperation::ListEarlierTags { repository: repository.clone(), tag: None },
        AdminOperation::RestoreTag { repository, tag, digest: Some(Digest::sha256(b"x")) },
    ]
}

#[test]
fn a_request_is_read_as_it_was_written() {
    for request in requests() {
        let line = wire::call(&request).unwrap();
        assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
        assert_eq!(wire::read_call(&line), Ok(request));
    }
}

#[test]
fn a_request_of_another_release_is_refused_with_what_to_do() {
    for line in [
        json!({"version": 1, "request": "polish-the-silver"}),
        json!({"version": 1, "request": {"list-earlier-tags": {"repository": "UPPER"}}}),
        json!({"version": 2, "request": "collect-garbage"}),
    ] {
        let reason = wire::read_call(line.to_string().as_bytes()).unwrap_err();
        assert!(reason.contains("restart the registry"), "{reason}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_a_request_or_a_reason(bytes in prop::collection::vec(any::<u8>(), 0..200), index in 0..3_usize, at in any::<prop::sample::Index>()) {
        let _ = wire::read_call(&bytes);
        let mut line = wire::call(&requests()[index]).unwrap();
        let at = at.index(line.len());
        line[at] = bytes.first().copied().unwrap_or_default();
        let _ = wire::read_call(&line);
    }
}

#[tokio::test]
async fn lines_that_are_too_long_or_end_early_are_errors() {
    let read = async |text: &[u8]| {
        wire::receive_line(&mut BufReader::new(text)).await.map_err(|error| error.kind())
    };
    assert_eq!(read(b"").await, Ok(None));
    assert_eq!(read(b"one\ntwo").await, Ok(Some(b"one".to_vec())));
    assert_eq!(read(b"one").await, Err(io::ErrorKind::UnexpectedEof));
    assert_eq!(read(&vec![b' '; LINE_BYTES_MAX + 1]).await, Err(io::ErrorKind::InvalidData));
}

/// A process with a store.
struct Serving {
    directory: TempDir,
    config: Config,
    node: Arc<StorageNode>,
    tasks: BackgroundTasks,
}

impl Serving {
    /// Opens a store in a directory below a temporary one.
    async fn start(below: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join(below);
        let text = json!({"storage": {"rootDirectory": root}, "http": {"port": "0"}}).to_string();
        let config = Config::parse(Path::new("c.json"), &text).unwrap().config;
        let tasks = BackgroundTasks::new();
        let node = Arc::new(StorageNode::open(&config, None, &|_, _| {}, &tasks).await.unwrap());
        let (_, configurations) = tokio::sync::watch::channel(Arc::new(config.clone()));
        node.run_jobs(&config, configurations, &tasks, Arc::new(StandaloneRoles));
        Self { directory, config, node, tasks }
    }

    fn socket(&self) -> PathBuf {
        self.config.storage.default.root_directory.join("_zot/control.sock")
    }

    async fn send_request(&self, request: &AdminOperation) -> Result<Vec<Value>, ControlError> {
        let mut items = Vec::new();
        send_request(&self.config, request, &mut |answer| {
            if let AdminEvent::Item(item) = answer {
                items.push(item);
            }
        })
        .await?;
        Ok(items)
    }

    async fn stop(&self) {
        assert_eq!(self.tasks.shutdown(wait::PATIENCE).await, Vec::<String>::new());
        self.node.close(wait::PATIENCE).await.unwrap();
    }
}

#[test]
fn a_registry_without_a_root_directory_listens_where_commands_look() {
    let driver = json!({"name": "s3", "bucket": "b"});
    let storage = json!({"storageDriver": driver, "cacheDriver": {"name": "dynamodb", "cacheTablename": "t"}});
    let text = json!({"storage": storage, "extensions": {"sync": {"downloadDir": "/downloads"}}})
        .to_string();
    let asking = Config::parse(Path::new("c.json"), &text).unwrap().config;
    let mut serving = asking.clone();
    let temporary = zot_process::provide_temporary_directory(&mut serving).unwrap().unwrap();
    assert!(serving.storage.default.root_directory.starts_with(temporary.path()));
    let expected = Some(PathBuf::from("/downloads/_zot"));
    assert_eq!([&serving, &asking].map(socket::directory), [expected.clone(), expected]);
}

/// A directory whose name alone is longer than the address of a socket.
fn long_name() -> String {
    "d".repeat(200)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_comes_back_through_the_running_process_and_without_it() {
    for below in ["root", &long_name()] {
        let serving = Serving::start(below).await;
        let client = SuiteClient::new(&serving.node.registry(), "a");
        let pushed = client.push_image(1, &["v1"]).await.digest;
        client.delete("v1").await.unwrap();
        let repository: RepositoryName = "a".parse().unwrap();
        let tag = "v1".parse().unwrap();
        let earlier = serving
            .send_request(&AdminOperation::ListEarlierTags {
                repository: repository.clone(),
                tag: None,
            })
            .await
            .unwrap();
        let earlier: Vec<PastTag> =
            earlier.into_iter().map(|item| serde_json::from_value(item).unwrap()).collect();
        assert_eq!((earlier[0].digest, earlier[0].was_deleted, earlier.len()), (pushed, true, 1));
        let restore = AdminOperation::RestoreTag { repository, tag, digest: None };
        assert_eq!(
            serving.send_request(&restore).await.unwrap(),
            [json!({"digest": pushed.to_string()})]
        );
        assert_eq!(client.resolve("v1").await, Some(pushed));
        client.delete("v1").await.unwrap();
        assert!(serving.socket().exists());
        serving.stop().await;
        assert!(!serving.socket().exists());
        let Serving { config, directory, node, .. } = serving;
        drop((node, client));
        let mut items = 0;
        // A child that another test is starting keeps the lock of the store for a moment.
        wait::until("the store is free", async || {
            let sent = send_request(&config, &restore, &mut |_| items += 1).await;
            assert!(matches!(sent, Ok(()) | Err(ControlError::Busy { .. })), "{sent:?}");
            sent.is_ok()
        })
        .await;
        assert_eq!(items, 1);
        drop(directory);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_user_of_the_process_can_connect_and_a_left_over_socket_is_replaced() {
    let serving = Serving::start("root").await;
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&serving.socket()), mode(serving.socket().parent().unwrap())), (0o600, 0o700));
    serving.stop().await;
    // A killed process leaves its socket.
    drop(net::UnixListener::bind(serving.socket()).unwrap());
    let _socket = ControlSocket::listen(serving.socket().parent().unwrap()).unwrap();
    assert!(UnixStream::connect(serving.socket()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_refuses_what_it_does_not_know_and_goes_on() {
    let serving = Serving::start("root").await;
    for bad in ["{\"version\":1,\"request\":\"polish\"}\n", "\n", "{}\n"] {
        let mut stream = net::UnixStream::connect(serving.socket()).unwrap();
        stream.write_all(bad.as_bytes()).unwrap();
        stream.set_nonblocking(true).unwrap();
        let reply = wire::receive::<SocketResponse>(&mut BufReader::new(
            UnixStream::from_std(stream).unwrap(),
        ))
        .await
        .unwrap();
        assert!(matches!(reply, Some(SocketResponse::Failed(_))), "{reply:?}");
    }
    // A caller that ends, or sends too much, disturbs no other one.
    drop(UnixStream::connect(serving.socket()).await.unwrap());
    let mut flood = net::UnixStream::connect(serving.socket()).unwrap();
    flood.write_all(&vec![b' '; 2 * LINE_BYTES_MAX]).ok();
    let stream = UnixStream::connect(serving.socket()).await.unwrap();
    assert_eq!(
        call_process(stream, &AdminOperation::CollectGarbage, &mut |_| {}).await.unwrap(),
        Ok(())
    );
    serving.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_whose_process_does_not_listen_is_busy_and_one_that_does_not_exist_is_not_made() {
    let serving = Serving::start("root").await;
    fs::remove_file(serving.socket()).unwrap();
    assert!(matches!(
        serving.send_request(&AdminOperation::CollectGarbage).await,
        Err(ControlError::Busy { .. })
    ));
    serving.stop().await;
    let mut config = serving.config.clone();
    config.storage.default.root_directory = serving.directory.path().join("absent");
    let asked = send_request(&config, &AdminOperation::CollectGarbage, &mut |_| {}).await;
    assert!(
        matches!(asked, Err(ControlError::NoStore { .. }))
            && !config.storage.default.root_directory.exists()
    );
}

#[tokio::test]
async fn metadata_of_a_remote_store_are_not_made_where_its_registry_does_not_run() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("root");
    let driver =
        json!({"name": "s3", "bucket": "b", "region": "r", "regionendpoint": "http://127.0.0.1:1"});
    let text =
        json!({"storage": {"rootDirectory": root, "remoteCache": false, "storageDriver": driver}})
            .to_string();
    let config = Config::parse(Path::new("c.json"), &text).unwrap().config;
    let refused = async || {
        let error =
            send_request(&config, &AdminOperation::CollectGarbage, &mut |_| {}).await.unwrap_err();
        assert!(
            matches!(error, ControlError::NoMetadata { .. })
                && error.to_string().contains(root.to_str().unwrap()),
            "{error}"
        );
    };
    refused().await;
    assert!(!root.exists());
    fs::create_dir(&root).unwrap();
    refused().await;
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

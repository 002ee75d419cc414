//! Objects that lost bytes or are gone are found, and a push repairs them.

use std::{sync::Arc, time::Duration};

use zot_contract::{Registry, RegistryError, suite::SuiteClient};
use zot_maintenance::{ScrubResult, Scrubber};
use zot_ports::{
    metadata::{MemoryMetadata, MetadataStore, RowCondition, RowKey, Transaction},
    sessions::MemorySessions,
};
use zot_storage::Engine;

use crate::server::{self, BUCKET, config, content, open, shared};

const LENGTH: usize = 300_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_damaged_object_is_not_served_and_a_push_repairs_it_for_all_repositories() {
    let server = shared().await;
    let (config, objects, metadata) =
        (config(&server.endpoint()), server::client(server), Arc::<MemoryMetadata>::default());
    let mut schema = Transaction::new();
    // Version 2, with all its rows.
    schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
    metadata.commit(schema).await.unwrap();
    let engine = Engine::new(
        metadata,
        Arc::new(open(&config).await),
        Arc::new(MemorySessions::shared()),
        true,
    );
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    let [a, b] = ["a", "b"].map(|name| SuiteClient::new(&registry, name));
    let digest = a.push_blob(content(LENGTH)).await;
    b.push_blob(content(LENGTH)).await;
    let good = ScrubResult { read: 1, ..ScrubResult::default() };
    for round in 0..2 {
        assert_eq!(Scrubber::new(&engine).scrub_now(&|_, _| {}).await.unwrap().0, good);
        let prefix = config.root_directory.trim_start_matches('/');
        let listed = objects.list_objects_v2().bucket(BUCKET).prefix(prefix).send().await.unwrap();
        for object in listed.contents().iter().filter(|object| object.size() == Some(LENGTH as i64))
        {
            let key = object.key().unwrap();
            if round == 0 {
                let other = vec![7; LENGTH];
                objects
                    .put_object()
                    .bucket(BUCKET)
                    .key(key)
                    .body(other.into())
                    .send()
                    .await
                    .unwrap();
            } else {
                objects.delete_object().bucket(BUCKET).key(key).send().await.unwrap();
            }
        }
        assert_eq!(
            Scrubber::new(&engine).scrub_now(&|_, _| {}).await.unwrap().0,
            ScrubResult { damaged: 1, ..good }
        );
        for client in [&a, &b] {
            assert!(!client.has_blob(&digest).await);
            assert!(matches!(client.read(&digest).await, Err(RegistryError::Internal(_))));
        }
        b.push_blob(content(LENGTH)).await;
        for client in [&a, &b] {
            assert_eq!(client.read(&digest).await.unwrap(), content(LENGTH));
        }
    }
    assert_eq!(
        Scrubber::new(&engine)
            .scrub(Duration::from_secs(3600), Duration::from_secs(600))
            .await
            .unwrap(),
        good
    );
}

//! The contract suite over a pull-through cache with an empty upstream.

use zot_contract::{
    MemoryRegistry,
    suite::{RegistryFixture, registry_suite},
};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_with_others_behind_it_keeps_the_contract() {
    let nothing = Scripted::start(|_| Answer::new(404)).await;
    let section = nothing.section();
    registry_suite(async || {
        let directory = tempfile::tempdir().unwrap();
        let through = PullThrough::new(
            Arc::new(MemoryRegistry::default()),
            Arc::new(NothingDeleted),
            HeldBackImages::new(Arc::<RememberedCooldowns>::default(), None),
            &section,
            directory.path(),
            &BackgroundTasks::new(),
        )
        .unwrap();
        RegistryFixture::new(through).keep(directory)
    })
    .await;
}

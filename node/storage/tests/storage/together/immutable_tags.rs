//! Immutable tags, also while other processes change them.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::FutureExt;
use zot_adoption::{AdoptionContext, DistributionAdoption};
use zot_contract::{
    CallContext, ManifestPush, RegistryError, TagProtection, TagPush, TagRule,
    suite::{SuiteClient, content},
};
use zot_local::DistributionDirectory;
use zot_macros::boxed;
use zot_maintenance::{CacheEviction, Retention};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::{distribution::REPOSITORIES, layouts::MemoryLayouts, metadata::MemoryMetadata};
use zot_storage::{
    ComparedTag, Engine, Error, ImmutableTagRules, LocalEngine, LocalOptions, Result,
};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
    layouts::{open, shown},
    retention::{HOUR, RECENT, RetentionFixture, client},
};

/// Protects tags by the beginning of their names. Knows nothing about `unknown`.
#[derive(Debug)]
struct ByPrefix;

#[boxed]
impl ImmutableTagRules for ByPrefix {
    async fn refresh(&self, _: bool) -> Result<()> {
        Ok(())
    }

    fn protection(&self, _: &RepositoryName, tag: &Tag) -> Result<TagProtection> {
        let (prevents_move, prevents_delete) = match tag.as_str().split('-').next() {
            Some("both" | "sha256") => (true, true),
            Some("unmovable") => (true, false),
            Some("undeletable") => (false, true),
            Some("unknown") => return Err(Error::remote("read the rules", "no route")),
            _ => (false, false),
        };
        Ok(TagProtection { prevents_move, prevents_delete })
    }
}

/// The same rules in a command, where no job keeps them current.
#[derive(Debug, Default)]
struct StaleRules {
    is_refreshed: AtomicBool,
}

#[boxed]
impl ImmutableTagRules for StaleRules {
    async fn refresh(&self, _: bool) -> Result<()> {
        self.is_refreshed.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn protection(&self, repository: &RepositoryName, tag: &Tag) -> Result<TagProtection> {
        if !self.is_refreshed.load(Ordering::Relaxed) {
            return Err(Error::remote("read the rules", "they are too old"));
        }
        ByPrefix.protection(repository, tag)
    }
}

fn enforcing(engine: Engine) -> Engine {
    engine.immutable_tags.enforce_immutable_tags(Arc::new(ByPrefix));
    engine
}

async fn push(client: &SuiteClient, seed: u64, tags: &[&str]) -> zot_contract::Result<()> {
    client.put(client.image(seed).await.push(tags)).await.map(drop)
}

#[track_caller]
fn assert_immutable(result: zot_contract::Result<()>, fixed: Digest) {
    assert!(
        matches!(result, Err(RegistryError::TagImmutable { digest, .. }) if digest == fixed),
        "{result:?}"
    );
}

#[tokio::test]
async fn each_switch_forbids_its_change_and_no_other() {
    for changes_max in [12, usize::MAX] {
        let client = client(&enforcing(Stores::limited(changes_max).engine()));
        let first = client.push_image(1, &["both", "unmovable", "undeletable", "free"]).await;
        for tag in ["both", "unmovable"] {
            assert_immutable(push(&client, 2, &["free", "new", tag]).await, first.digest);
        }
        assert_immutable(client.delete("both").await, first.digest);
        assert_immutable(client.delete(first.digest).await, first.digest);
        assert_eq!(client.tags().await, ["both", "free", "undeletable", "unmovable"]);
        assert_eq!(client.resolve("free").await, Some(first.digest));

        // A job that may only create tags can run again.
        let only_new = |tag| ManifestPush {
            tags: vec![TagPush { tag: content::tag(tag), rule: TagRule::New }],
            ..first.clone()
        };
        client.put(only_new("both")).await.unwrap();
        assert!(matches!(client.put(only_new("free")).await, Err(RegistryError::TagExists { .. })));

        let second = client.push_image(2, &["undeletable", "free"]).await.digest;
        assert_immutable(client.delete("undeletable").await, second);
        client.delete("free").await.unwrap();
        let unknown = push(&client, 2, &["unknown"]).await;
        assert!(matches!(unknown, Err(RegistryError::Unavailable { .. })), "{unknown:?}");
    }
}

#[tokio::test]
async fn a_deleted_tag_comes_back_only_with_its_image() {
    let client = client(&enforcing(Stores::new().engine()));
    let first = client.push_image(1, &["unmovable"]).await.digest;
    for deleted in ["unmovable".to_owned(), first.to_string()] {
        client.delete(deleted).await.unwrap();
        assert_immutable(push(&client, 2, &["unmovable"]).await, first);
        push(&client, 1, &["unmovable"]).await.unwrap();
    }
    push(&client.repository("b"), 2, &["unmovable"]).await.unwrap();
}

#[tokio::test]
async fn a_push_loses_to_one_that_commits_first_even_if_that_tag_is_deleted_again() {
    for deletes in [false, true] {
        let stores = Stores::new();
        let other = client(&enforcing(stores.engine()));
        let (won, lost) = (other.push_image(1, &[]).await, other.push_image(2, &[]).await);
        let event: Event = Box::new(move || {
            async move {
                other.push_image(1, &["unmovable"]).await;
                if deletes {
                    other.delete("unmovable").await.unwrap();
                }
                Ok(())
            }
            .boxed()
        });
        let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, 0, event));
        let slow = client(&enforcing(Stores { metadata, ..stores }.engine()));
        let tagged = ManifestPush { tags: vec![content::tag("unmovable").into()], ..lost };
        assert_immutable(slow.put(tagged).await.map(drop), won.digest);
        assert_eq!(slow.resolve("unmovable").await, (!deletes).then_some(won.digest));
    }
}

#[tokio::test]
async fn signatures_are_exempt_by_their_content() {
    let client = client(&enforcing(Stores::new().engine()));
    let image = client.push_image(1, &["both"]).await.digest;
    let tag = client.push_signature(&image).await;
    let signature = client.resolve(&tag).await.unwrap();
    assert_immutable(push(&client, 2, &[&tag]).await, signature);
    let other_tag = client.push_signature(&signature).await;
    let other = client.get(&other_tag).await.unwrap();
    let signature_at =
        |tag: &str| content::push_of(&other.info.media_type, other.bytes.clone(), &[tag]);
    client.put(signature_at(&tag)).await.unwrap();
    client.delete(&tag).await.unwrap();

    // Nobody can block the signing of an image.
    let blocking = push(&client, 3, &[&tag]).await;
    assert!(matches!(blocking, Err(RegistryError::ManifestInvalid { .. })), "{blocking:?}");
    assert_eq!(client.resolve(&tag).await, None);

    // An ordinary image under such a name is protected, and so is a signature under another name.
    let tag = tag.replace(".sig", "");
    let mirrored = client.push_image(3, &[&tag]).await.digest;
    assert_immutable(client.put(signature_at(&tag)).await.map(drop), mirrored);
    assert_immutable(client.delete(&tag).await, mirrored);
    client.put(signature_at("both-signature")).await.unwrap();
    assert_immutable(client.delete("both-signature").await, other.info.digest);
    let tags = [content::tag(&tag), content::tag(&other_tag), content::tag("both-absent")];
    let statuses = client.registry.describe_tags(&client.cx, &client.repository, &tags).await;
    assert_eq!(statuses.unwrap().into_iter().map(|it| it.tag).collect::<Vec<_>>(), tags[..1]);
}

#[tokio::test]
async fn retention_and_undo_keep_to_the_rules() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = enforcing(scene.engine());
    let client = client(&engine);
    let old = client.push_image(1, &["both", "free", "undeletable", "unmovable"]).await.digest;
    scene.pass(4);
    let plan = Retention::new(&engine).plan_retention(&RECENT, &client.repository).await.unwrap();
    assert_eq!(plan.iter().map(|it| it.keeps).collect::<Vec<_>>(), [true, false, true, false]);
    assert_eq!(Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().tags, 2);
    assert_eq!(client.tags().await, ["both", "undeletable"]);

    let (new, name) = (client.push_image(2, &["new"]).await.digest, &client.repository);
    for tag in ["both", "unmovable"] {
        assert_immutable(
            engine.tag_history().restore_tag(&client.cx, name, &content::tag(tag), &new).await,
            old,
        );
    }
    assert_eq!(
        engine.tag_history().restore_tags(&client.cx, name, None, &|_, _| {}).await.unwrap().tags,
        2
    );
    assert_eq!(client.resolve("unmovable").await, Some(old));
}

#[tokio::test]
async fn a_conflict_is_on_record_until_its_site_agrees() {
    let engine = enforcing(Stores::new().engine());
    let client = client(&engine);
    let (here, theirs) = (client.push_image(1, &["both"]).await.digest, Digest::sha256(b"theirs"));
    let compare = async |site: &str, there| {
        let compared = |tag| ComparedTag { tag: content::tag(tag), here: Some(here), there };
        let tags = vec![compared("free"), compared("both")];
        let found =
            engine.immutable_tags.compare_immutable_tags(&client.repository, site, tags).await;
        let asked = [content::tag("both")];
        let shown = client.registry.describe_tags(&client.cx, &client.repository, &asked).await;
        let are_new: Vec<bool> = found.unwrap().into_iter().map(|(_, is_new)| is_new).collect();
        (are_new, shown.unwrap().remove(0).conflict.map(|it| (it.site, it.digest)))
    };
    let east = |digest| Some(("east".to_owned(), digest));
    assert_eq!(compare("east", Some(theirs)).await, (vec![true], east(Some(theirs))));
    assert_eq!(compare("east", Some(theirs)).await, (vec![false], east(Some(theirs))));
    assert_eq!(compare("north", Some(here)).await, (vec![], east(Some(theirs))));
    assert_eq!(compare("east", None).await, (vec![true], east(None)));
    assert_eq!(compare("east", Some(here)).await, (vec![], None));
}

#[tokio::test]
async fn a_full_cache_keeps_an_undeletable_tag_and_evicts_newer_ones_instead() {
    let scene = RetentionFixture::new(usize::MAX).await;
    // Room for two of these images.
    let engine = enforcing(scene.engine().with_size_of_copies(Some(3000)));
    let copies = SuiteClient { cx: CallContext::internal(), ..client(&engine) };
    for (seed, tag) in [(1, "undeletable"), (2, "unmovable"), (3, "free")] {
        copies.push_image(seed, &[tag]).await;
        scene.pass(2);
    }
    assert_eq!(CacheEviction::new(&engine).trim_copies().await.unwrap().tags, 1);
    assert_eq!(copies.tags().await, ["free", "undeletable"]);
}

/// Stores an empty index with tags as Distribution did some hours ago.
fn distribute(root: &Path, repository: &RepositoryName, tags: &[&str], hours: u32) -> Digest {
    let index =
        content::ManifestBuilder::index(&[]).annotation("age", &hours.to_string()).push(&[]);
    let write = |path: String, bytes: &[u8]| {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, bytes).unwrap();
        fs::File::open(path).unwrap().set_modified(SystemTime::now() - HOUR * hours).unwrap();
    };
    let (hex, link) = (index.digest.hex(), index.digest.to_string());
    let manifests = format!("{REPOSITORIES}/{repository}/_manifests");
    write(format!("docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2]), &index.bytes);
    write(format!("{manifests}/revisions/sha256/{hex}/link"), link.as_bytes());
    for tag in tags {
        write(format!("{manifests}/tags/{tag}/current/link"), link.as_bytes());
    }
    index.digest
}

#[tokio::test]
async fn adoption_neither_moves_nor_deletes_an_immutable_tag() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let options = LocalOptions { root: root.to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    let engine = local.engine.clone();
    engine.immutable_tags.enforce_immutable_tags(Arc::<StaleRules>::default());
    let client = client(&engine);
    let name = &client.repository;
    let tree = Arc::new(DistributionDirectory::new(root.to_owned(), root.to_owned()));
    let adoption = DistributionAdoption::open(engine.clone(), tree, None).await.unwrap();
    let cx = AdoptionContext { serves: &|_| true, progress: &|_, _, _| {} };
    let old = distribute(root, name, &["free", "gone", "undeletable", "unmovable"], 48);
    assert_eq!(adoption.migrate(cx).await.unwrap().unwrap().added_tags, 4);

    let new = distribute(root, name, &["free", "unmovable"], 24);
    for tag in ["gone", "undeletable"] {
        fs::remove_dir_all(root.join(format!("{REPOSITORIES}/{name}/_manifests/tags/{tag}")))
            .unwrap();
    }
    let report = adoption.migrate(cx).await.unwrap().unwrap();
    assert!(format!("{report:?}").contains("it is immutable"), "{report:?}");
    assert_eq!(client.tags().await, ["free", "undeletable", "unmovable"]);
    assert_eq!(client.resolve("free").await, Some(new));
    assert_eq!(client.resolve("unmovable").await, Some(old));
}

#[tokio::test]
async fn a_newer_layout_moves_no_immutable_tag_and_its_image_stays_in_the_history() {
    let rows = Arc::new(MemoryMetadata::limited(100));
    let stores = Stores { metadata: rows.clone(), ..Stores::new() };
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let old = client(&engine).push_image(1, &["both", "free"]).await.digest;
    engine.layouts.project().await.unwrap();
    let backup = rows.backup();
    let new = client(&engine).push_image(2, &["both", "free"]).await.digest;
    engine.layouts.project().await.unwrap();
    rows.restore(&backup);

    let engine = enforcing(open(&stores, layouts.clone()).await.0);
    let client = client(&engine);
    engine.layouts.compare_layouts().await.unwrap();
    engine.layouts.project().await.unwrap();
    assert_eq!(
        [client.resolve("both").await, client.resolve("free").await],
        [Some(old), Some(new)]
    );
    let history = engine.tag_history().past_tags(&client.repository, None).await.unwrap();
    let refused = history.iter().filter(|past| past.tag.as_str() == "both");
    assert_eq!(Vec::from_iter(refused.map(|past| past.digest)), [new]);
    let index = shown(layouts.as_ref(), client.repository.as_str()).await;
    assert_eq!([old, new].map(|digest| index.matches(&digest.to_string()).count()), [1, 1]);
}

/// Rules that a node cannot read before it has joined its cluster.
#[derive(Debug, Default)]
struct RemoteRules {
    is_reachable: AtomicBool,
}

#[boxed]
impl ImmutableTagRules for RemoteRules {
    async fn refresh(&self, _: bool) -> Result<()> {
        let is_reachable = self.is_reachable.load(Ordering::Relaxed);
        is_reachable.then_some(()).ok_or_else(|| Error::remote("read the rules", "no route"))
    }

    fn protection(&self, repository: &RepositoryName, tag: &Tag) -> Result<TagProtection> {
        ByPrefix.protection(repository, tag)
    }
}

#[tokio::test]
async fn a_changed_layout_waits_until_the_rules_are_known() {
    let directory = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: directory.path().to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    let name = client(&local.engine).repository;
    let old = client(&local.engine).push_image(1, &["both", "free"]).await.digest;
    let new = client(&local.engine).push_image(2, &["other"]).await.digest;
    local.engine.close(Duration::MAX).await.unwrap();
    drop(local);
    let path = directory.path().join(name.as_str()).join("index.json");
    let index = fs::read_to_string(&path).unwrap().replace(&old.to_string(), &new.to_string());
    fs::write(&path, index + "\n").unwrap();

    let local = LocalEngine::open_without_import(&options, &|_, _| ()).await.unwrap();
    let rules = Arc::<RemoteRules>::default();
    local.engine.immutable_tags.enforce_immutable_tags(rules.clone());
    let client = client(&local.engine);
    for (is_reachable, free) in [(false, old), (true, new)] {
        rules.is_reachable.store(is_reachable, Ordering::Relaxed);
        local.engine.layouts.import_changed().await.unwrap();
        assert_eq!(local.engine.layouts.has_all_rows(), is_reachable);
        assert_eq!(
            [client.resolve("both").await, client.resolve("free").await],
            [Some(old), Some(free)]
        );
    }
}

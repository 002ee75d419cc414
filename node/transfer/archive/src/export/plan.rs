//! Decides what an archive includes and omits.

use std::collections::{BTreeMap, HashMap, HashSet};

use zot_contract::TaggedImage;
use zot_oci::{Digest, RepositoryName, Tag};

use super::repository::{ExportedManifest, ExportedRepository};
use crate::list::{BaseContent, DeliveredTags, ExportTime, ListedManifest, short};

/// The tags that the other side has, by repository.
pub(super) type DeliveredRepositories = BTreeMap<String, DeliveredTags>;

/// The content of an archive.
#[derive(Debug, Default)]
pub(super) struct ExportPlan<'a> {
    pub(super) manifests: Vec<(ListedManifest, &'a ExportedManifest)>,
    /// Each blob with a repository that has it, in the order in which manifests need them.
    pub(super) blobs: Vec<(Digest, &'a RepositoryName)>,
    pub(super) base: Vec<BaseContent>,
    /// The digests in `blobs`, and those in `base`.
    in_blobs: HashSet<Digest>,
    in_base: HashSet<Digest>,
}

impl<'a> ExportPlan<'a> {
    /// Plans an archive with everything that is not `delivered`.
    pub(super) fn new(
        repositories: &'a [ExportedRepository],
        delivered: &DeliveredRepositories,
    ) -> Self {
        let mut holders: HashMap<&str, RepositoryName> = HashMap::new();
        for (name, tags) in delivered {
            let Ok(name) = name.parse::<RepositoryName>() else { continue };
            holders.extend(content_of(tags).map(|content| (content, name.clone())));
        }
        let (mut plan, none) = (Self::default(), DeliveredTags::new());
        for repository in repositories {
            let tags = delivered.get(repository.name.as_str()).unwrap_or(&none);
            plan.add(repository, tags, &holders);
        }
        plan
    }

    fn add(
        &mut self,
        repository: &'a ExportedRepository,
        delivered: &DeliveredTags,
        holders: &HashMap<&str, RepositoryName>,
    ) {
        let (name, had) = (&repository.name, content_of(delivered).collect::<HashSet<_>>());
        let is_had = |digest: &Digest| had.contains(short(digest).as_str());
        let mut new_tags: HashMap<Digest, Vec<Tag>> = HashMap::new();
        for TaggedImage { tag, digest, .. } in &repository.tags {
            let before = delivered.get(tag.as_str()).and_then(|content| content.split(' ').next());
            if before != Some(short(digest).as_str()) {
                new_tags.entry(*digest).or_default().push(tag.clone());
            }
        }
        let roots = repository.tags.iter().map(|image| image.digest);
        for (digest, manifest) in repository.walk(roots.chain(repository.untagged.clone()), true) {
            let tags = new_tags.remove(&digest).unwrap_or_default();
            if tags.is_empty() && is_had(&digest) {
                continue;
            }
            let others = manifest.needs.children.iter().chain(&manifest.needs.subject);
            others.filter(|other| is_had(other)).for_each(|other| self.leave_out(other, name));
            for blob in manifest.needs.all_blobs() {
                match holders.get(short(blob).as_str()) {
                    Some(holder) => self.leave_out(blob, if is_had(blob) { name } else { holder }),
                    None if self.in_blobs.insert(*blob) => self.blobs.push((*blob, name)),
                    None => {}
                }
            }
            let (size, media_type) = (manifest.bytes.len() as u64, manifest.media_type.clone());
            let listed =
                ListedManifest { repository: name.clone(), tags, digest, size, media_type };
            self.manifests.push((listed, manifest));
        }
    }

    fn leave_out(&mut self, digest: &Digest, holder: &RepositoryName) {
        if self.in_base.insert(*digest) {
            self.base.push(BaseContent { digest: *digest, repository: holder.clone() });
        }
    }

    /// Returns whether the archive has a blob.
    pub(super) fn has_blob(&self, digest: &Digest) -> bool {
        self.in_blobs.contains(digest)
    }
}

fn content_of(tags: &DeliveredTags) -> impl Iterator<Item = &str> {
    tags.values().flat_map(|content| content.split(' '))
}

/// Returns the tags that have not changed since a time. The registry does not report when a
/// referrer was pushed, so none counts as delivered.
pub(super) fn delivered_until(
    repositories: &[ExportedRepository],
    time: ExportTime,
) -> DeliveredRepositories {
    // Zero is an unknown time.
    let is_old = |image: &&TaggedImage| (1..time.unix_ms).contains(&image.pushed_unix_ms);
    let old = |repository: &ExportedRepository| {
        let tags = repository.tags.iter().filter(is_old);
        let tags = tags.map(|image| delivered_tag(repository, image, false)).collect();
        (repository.name.to_string(), tags)
    };
    repositories.iter().map(old).collect()
}

/// Returns what the other side has after this export. Content counts only while a tag needs it:
/// garbage collection removes the rest there.
pub(super) fn delivered_after(
    repositories: &[ExportedRepository],
    mut delivered: DeliveredRepositories,
) -> DeliveredRepositories {
    for repository in repositories {
        let tags = delivered.entry(repository.name.to_string()).or_default();
        if repository.is_whole {
            tags.clear();
        }
        tags.extend(repository.tags.iter().map(|image| delivered_tag(repository, image, true)));
    }
    delivered.retain(|_, tags| !tags.is_empty());
    delivered
}

fn delivered_tag(
    repository: &ExportedRepository,
    image: &TaggedImage,
    has_referrers: bool,
) -> (String, String) {
    let (mut text, mut seen) = (short(&image.digest), HashSet::from([image.digest]));
    for (digest, manifest) in repository.walk([image.digest], has_referrers) {
        for content in manifest.needs.all_blobs().chain([&digest]) {
            if seen.insert(*content) {
                text.push(' ');
                text.push_str(&short(content));
            }
        }
    }
    (image.tag.to_string(), text)
}

//! Decides what an archive includes and omits.

use std::collections::{BTreeMap, HashMap, HashSet};

use zot_contract::TaggedImage;
use zot_graph::GraphManifest;
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::repository::ExportedRepository;
use crate::list::{BaseContent, DeliveredTags, ExportTime, ListedManifest, short};

/// The tags that the other side has, by repository.
pub(super) type DeliveredRepositories = BTreeMap<String, DeliveredTags>;

/// The content of an archive.
#[derive(Debug, Default)]
pub(super) struct ExportPlan<'a> {
    pub(super) manifests: Vec<(ListedManifest, &'a GraphManifest)>,
    /// Each blob with a repository that has it, in the order in which manifests need them.
    pub(super) blobs: Vec<(Digest, &'a RepositoryName)>,
    pub(super) base: Vec<BaseContent>,
    /// The digests in `blobs`, and those in `base`.
    in_blobs: HashSet<Digest>,
    in_base: HashSet<Digest>,
}

impl<'a> ExportPlan<'a> {
    /// Plans an archive with everything that is not `delivered`, and the tags that were pushed again
    /// `since`.
    pub(super) fn new(
        repositories: &'a [ExportedRepository],
        delivered: &DeliveredRepositories,
        since: Option<ExportTime>,
    ) -> Self {
        let mut holders: HashMap<&str, RepositoryName> = HashMap::new();
        for (name, tags) in delivered {
            let Ok(name) = name.parse::<RepositoryName>() else { continue };
            holders.extend(content_of(tags).map(|content| (content, name.clone())));
        }
        let (mut plan, none) = (Self::default(), DeliveredTags::new());
        for repository in repositories {
            let tags = delivered.get(repository.name.as_str()).unwrap_or(&none);
            plan.add(repository, tags, since, &holders);
        }
        plan
    }

    fn add(
        &mut self,
        repository: &'a ExportedRepository,
        delivered: &DeliveredTags,
        since: Option<ExportTime>,
        holders: &HashMap<&str, RepositoryName>,
    ) {
        let (name, had) = (&repository.name, content_of(delivered).collect::<HashSet<_>>());
        let is_had = |digest: &Digest| had.contains(short(digest).as_str());
        let mut new: HashMap<Digest, Vec<&(ManifestReference, TaggedImage)>> = HashMap::new();
        for named @ (reference, image) in &repository.images {
            let before =
                delivered.get(&reference.to_string()).and_then(|all| all.split(' ').next());
            if before != Some(short(&image.digest).as_str()) || pushed(image) > since {
                new.entry(image.digest).or_default().push(named);
            }
        }
        let mut seen = HashSet::new();
        let all = repository.images.iter().flat_map(|(_, image)| repository.graph(image.digest));
        for manifest in all.filter(|manifest| seen.insert(manifest.digest)) {
            let (GraphManifest { digest, needs, .. }, new) =
                (manifest, new.remove(&manifest.digest));
            if new.is_none() && is_had(digest) {
                continue;
            }
            let others = needs.children.iter().map(|child| &child.digest).chain(&needs.subject);
            others.filter(|other| is_had(other)).for_each(|other| self.leave_out(other, name));
            for blob in needs.all_blobs().map(|blob| &blob.digest) {
                match holders.get(short(blob).as_str()) {
                    Some(holder) => self.leave_out(blob, if is_had(blob) { name } else { holder }),
                    None if self.in_blobs.insert(*blob) => self.blobs.push((*blob, name)),
                    None => {}
                }
            }
            let mut listed = ListedManifest {
                repository: name.clone(),
                tags: Vec::new(),
                digest: *digest,
                size: manifest.bytes.len() as u64,
                media_type: manifest.media_type.clone(),
                pushed: repository.stored.get(digest).and_then(pushed),
                tags_pushed: BTreeMap::new(),
                pinned: false,
            };
            for (reference, image) in new.into_iter().flatten() {
                match reference {
                    ManifestReference::Tag(tag) => {
                        listed.tags.push(tag.clone());
                        listed
                            .tags_pushed
                            .extend(pushed(image).map(|time| (tag.to_string(), time)));
                    }
                    // Referrers stay anyway.
                    ManifestReference::Digest(_) => listed.pinned = needs.subject.is_none(),
                }
            }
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

/// Returns when an image was pushed, if the registry knows.
fn pushed(image: &TaggedImage) -> Option<ExportTime> {
    image.is_push_time_exact.then_some(ExportTime { unix_ms: image.pushed_unix_ms })
}

fn content_of(tags: &DeliveredTags) -> impl Iterator<Item = &str> {
    tags.values().flat_map(|content| content.split(' '))
}

/// Returns the tags that the registry had at a time. Neither referrers nor untagged images count as
/// delivered: no earlier archive need have had them.
pub(super) fn delivered_until(
    repositories: &[ExportedRepository],
    time: ExportTime,
) -> DeliveredRepositories {
    // Zero is an unknown time. An imported image arrives later than it was pushed.
    let is_old = |image: &TaggedImage| {
        (1..time.unix_ms).contains(&image.pushed_unix_ms.max(image.arrived_unix_ms))
    };
    let old = |repository: &ExportedRepository| {
        let images = repository.images.iter().filter(|(reference, image)| {
            matches!(reference, ManifestReference::Tag(_)) && is_old(image)
        });
        let images = images.map(|image| delivered_image(repository, image, false)).collect();
        (repository.name.to_string(), images)
    };
    repositories.iter().map(old).collect()
}

/// Returns what the other side has after this export. Content counts only while a tag or a pinned
/// image needs it: garbage collection removes the rest there.
pub(super) fn delivered_after(
    repositories: &[ExportedRepository],
    mut delivered: DeliveredRepositories,
) -> DeliveredRepositories {
    for repository in repositories {
        let tags = delivered.entry(repository.name.to_string()).or_default();
        if repository.is_whole {
            tags.clear();
        }
        tags.extend(repository.images.iter().map(|image| delivered_image(repository, image, true)));
    }
    delivered.retain(|_, tags| !tags.is_empty());
    delivered
}

fn delivered_image(
    repository: &ExportedRepository,
    (reference, image): &(ManifestReference, TaggedImage),
    has_attachments: bool,
) -> (String, String) {
    let (mut text, mut seen) = (short(&image.digest), HashSet::from([image.digest]));
    for GraphManifest { digest, needs, .. } in repository.graph(image.digest) {
        for content in needs.all_blobs().map(|blob| &blob.digest).chain([digest]) {
            if seen.insert(*content) {
                text.push(' ');
                text.push_str(&short(content));
            }
        }
        if *digest == image.digest && !has_attachments {
            break;
        }
    }
    (reference.to_string(), text)
}

//! The image layout files with which other tools find the images in an archive.

use std::collections::{HashMap, HashSet};

use serde_json::{Value, json};
use zot_contract::DescribedImage;
use zot_graph::{GraphManifest, ManifestNeeds};
use zot_oci::{Digest, Manifest, RepositoryName, media_types};

use super::plan::ExportPlan;
use crate::{
    ArchiveError, RegistryAccess, Result,
    list::{ListedManifest, blob_name},
};

/// The types of the configs of images that Docker can run.
const IMAGE_CONFIGS: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];

/// The beginnings of the types of their layers.
const IMAGE_LAYERS: [&str; 2] =
    ["application/vnd.oci.image.layer.v1.tar", "application/vnd.docker.image.rootfs.diff.tar"];

/// Returns the files of [`LAYOUT_NAMES`](crate::list::LAYOUT_NAMES).
pub(super) fn files(plan: &ExportPlan<'_>, foreign: &HashSet<Digest>) -> [Vec<u8>; 3] {
    [json!({ "imageLayoutVersion": "1.0.0" }), index(plan), docker_images(plan, foreign)]
        .map(|file| file.to_string().into_bytes())
}

/// Returns the tagged images whose config names another operating system than Linux.
pub(super) async fn foreign_images(
    access: &RegistryAccess,
    plan: &ExportPlan<'_>,
) -> Result<HashSet<Digest>> {
    let (mut tagged, mut foreign) = (HashMap::<_, Vec<Digest>>::new(), HashSet::new());
    for (listed, manifest) in plan.manifests.iter().filter(|(listed, _)| !listed.tags.is_empty()) {
        let config = manifest.needs.blobs.first();
        if config.is_some_and(|config| IMAGE_CONFIGS.contains(&config.media_type.as_str())) {
            tagged.entry(&listed.repository).or_default().push(listed.digest);
        }
    }
    for (name, digests) in tagged {
        let take = |digest, image: Option<DescribedImage>| {
            let config =
                image.and_then(|image| serde_json::from_slice::<Value>(&image.config).ok());
            if config
                .is_some_and(|config| !matches!(config["os"].as_str(), None | Some("" | "linux")))
            {
                foreign.insert(digest);
            }
        };
        let described = access.describe(name, &digests, take).await;
        described.map_err(|error| {
            ArchiveError::registry(format!("read the configs of {name}"), error)
        })?;
    }
    Ok(foreign)
}

/// Returns `index.json`. It has an entry for each tag, and for each manifest that no index lists:
/// clients look for referrers among these.
fn index(plan: &ExportPlan<'_>) -> Value {
    let children = plan.manifests.iter().flat_map(|(_, manifest)| &manifest.needs.children);
    let children = children.map(|child| &child.digest);
    let (mut reached, mut entries) = (children.collect::<HashSet<_>>(), Vec::new());
    for (listed, _) in &plan.manifests {
        let ListedManifest { repository, tags, digest, size, media_type, .. } = listed;
        let entry =
            json!({ "mediaType": media_type.as_str(), "digest": digest.to_string(), "size": size });
        for tag in tags {
            let mut entry = entry.clone();
            entry["annotations"] = json!({
                "org.opencontainers.image.ref.name": format!("{repository}:{tag}"),
                "io.containerd.image.name": format!("{}:{tag}", docker_name(repository)),
            });
            entries.push(entry);
        }
        if reached.insert(digest) && tags.is_empty() {
            entries.push(entry);
        }
    }
    json!({ "schemaVersion": 2, "mediaType": media_types::OCI_INDEX.as_str(), "manifests": entries })
}

/// Returns the name under which containerd stores what Docker shows as `repository`.
fn docker_name(repository: &RepositoryName) -> String {
    match repository.as_str().split_once('/') {
        None => format!("docker.io/library/{repository}"),
        Some((host, _)) if host.contains('.') || host == "localhost" => repository.to_string(),
        Some(_) => format!("docker.io/{repository}"),
    }
}

/// Returns `manifest.json`, which Docker reads unless it keeps its images in containerd. One entry
/// that it cannot load would end the whole `docker load`.
fn docker_images(plan: &ExportPlan<'_>, foreign: &HashSet<Digest>) -> Value {
    let manifests: HashMap<Digest, &GraphManifest> =
        plan.manifests.iter().map(|(listed, manifest)| (listed.digest, *manifest)).collect();
    let entry = |(listed, manifest): &(ListedManifest, &GraphManifest)| {
        let image = platform(manifest, &manifests).unwrap_or(manifest);
        let image = ManifestNeeds::of(&Manifest::parse(&image.media_type, &image.bytes).ok()?);
        let (config, layers) = image.blobs.split_first()?;
        let is_layer = |found: &str| IMAGE_LAYERS.iter().any(|start| found.starts_with(start));
        let is_loadable = IMAGE_CONFIGS.contains(&config.media_type.as_str())
            && layers.iter().all(|layer| is_layer(&layer.media_type))
            && !foreign.contains(&listed.digest)
            && image.optional.is_empty()
            && image.blobs.iter().all(|blob| plan.has_blob(&blob.digest));
        let tags = listed.tags.iter().map(|tag| format!("{}:{tag}", listed.repository));
        is_loadable.then(|| {
            json!({
                "Config": blob_name(&config.digest),
                "RepoTags": tags.collect::<Vec<_>>(),
                "Layers": layers.iter().map(|layer| blob_name(&layer.digest)).collect::<Vec<_>>(),
            })
        })
    };
    plan.manifests.iter().filter(|(listed, _)| !listed.tags.is_empty()).filter_map(entry).collect()
}

/// Returns the image of an index for Linux on this machine's architecture, or else the first one
/// for Linux. `manifest.json` has room for one.
fn platform<'a>(
    index: &GraphManifest,
    manifests: &HashMap<Digest, &'a GraphManifest>,
) -> Option<&'a GraphManifest> {
    let own = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let index: Value = serde_json::from_slice(&index.bytes).ok()?;
    let for_linux = index["manifests"].as_array()?.iter().filter_map(|entry| {
        let image = *manifests.get(&entry["digest"].as_str()?.parse::<Digest>().ok()?)?;
        let platform = &entry["platform"];
        (platform["os"] == "linux").then_some((platform["architecture"] != own, image))
    });
    for_linux.min_by_key(|(is_foreign, _)| *is_foreign).map(|(_, image)| image)
}

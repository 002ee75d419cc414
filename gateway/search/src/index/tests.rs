//! The index after many random changes, compared with one that is built anew.

use std::collections::HashMap;

use serde_json::json;
use zot_contract::{DescribedImage, TaggedImage};

use super::*;
use crate::scans::ManifestFindings;

fn digest(number: u64) -> Digest {
    Digest::sha256(&number.to_be_bytes())
}

/// A repository with the images `numbers`, each of which shares its first layer with the one
/// before.
fn repository(numbers: &[u64]) -> IndexedRepository {
    repository_on(|number| number / 2, numbers)
}

/// A repository with the images `numbers`. Each has the layer `base` and one of its own.
fn repository_on(base: fn(u64) -> u64, numbers: &[u64]) -> IndexedRepository {
    let layer =
        |number: u64| json!({ "digest": digest(1000 + number).to_string(), "size": number });
    let found = |number: u64| {
        let layers = json!([layer(base(number)), layer(number)]);
        let manifest = json!({ "layers": layers }).to_string().into();
        let media_type = zot_oci::media_types::OCI_MANIFEST;
        let (config, referrers, indexes) = Default::default();
        let summary = ManifestFacts::read(
            digest(number),
            &DescribedImage {
                media_type,
                manifest,
                config,
                referrers,
                indexes,
                index_deleted_unix_ms: 0,
            },
        );
        (
            digest(number),
            RepositoryManifest {
                summary: Arc::new(summary),
                referrers: Arc::default(),
                signatures: Arc::default(),
            },
        )
    };
    let image = |(at, number): (usize, &u64)| TaggedImage {
        pushed_unix_ms: 1,
        pulls: 1,
        pulled_unix_ms: 1,
        ..TaggedImage::new(format!("v{at}").parse().unwrap(), digest(*number))
    };
    let manifests: HashMap<_, _> = numbers.iter().copied().map(found).collect();
    IndexedRepository::new(numbers.iter().enumerate().map(image).collect(), manifests)
}

/// A repository with the images `numbers`. The manifest of one, `unread`, could not be read.
fn flawed(numbers: &[u64], unread: u64) -> IndexedRepository {
    let mut repository = repository(numbers);
    repository.manifests.remove(&digest(unread));
    repository
}

/// The index as text, in an order that does not depend on its history.
fn shown(index: &SearchIndex) -> String {
    let manifests: BTreeMap<_, _> = index
        .manifests
        .iter()
        .map(|(digest, found)| {
            (digest, (found.repositories, found.tags.iter().collect::<BTreeSet<_>>()))
        })
        .collect();
    let naming = index.naming.digests().map(|named| {
        (named, index.naming(named).iter().map(|naming| naming.digest).collect::<BTreeSet<_>>())
    });
    let naming: Vec<_> = naming.collect();
    format!("{:?} {manifests:?} {naming:?} {:?}", index.repositories.keys(), index.ranking)
}

#[test]
fn an_index_does_not_depend_on_its_history() {
    let (mut index, mut present) =
        (SearchIndex::new(usize::MAX), BTreeMap::<String, (Vec<u64>, u64)>::new());
    let mut random = 7_u64;
    let mut next = |below: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % below
    };
    for _ in 0..500 {
        let name = ["t", "t/a", "t/b", "u/a", "v"][next(5) as usize].to_owned();
        if next(4) == 0 {
            index.remove(&name.parse().unwrap());
            present.remove(&name);
        } else {
            let (numbers, unread): (Vec<u64>, u64) =
                ((0..next(4)).map(|_| next(8)).collect(), next(8));
            index.put(&name.parse().unwrap(), flawed(&numbers, unread));
            present.insert(name, (numbers, unread));
        }
        let mut anew = SearchIndex::new(usize::MAX);
        for (name, (numbers, unread)) in &present {
            anew.put(&name.parse().unwrap(), flawed(numbers, *unread));
        }
        assert_eq!(shown(&index), shown(&anew));
    }
}

#[test]
fn the_ranking_sums_up_teams() {
    let mut index = SearchIndex::new(usize::MAX);
    for (name, images) in [("t", &[1][..]), ("t/a", &[2, 3]), ("u/a", &[4])] {
        index.put(&name.parse().unwrap(), repository(images));
    }
    let team = |index: &SearchIndex| {
        let sum = index.ranking.teams["t"];
        (sum.repositories, sum.tags, sum.is_repository)
    };
    assert_eq!(team(&index), (2, 3, true));
    index.remove(&"t".parse().unwrap());
    assert_eq!(team(&index), (1, 2, false));
    assert_eq!((index.ranking.updated.len(), index.ranking.pulled.len()), (2, 2));
}

#[test]
fn a_tag_is_found_by_its_digest_as_soon_as_its_manifest_could_be_read() {
    let (mut index, name) = (SearchIndex::new(usize::MAX), "a".parse::<RepositoryName>().unwrap());
    for (repository, tags) in [
        (flawed(&[1, 2], 2), 0),
        (repository(&[1, 2]), 1),
        (flawed(&[1, 2], 2), 0),
        (repository(&[1, 2]), 1),
    ] {
        index.put(&name, repository);
        assert_eq!(index.tags_of(&digest(2)).count(), tags);
    }
}

#[test]
fn removing_many_images_looks_once_at_those_that_share_their_base() {
    let (mut index, name) = (SearchIndex::new(usize::MAX), "a".parse::<RepositoryName>().unwrap());
    let images: Vec<u64> = (1..=200).collect();
    index.put(&name, repository_on(|_| 0, &images));
    index.put(&name, repository_on(|_| 0, &images[..100]));
    assert_eq!(
        index.naming.visited,
        200 + 100,
        "all on the base, and those that go by their own layers"
    );
    assert_eq!(index.naming(&digest(1000)).len(), 100);
}

#[test]
fn an_index_is_full_only_while_manifests_have_no_room() {
    let (mut index, [a, b]) =
        (SearchIndex::new(4), ["a", "b"].map(|name| name.parse::<RepositoryName>().unwrap()));
    index.put(&a, repository(&[1, 2, 3]));
    index.put(&a, repository(&[1, 2, 3, 4]));
    index.put(&b, repository(&[3, 4]));
    assert!(!index.is_full(), "known manifests need no more room");
    index.put(&b, repository(&[4, 5]));
    assert!(index.is_full());
    assert_eq!(index.fitting().count(), 0);
    index.put(&a, repository(&[1, 2]));
    assert!(index.is_full(), "an image is still missing");
    assert_eq!(index.fitting().collect::<Vec<_>>(), [&b]);
    index.put(&b, repository(&[4, 5]));
    assert!(!index.is_full());
    assert_eq!(index.tags_of(&digest(5)).count(), 1);
    index.put(&a, repository(&[1, 2, 3]));
    assert!(index.is_full());
    index.remove(&a);
    assert!(!index.is_full(), "nothing is missing any more");
}

#[test]
fn a_scan_counts_for_all_repositories_that_have_the_image() {
    let (mut index, names) = (
        SearchIndex::new(usize::MAX),
        ["a", "b", "c"].map(|name| name.parse::<RepositoryName>().unwrap()),
    );
    // Each was read before the others were in the index.
    for name in &names {
        index.put(name, repository(&[1]));
    }
    let summary =
        |name: &RepositoryName| Arc::clone(&index.repositories[name].manifests[&digest(1)].summary);
    summary(&names[1]).note_scan(
        ManifestFindings::read(&zot_findings::ScanReport::default().pack()).map(Arc::new),
    );
    assert!(names.iter().all(|name| summary(name).scan().is_some()));
}

#[test]
fn digests_are_found_by_any_part() {
    let mut index = SearchIndex::new(usize::MAX);
    index.put(&"a".parse().unwrap(), repository(&[2]));
    for wanted in [digest(2), digest(1001)] {
        let text = wanted.to_string();
        for part in [&text[..], &text[..20], &text[10..40], &text[7..15]] {
            assert!(index.digests_with(part).contains(&wanted), "{part} of {wanted}");
        }
    }
    assert_eq!(index.digests_with(&digest(3).to_string()), BTreeSet::new());
}

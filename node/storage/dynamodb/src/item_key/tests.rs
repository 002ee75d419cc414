//! Rows are found again, and lie in the order of their keys.

use std::{collections::BTreeSet, ops::RangeBounds};

use proptest::prelude::*;
use zot_contract::OperationId;
use zot_oci::{DigestAlgorithm, ManifestReference, Tag};

use super::*;

fn names() -> impl Strategy<Value = RepositoryName> {
    "[a-c0]{1,2}([._/-][a-c0]{1,2}){0,3}".prop_map(|text| text.parse().unwrap())
}

fn tags() -> impl Strategy<Value = Tag> {
    "[a-zA-Z0-9_][a-zA-Z0-9._-]{0,5}".prop_map(|text| text.parse().unwrap())
}

fn digests() -> impl Strategy<Value = Digest> {
    // Those of SHA, whose places sort like the keys.
    (0..3usize, prop_oneof![Just(0u8), Just(255), any::<u8>()], 0..4u8).prop_map(
        |(algorithm, fill, last)| {
            let algorithm = DigestAlgorithm::ALL[algorithm];
            let mut value = vec![fill; algorithm.size()];
            *value.last_mut().unwrap() = last;
            Digest::from_value(algorithm, &value).unwrap()
        },
    )
}

fn users() -> impl Strategy<Value = String> {
    "[a-c#/=@ä]{1,5}"
}

fn places() -> impl Strategy<Value = String> {
    "_uploaded/[0-9a-f]{1,4}/[0-9a-f]{1,4}"
}

fn operations() -> impl Strategy<Value = OperationId> {
    any::<[u8; 16]>().prop_map(|bytes| OperationId::from_bytes(&bytes).unwrap())
}

fn times() -> impl Strategy<Value = u64> {
    prop_oneof![0..3_u64, any::<u64>()]
}

fn references() -> impl Strategy<Value = ManifestReference> {
    prop_oneof![
        tags().prop_map(ManifestReference::Tag),
        digests().prop_map(ManifestReference::Digest)
    ]
}

fn keys() -> impl Strategy<Value = RowKey> {
    prop_oneof![
        Just(RowKey::Schema),
        names().prop_map(RowKey::Repository),
        (names(), tags()).prop_map(|(name, tag)| RowKey::Tag(name, tag)),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Manifest(name, digest)),
        (names(), digests(), digests())
            .prop_map(|(name, subject, digest)| RowKey::Referrer(name, subject, digest)),
        (names(), digests(), digests())
            .prop_map(|(name, target, digest)| RowKey::Reference(name, target, digest)),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Link(name, digest)),
        digests().prop_map(RowKey::Blob),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Unprojected(name, digest)),
        users().prop_map(|text| RowKey::User(text.parse().unwrap())),
        places().prop_map(RowKey::Condemned),
        operations().prop_map(RowKey::Operation),
        (digests(), names()).prop_map(|(digest, name)| RowKey::Holder(digest, name)),
        (times(), names(), digests())
            .prop_map(|(since, name, digest)| RowKey::Candidate(since, name, digest)),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Deleted(name, digest)),
        (names(), tags(), times()).prop_map(|(name, tag, until)| RowKey::PastTag(name, tag, until)),
        (names(), references()).prop_map(|(name, reference)| RowKey::Pulls(name, reference)),
        "[a-z-]{1,5}".prop_map(RowKey::Progress),
        digests().prop_map(RowKey::Damaged),
        "[0-9a-f]{1,5}".prop_map(RowKey::Usage),
        (times(), names(), times())
            .prop_map(|(sink, name, order)| RowKey::Event(sink, name, order)),
        digests().prop_map(RowKey::Findings),
        Just(RowKey::Identity),
        "[a-c/#]{1,5}".prop_map(RowKey::Project),
    ]
}

fn scans() -> impl Strategy<Value = RowRange> {
    let after = || proptest::option::of(digests());
    prop_oneof![
        proptest::option::of("[a-c0./_-]{0,5}|\\PC{0,3}").prop_map(RowRange::Repositories),
        (names(), proptest::option::of("[a-cA-C0._-]{0,4}|\\PC{0,3}"))
            .prop_map(|(name, after)| RowRange::Tags(name, after)),
        (names(), after()).prop_map(|(name, after)| RowRange::Manifests(name, after)),
        (names(), digests(), after())
            .prop_map(|(name, subject, after)| RowRange::Referrers(name, subject, after)),
        (names(), digests(), after())
            .prop_map(|(name, target, after)| RowRange::References(name, target, after)),
        (names(), after()).prop_map(|(name, after)| RowRange::Links(name, after)),
        proptest::option::of((names(), digests())).prop_map(RowRange::Unprojected),
        names().prop_map(RowRange::UnprojectedOf),
        proptest::option::of(users()).prop_map(RowRange::Users),
        proptest::option::of(places()).prop_map(RowRange::Condemned),
        proptest::option::of(operations()).prop_map(RowRange::Operations),
        (digests(), proptest::option::of(names()))
            .prop_map(|(digest, after)| RowRange::Holders(digest, after)),
        proptest::option::of((times(), names(), digests())).prop_map(RowRange::Candidates),
        (names(), after()).prop_map(|(name, after)| RowRange::Deleted(name, after)),
        (names(), proptest::option::of((tags(), times())))
            .prop_map(|(name, after)| RowRange::PastTags(name, after)),
        (names(), proptest::option::of("[a-cA-C0._-]{0,4}|\\PC{0,3}"))
            .prop_map(|(name, after)| RowRange::Pulls(name, after)),
        (names(), proptest::option::of(names())).prop_map(|(name, after)| {
            let prefix = format!("cooldown/{name}#");
            let after = after.map(|after| format!("{prefix}{after}"));
            RowRange::Progress(prefix, after)
        }),
        ("([a-c]/)?", "[a-c/#]{0,3}").prop_map(|(prefix, after)| RowRange::Projects(prefix, after)),
        after().prop_map(RowRange::Damaged),
        (times(), proptest::option::of((names(), times())))
            .prop_map(|(sink, after)| RowRange::Events(sink, after)),
    ]
}

/// A key that the scan may or may not hold, of the kind it is about.
fn key_near(scan: &RowRange, name: RepositoryName, tag: Tag, digest: Digest) -> RowKey {
    match scan {
        RowRange::Repositories(_) => RowKey::Repository(name),
        RowRange::Tags(of, _) => RowKey::Tag(of.clone(), tag),
        RowRange::Manifests(of, _) => RowKey::Manifest(of.clone(), digest),
        RowRange::Referrers(of, subject, _) => RowKey::Referrer(of.clone(), *subject, digest),
        RowRange::References(of, target, _) => RowKey::Reference(of.clone(), *target, digest),
        RowRange::Links(of, _) => RowKey::Link(of.clone(), digest),
        RowRange::Unprojected(_) => RowKey::Unprojected(name, digest),
        RowRange::UnprojectedOf(of) => RowKey::Unprojected(of.clone(), digest),
        RowRange::Users(_) => RowKey::User(tag.as_str().parse().unwrap()),
        RowRange::Condemned(_) => RowKey::Condemned(format!("_uploaded/{name}")),
        RowRange::Operations(_) => RowKey::Operation(OperationId::new()),
        RowRange::Holders(of, _) => RowKey::Holder(*of, name),
        RowRange::Candidates(_) => RowKey::Candidate(u64::from(digest.value()[0]), name, digest),
        RowRange::Deleted(of, _) => RowKey::Deleted(of.clone(), digest),
        RowRange::PastTags(of, _) => RowKey::PastTag(of.clone(), tag, u64::from(digest.value()[0])),
        RowRange::Pulls(of, _) => RowKey::Pulls(of.clone(), ManifestReference::Tag(tag)),
        RowRange::Progress(..) => RowKey::Progress(format!("cooldown/{name}#{tag}")),
        RowRange::Projects(prefix, _) => RowKey::Project(format!("{prefix}{name}")),
        RowRange::Damaged(_) => RowKey::Damaged(digest),
        RowRange::Events(of, _) => RowKey::Event(*of, name, u64::from(digest.value()[0])),
    }
}

fn holds(range: &DynamoScanRange, place: &DynamoItemKey) -> bool {
    let is_after = range.after.as_ref().is_none_or(|after| place.sort > *after);
    let is_before = range.before.as_ref().is_none_or(|before| place.sort < *before);
    range.table == place.table
        && range.partitions.contains(&place.partition)
        && is_after
        && is_before
}

proptest! {
    #[test]
    fn every_row_key_round_trips_through_its_item_key(key in keys()) {
        let place = DynamoItemKey::of(&key);
        prop_assert_eq!(super::key(&place.partition, &place.sort), Some(key));
    }

    #[test]
    fn a_partition_key_identifies_its_row_kind(key in keys()) {
        for kind in RowKind::ALL {
            prop_assert_eq!(is_of(kind, &DynamoItemKey::of(&key).partition), kind.has(&key));
        }
    }

    #[test]
    fn no_two_rows_have_one_place_even_in_one_table(one in keys(), other in keys()) {
        let (a, b) = (DynamoItemKey::of(&one), DynamoItemKey::of(&other));
        prop_assert_eq!((a.partition, a.sort) == (b.partition, b.sort), one == other);
    }

    #[test]
    fn a_scan_holds_the_rows_that_its_keys_say(scan in scans(), key in keys(), name in names(), tag in tags(), digest in digests()) {
        let near = key_near(&scan, name, tag, digest);
        for key in [key, near] {
            prop_assert_eq!(holds(&DynamoScanRange::of(&scan), &DynamoItemKey::of(&key)), scan.range().contains(&key.encode()), "{:?}", key);
        }
    }

    #[test]
    fn rows_of_a_scan_lie_in_the_order_of_their_keys(
        scan in scans(), one in (names(), tags(), digests()), other in (names(), tags(), digests()),
    ) {
        let key = |(name, tag, digest)| key_near(&scan, name, tag, digest);
        let (one, other) = (key(one), key(other));
        prop_assert_eq!(DynamoItemKey::of(&one).sort.cmp(&DynamoItemKey::of(&other).sort), one.encode().cmp(&other.encode()));
    }

    #[test]
    fn what_is_cut_off_a_long_text_decides_nothing(start in "[a-c]{0,3}", middle in "\\PC", name in names()) {
        let after = format!("{start}{}", middle.repeat(AFTER_BYTES_MAX));
        let cut = text(Some(&after)).unwrap();
        prop_assert!(cut.len() <= AFTER_BYTES_MAX);
        prop_assert_eq!(name.as_str() > cut.as_str(), name.as_str() > after.as_str());
    }
}

#[test]
fn a_row_key_with_a_blake3_digest_round_trips() {
    let (name, digest) = ("app".parse().unwrap(), Digest::of(DigestAlgorithm::Blake3, b"x"));
    for key in [RowKey::Blob(digest), RowKey::Referrer(name, digest, digest)] {
        let place = DynamoItemKey::of(&key);
        assert_eq!(super::key(&place.partition, &place.sort), Some(key));
    }
}

#[test]
fn marks_are_spread_and_stay_where_they_are() {
    let name = |text: &str| text.parse::<RepositoryName>().unwrap();
    assert_eq!([mark_partition(&name("app")), mark_partition(&name("library/nginx"))], [1, 5]);
    let spread: BTreeSet<u8> =
        (0..100).map(|number| mark_partition(&name(&format!("app{number}")))).collect();
    assert_eq!(spread.len(), usize::from(MARK_PARTITIONS));
}

#[test]
fn partitions_can_be_read_by_people() {
    let name = || "app/web".parse().unwrap();
    let place = DynamoItemKey::of(&RowKey::Tag(name(), "v1".parse().unwrap()));
    assert_eq!((place.partition.as_str(), place.sort.as_str()), ("tags#app/web", "v1"));
    let digest = Digest::sha256(b"a");
    let place = DynamoItemKey::of(&RowKey::Referrer(name(), digest, digest));
    assert_eq!(
        (place.partition, place.sort),
        (format!("referrers#app/web#{digest}"), digest.to_string())
    );
}

//! Decoded keys equal the original ones, and encoded keys sort like the names in them.

use std::ops::RangeBounds;

use proptest::prelude::*;
use zot_oci::DigestAlgorithm;

use super::*;

fn name(text: &str) -> RepositoryName {
    text.parse().unwrap()
}

fn every_kind() -> Vec<RowKey> {
    let (a, b) = (Digest::sha256(b"a"), Digest::of(DigestAlgorithm::Sha512, b"b"));
    vec![
        RowKey::Schema,
        RowKey::Repository(name("a/b")),
        RowKey::Tag(name("a/b"), "v1".parse().unwrap()),
        RowKey::Manifest(name("a"), a),
        RowKey::Referrer(name("a"), a, b),
        RowKey::Reference(name("a"), b, a),
        RowKey::Link(name("a"), b),
        RowKey::Link(name("a"), Digest::of(DigestAlgorithm::Blake3, b"c")),
        RowKey::Blob(a),
        RowKey::Unprojected(name("a"), a),
        RowKey::User("cn=ä b#c".parse().unwrap()),
        RowKey::Condemned("_uploaded/1/2".to_owned()),
        RowKey::Operation(OperationId::new()),
        RowKey::Holder(b, name("a/b")),
        RowKey::Candidate(7, name("a/b"), a),
        RowKey::Deleted(name("a"), b),
        RowKey::PastTag(name("a/b"), "v1".parse().unwrap(), 256),
        RowKey::Pulls(name("a"), ManifestReference::Tag("v1".parse().unwrap())),
        RowKey::Pulls(name("a"), ManifestReference::Digest(a)),
        RowKey::Progress("sweep".to_owned()),
        RowKey::Damaged(a),
        RowKey::Usage("1a2b".to_owned()),
        RowKey::Event(u64::MAX, name("a/b"), 256),
        RowKey::Findings(Digest::sha256(b"x")),
        RowKey::Identity,
        RowKey::Project("record/project/a".to_owned()),
    ]
}

#[test]
fn every_key_comes_back() {
    for key in every_kind() {
        assert_eq!(RowKey::decode(&key.encode()).unwrap(), key);
    }
}

#[test]
fn a_name_is_shared_with_keys_of_the_same_repository_only() {
    let keys = ["a/b", "a/b", "a", "a/b", "a/bc"]
        .map(|repository| RowKey::Tag(name(repository), "v1".parse().unwrap()));
    let mut decoder = KeyReader::default();
    assert_eq!(keys.each_ref().map(|key| decoder.decode(&key.encode()).unwrap()), keys);
}

#[test]
fn damaged_keys_are_errors() {
    for bytes in [&b""[..], b"\xff", b"\x02a", b"\x03a\0\0short", b"\x07\x09", b"\x0bshort"] {
        assert!(RowKey::decode(bytes).is_err());
    }
}

fn names() -> impl Strategy<Value = RepositoryName> {
    "[a-c0]{1,2}([._/-][a-c0]{1,2}){0,3}".prop_map(|text| text.parse().unwrap())
}

fn tags() -> impl Strategy<Value = Tag> {
    "[a-zA-Z0-9_][a-zA-Z0-9._-]{0,5}".prop_map(|text| text.parse().unwrap())
}

fn digests() -> impl Strategy<Value = Digest> {
    // The ends of the range of values are the difficult cases for a scan.
    (0..DigestAlgorithm::ALL.len(), prop_oneof![Just(0u8), Just(255), any::<u8>()], any::<u8>())
        .prop_map(|(algorithm, fill, last)| {
            let algorithm = DigestAlgorithm::ALL[algorithm];
            let mut value = vec![fill; algorithm.size()];
            *value.last_mut().unwrap() = last;
            Digest::from_value(algorithm, &value).unwrap()
        })
}

proptest! {
    #[test]
    fn the_order_of_keys_is_the_order_of_names(one in names(), other in names(), tag in tags(), other_tag in tags()) {
        let repository = |name: &RepositoryName| RowKey::Repository(name.clone()).encode();
        prop_assert_eq!(repository(&one).cmp(&repository(&other)), one.cmp(&other));
        let key = |tag: &Tag| RowKey::Tag(one.clone(), tag.clone()).encode();
        prop_assert_eq!(key(&tag).cmp(&key(&other_tag)), tag.cmp(&other_tag));
    }

    #[test]
    fn a_scan_holds_the_rows_of_its_repository_only(one in names(), other in names(), tag in tags(), digest in digests()) {
        let tags = RowRange::Tags(one.clone(), None).range();
        prop_assert_eq!(tags.contains(&RowKey::Tag(other.clone(), tag).encode()), one == other);
        let links = RowRange::Links(one.clone(), None).range();
        prop_assert_eq!(links.contains(&RowKey::Link(other.clone(), digest).encode()), one == other);
        let marks = RowRange::UnprojectedOf(one.clone()).range();
        prop_assert_eq!(marks.contains(&RowKey::Unprojected(other.clone(), digest).encode()), one == other);
    }

    #[test]
    fn a_scan_of_one_digest_holds_its_rows_only(one in digests(), other in digests(), last in digests()) {
        let range = RowRange::Referrers(name("a"), one, None).range();
        prop_assert_eq!(range.contains(&RowKey::Referrer(name("a"), other, last).encode()), one == other);
    }

    #[test]
    fn a_scan_of_events_begins_with_those_of_its_sink(one in any::<u64>(), other in any::<u64>(), repository in names(), order in any::<u64>()) {
        let range = RowRange::Events(one, None).range();
        prop_assert_eq!(range.contains(&RowKey::Event(other, repository.clone(), order).encode()), other >= one);
        let range = RowRange::Events(one, Some((repository.clone(), order))).range();
        prop_assert_eq!(range.contains(&RowKey::Event(one, repository, other).encode()), other > order);
    }

    #[test]
    fn a_scan_resumes_after_its_cursor(after in digests(), next in digests()) {
        let range = RowRange::Manifests(name("a"), Some(after)).range();
        let (after, next) = (RowKey::Manifest(name("a"), after).encode(), RowKey::Manifest(name("a"), next).encode());
        prop_assert_eq!(range.contains(&next), next > after);
    }

    #[test]
    fn arbitrary_bytes_are_a_key_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
        if let Ok(key) = RowKey::decode(&bytes) {
            prop_assert_eq!(key.encode(), bytes);
        }
    }
}

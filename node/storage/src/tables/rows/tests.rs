//! Rows are read back as they were written, and any bytes are a row or an error.

use proptest::prelude::*;
use zot_oci::DigestAlgorithm;
use zot_ports::metadata::{Row, RowKey};

use super::*;

/// The link's message in releases without places.
#[derive(Clone, PartialEq, Message)]
struct FormerLinkRow {
    #[prost(uint64, tag = "1")]
    size: u64,
    #[prost(enumeration = "BytesLocation", tag = "2")]
    location: i32,
    #[prost(uint64, tag = "3")]
    touched_unix_ms: u64,
}

#[test]
fn a_row_without_a_place_has_its_bytes_under_their_key() {
    let former =
        FormerLinkRow { size: 7, location: BytesLocation::Shared.into(), touched_unix_ms: 8 };
    let row = LinkRow::decode(former.encode_to_vec().as_slice()).unwrap();
    let digest = Digest::sha256(b"x");
    assert_eq!(row.address(&"a".parse().unwrap(), &digest), Some(BlobKey::shared(&digest).into()));
    assert_eq!(FormerLinkRow::decode(row.encode_to_vec().as_slice()).unwrap(), former);
}

fn read<M: Message + Default>(bytes: &[u8]) -> Result<M> {
    Row { value: Bytes::copy_from_slice(bytes), version: 0 }.read(&RowKey::Schema)
}

fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(any::<u8>(), 0..70)
}

/// Rows whose digest may be absent and whose location may come from a later release.
fn any_manifest() -> impl Strategy<Value = ManifestRow> {
    let texts = (any::<String>(), any::<String>(), any::<String>());
    let subject = prop::option::of(
        (0..5_u32, any_bytes()).prop_map(|(algorithm, value)| DigestField { algorithm, value }),
    );
    (texts, any::<u64>(), any::<u64>(), subject, -1..4, any_bytes()).prop_map(
        |((media_type, pushed_by, place), size, pushed_unix_ms, subject, location, inline)| {
            ManifestRow {
                media_type,
                size,
                pushed_unix_ms,
                pushed_by,
                subject,
                location,
                inline: inline.into(),
                place,
                touched_unix_ms: size,
                damaged: size % 2 == 1,
                provenance: location,
                arrival: (size % 3 > 0)
                    .then_some(ImageArrival { unix_ms: size, is_push_time_exact: size % 3 == 1 }),
                is_pinned: size % 5 == 1,
            }
        },
    )
}

/// Reads these bytes as every kind of row.
fn decode_as_every_row(bytes: &[u8]) {
    let (repository, digest) = ("a".parse().unwrap(), Digest::sha256(b"x"));
    let _ = (
        read::<SchemaRow>(bytes),
        read::<RepositoryRow>(bytes),
        read::<CondemnedRow>(bytes),
        read::<UsageRow>(bytes),
    );
    let _ = read::<TagRow>(bytes).and_then(|row| Digest::try_from(&row.digest));
    let _ = read::<LinkRow>(bytes).map(|row| row.address(&repository, &digest));
    let _ = read::<BlobRow>(bytes).map(|row| row.address(&digest));
    let _ = read::<user::UserRow>(bytes).and_then(|row| user::user_record(row, &RowKey::Schema));
    if let Ok(row) = read::<ManifestRow>(bytes) {
        let _ = (
            row.address(&repository, &digest),
            row.info(digest),
            row.subject.as_ref().map(Digest::try_from),
        );
    }
}

proptest! {
    #[test]
    fn what_is_written_is_read_back(manifest in any_manifest()) {
        let ManifestRow { size, location, pushed_unix_ms, inline, place, subject, .. } = manifest.clone();
        let link = LinkRow { size, location, touched_unix_ms: pushed_unix_ms, place: place.clone(), damaged: true };
        let blob = BlobRow { size, location, inline, place, leaving: true, damaged: true };
        let pushed_by = manifest.pushed_by.clone();
        let tag = TagRow { digest: subject.unwrap_or_default(), pushed_unix_ms, pushed_by, provenance: location, arrival: manifest.arrival };
        prop_assert_eq!(read::<ManifestRow>(&manifest.encode_to_vec()).unwrap(), manifest);
        prop_assert_eq!(read::<LinkRow>(&link.encode_to_vec()).unwrap(), link);
        prop_assert_eq!(read::<BlobRow>(&blob.encode_to_vec()).unwrap(), blob);
        prop_assert_eq!(read::<TagRow>(&tag.encode_to_vec()).unwrap(), tag);
    }

    #[test]
    fn a_digest_is_read_back_and_nothing_else_is_one(algorithm in 0..5_u32, value in any_bytes()) {
        let field = DigestField { algorithm, value };
        let known = DigestAlgorithm::ALL.into_iter().find(|known| *known as u32 == algorithm);
        match Digest::try_from(&field) {
            Ok(digest) => prop_assert_eq!(DigestField::from(&digest), field),
            Err(_) => prop_assert!(known.is_none_or(|known| known.size() != field.value.len())),
        }
    }

    #[test]
    fn any_bytes_are_a_row_or_an_error(
        manifest in any_manifest(), bytes in any_bytes(), place in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<bool>(),
    ) {
        let mut row = [manifest.encode_to_vec(), vec![0x40]].concat();
        let place = place.index(row.len());
        row[place] = byte;
        row.truncate(if cut { place } else { row.len() });
        decode_as_every_row(&row);
        decode_as_every_row(&bytes);
    }
}

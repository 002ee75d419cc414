//! Parts of images: manifests, layers and signatures; and archives of images.

use std::sync::LazyLock;

use zot_contract::TrustedKey;
use zot_oci::{Digest, Manifest, MediaType, media_types};
use zot_trust::{TrustStore, as_text, check};

const MANIFESTS: [MediaType; 4] = [
    media_types::OCI_MANIFEST,
    media_types::OCI_INDEX,
    media_types::DOCKER_MANIFEST,
    media_types::DOCKER_MANIFEST_LIST,
];

/// The most files of a layer.
const FILES_MAX: usize = 1000;
/// The size of a header in an archive, and the places of its checksum and of its magic word.
const HEADER_BYTES: usize = 512;
const CHECKSUM: std::ops::Range<usize> = 148..156;
const MAGIC: std::ops::Range<usize> = 257..262;

/// The image of the signatures that `cluster/foundation/trust` has for its tests, and the certificates and the
/// key with which they count.
const SIGNED: &str = "sha256:f20c43161d73848408ef247f0ec7111b19fe58ffebc0cbcaa0d2c8bda4967268";
static TRUSTED: LazyLock<[TrustedKey; 3]> = LazyLock::new(|| {
    let signer = include_bytes!("../../../cluster/foundation/trust/src/tests/stamped/signer.pem");
    let authority =
        include_bytes!("../../../cluster/foundation/trust/src/tests/stamped/authority.pem");
    let key = include_bytes!("../seeds/signatures/cosign.pub");
    let trusted = [
        (TrustStore::Ca, &signer[..]),
        (TrustStore::Tsa, &authority[..]),
        (TrustStore::Cosign, &key[..]),
    ];
    trusted.map(|(store, content)| TrustedKey {
        store: store.name().to_owned(),
        content: content.into(),
        added_unix_ms: 0,
        added_by: String::new(),
    })
});

/// A manifest, as a client pushes it and as another registry serves it.
pub(crate) fn manifest(input: &[u8]) {
    for media_type in &MANIFESTS {
        let served = Manifest::parse_served(media_type, input);
        if let Ok(pushed) = Manifest::parse(media_type, input) {
            assert_eq!(served.ok(), Some(pushed));
        }
    }
}

/// Returns a tar with the checksums of its headers put right, because the engine does not find them.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut tar = input.to_vec();
    for header in tar.chunks_exact_mut(HEADER_BYTES) {
        if header[MAGIC] == *b"ustar" {
            header[CHECKSUM].fill(b' ');
            let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
            header[CHECKSUM].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        }
    }
    tar
}

/// An archive that is imported.
pub(crate) fn archive(input: &[u8]) {
    zot_archive::fuzzing::read(&with_checksums(input));
}

/// A layer whose files are compared.
pub(crate) fn layer(input: &[u8]) {
    let layer = with_checksums(input);
    if let Some(changes) = zot_search::fuzzing::compare(&layer, &layer, FILES_MAX) {
        assert_eq!(changes, zot_search::FileChanges::default());
    }
}

/// A signature, and a key that an administrator uploads.
pub(crate) fn signature(input: &[u8]) {
    let Ok(image) = SIGNED.parse::<Digest>() else { return };
    for signer in zot_trust::fuzzing::signers(&*TRUSTED, input, &image) {
        assert!(!signer.name.is_empty());
    }
    for store in TrustStore::ALL {
        let _ = check(store, input);
    }
    let _ = as_text(input);
}

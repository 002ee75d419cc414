//! Confirms when a signature was made (RFC 3161). Like GitHub's, the time stamps have no
//! certificates: the trusted root has them.

use std::time::SystemTime;

use aws_lc_rs::digest::{SHA256, digest};
use rcgen::{
    Certificate, CertificateParams, CustomExtension, DnType, Issuer, KeyPair, KeyUsagePurpose,
    SigningKey as _,
};

use super::der::{IDENTIFIER, INTEGER, NUMBERED_0, OCTETS, SEQUENCE, SET, TIME, inside, written};

/// Object identifiers, as they are encoded.
const SIGNED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x02];
const TIME_STAMP: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x10, 0x01, 0x04];
const CONTENT_TYPE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x03];
const CONTENT_HASH: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x04];
const CERTIFICATE_HASH: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x10, 0x02, 0x2f];
const SHA_256: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 0x01];
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];
const POLICY: &[u8] = &[0x2a, 0x03, 0x04];

/// The permission to confirm times, which must be the only one and critical.
const FOR_TIMES: [u64; 4] = [2, 5, 29, 37];
const TIME_STAMPING: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x08];

/// An authority of time stamps.
pub(super) struct TimeStampAuthority {
    pub(super) certificate: Certificate,
    key: KeyPair,
}

impl TimeStampAuthority {
    pub(super) fn below(root: &Issuer<'_, KeyPair>) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "time stamps");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let usage = written(SEQUENCE, &[&written(IDENTIFIER, &[TIME_STAMPING])]);
        let mut usage = CustomExtension::from_oid_content(&FOR_TIMES, usage);
        usage.set_criticality(true);
        params.custom_extensions = vec![usage];
        Self { certificate: params.signed_by(&key, root).expect("a certificate"), key }
    }

    /// Confirms that a message existed at a time. Returns the whole answer: a status and the time stamp.
    pub(super) fn stamp(&self, message: &[u8], time: SystemTime) -> Vec<u8> {
        let identifier = |bytes| written(IDENTIFIER, &[bytes]);
        let hashed = |bytes: &[u8]| written(OCTETS, &[digest(&SHA256, bytes).as_ref()]);
        let sha256 = written(SEQUENCE, &[&identifier(SHA_256)]);
        let number = |number: u8| written(INTEGER, &[&[number]]);
        let now = humantime::format_rfc3339_seconds(time).to_string();
        let now: String = now.chars().filter(|digit| digit.is_ascii_digit()).collect();
        let stated = written(
            SEQUENCE,
            &[
                &number(1),
                &identifier(POLICY),
                &written(SEQUENCE, &[&sha256, &hashed(message)]),
                &number(7),
                &written(TIME, &[now.as_bytes(), b"Z"]),
            ],
        );
        let attribute =
            |kind, value: &[u8]| written(SEQUENCE, &[&identifier(kind), &written(SET, &[value])]);
        // Three sequences: the certificates, their list, and the first one's hash.
        let certificate = written(SEQUENCE, &[&hashed(self.certificate.der())]);
        let certificate = written(SEQUENCE, &[&written(SEQUENCE, &[&certificate])]);
        let attributes = [
            attribute(CONTENT_TYPE, &identifier(TIME_STAMP)),
            attribute(CONTENT_HASH, &hashed(&stated)),
            attribute(CERTIFICATE_HASH, &certificate),
        ]
        .concat();
        let signature = self.key.sign(&written(SET, &[&attributes])).expect("a signature");
        // A certificate begins with its version, serial number, algorithm and issuer.
        let fields = inside(inside(self.certificate.der())[0]);
        let signer = written(
            SEQUENCE,
            &[
                &number(1),
                &written(SEQUENCE, &[fields[3], fields[1]]),
                &sha256,
                &written(NUMBERED_0, &[&attributes]),
                &written(SEQUENCE, &[&identifier(ECDSA)]),
                &written(OCTETS, &[&signature]),
            ],
        );
        let content = written(NUMBERED_0, &[&written(OCTETS, &[&stated])]);
        let data = written(
            SEQUENCE,
            &[
                &number(3),
                &written(SET, &[&sha256]),
                &written(SEQUENCE, &[&identifier(TIME_STAMP), &content]),
                &written(SET, &[&signer]),
            ],
        );
        let stamp = written(SEQUENCE, &[&identifier(SIGNED_DATA), &written(NUMBERED_0, &[&data])]);
        written(SEQUENCE, &[&written(SEQUENCE, &[&number(0)]), &stamp])
    }
}

//! Digests of the sections that all processes of a registry should have alike.

use zot_config::{Config, shared_sections::SharedSection};
use zot_oci::Digest;

/// Returns 16 hexadecimal digits that are equal in processes of one release if the section is. No
/// secret goes into them.
pub fn section_digest(section: SharedSection, config: &Config) -> String {
    let digest = Digest::sha256(section.content(config).to_string().as_bytes());
    let first = digest.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
    format!("{first:016x}")
}

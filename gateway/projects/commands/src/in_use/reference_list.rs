//! Reads a list of image references, as editors, shells and other tools save one.
//!
//! One entry that cannot be read fails the whole list: without it, an image would be unprotected.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use anyhow::{Context as _, ensure};
use zot_oci::{Digest, RepositoryName, Tag};

use super::used_images::UsedImages;

const LIST_BYTES_MAX: u64 = 64 << 20;

/// The most characters of an entry that an error shows.
const SHOWN_CHARACTERS_MAX: usize = 200;

pub(super) fn read(file: &Path, has_read_stdin: bool) -> anyhow::Result<UsedImages> {
    let (name, input): (_, Box<dyn Read>) = if file == Path::new("-") {
        ensure!(
            !has_read_stdin,
            "standard input cannot have both the password and the list: use `--password-file` or ZOT_PASSWORD"
        );
        ("standard input".to_owned(), Box::new(io::stdin()))
    } else {
        let opened = File::open(file).with_context(|| format!("open {}", file.display()))?;
        (file.display().to_string(), Box::new(opened))
    };
    let mut bytes = Vec::new();
    input
        .take(LIST_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("read {name}"))?;
    ensure!(
        bytes.len() as u64 <= LIST_BYTES_MAX,
        "{name} has more than {LIST_BYTES_MAX} bytes: split it into several sources"
    );
    parse(&bytes).with_context(|| format!("read {name}"))
}

pub(super) fn parse(bytes: &[u8]) -> anyhow::Result<UsedImages> {
    let text = decode(bytes).context("it is not text: save it as UTF-8")?.replace("\r\n", "\n");
    let mut images = UsedImages::default();
    for (line, number) in text.split(['\n', '\r']).zip(1_u64..) {
        let line = line.split('#').next().unwrap_or_default();
        let separates = |it: char| it.is_whitespace() || ",;\"'\u{feff}".contains(it);
        // The rest of the punctuation of a list in JSON or YAML.
        let is_entry = |word: &&str| !word.chars().all(|it| "[]-".contains(it));
        let entries = line.split(separates).filter(is_entry);
        let is_alone = entries.clone().count() == 1;
        for entry in entries {
            let (name, reference) = entry.rsplit_once('=').unwrap_or(("", entry));
            let schemes = ["docker://", "docker-pullable://", "oci://"];
            let bare = schemes.iter().find_map(|scheme| reference.strip_prefix(scheme));
            let reference = bare.unwrap_or(reference);
            validate(reference, is_alone).with_context(|| {
                let shown: String = entry.chars().take(SHOWN_CHARACTERS_MAX).collect();
                format!("line {number}: expected a reference such as `registry.example/app:v1`, found {shown:?}")
            })?;
            images.add(reference, None, name);
        }
    }
    Ok(images)
}

/// Windows PowerShell redirects output as UTF-16.
fn decode(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8(bytes.to_vec()).ok(),
    };
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

fn validate(reference: &str, is_alone: bool) -> anyhow::Result<()> {
    // `docker ps` shows the ID once the tag has moved to another image.
    let id = reference.trim_start_matches("sha256:");
    ensure!(
        !matches!(id.len(), 12 | 64) || !id.bytes().all(|it| it.is_ascii_hexdigit()),
        "an image ID names no repository"
    );
    let mut name = reference;
    if let Some((before, digest)) = name.split_once('@') {
        digest.parse::<Digest>()?;
        name = before;
    }
    if let Some((_, path)) = name.split_once('/').filter(|(host, _)| host.contains(['.', ':'])) {
        name = path;
    }
    if let Some((before, tag)) = name.split_once(':') {
        tag.parse::<Tag>()?;
        name = before;
    }
    name.parse::<RepositoryName>()?;
    // The columns `app v1` would otherwise protect `app:latest` and `v1:latest`.
    let has_version = reference.rsplit('/').next().is_some_and(|last| last.contains(':'));
    ensure!(is_alone || has_version, "beside other entries, it needs a tag or a digest");
    Ok(())
}

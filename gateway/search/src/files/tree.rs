//! The files of an image: its layers on top of each other.

use std::collections::BTreeMap;

use super::{
    FileChange, FileChanges,
    layer::{FileFingerprint, LayerEntry},
};

/// Files by their paths.
#[derive(Debug, Default)]
pub(super) struct ImageFileTree<'a>(BTreeMap<&'a str, FileFingerprint>);

impl<'a> ImageFileTree<'a> {
    /// Adds a layer on top. It removes only files of the layers below.
    pub(super) fn with(mut self, layer: &'a [LayerEntry]) -> Self {
        for entry in layer {
            match entry {
                LayerEntry::File { .. } => {}
                LayerEntry::Removed(path) => {
                    self.0.remove(path.as_str());
                    self.empty(&format!("{path}/"));
                }
                LayerEntry::Emptied(directory) => self.empty(directory),
            }
        }
        let files = layer.iter().filter_map(|entry| {
            if let LayerEntry::File { path, content } = entry {
                Some((path.as_str(), *content))
            } else {
                None
            }
        });
        self.0.extend(files);
        self
    }

    fn empty(&mut self, directory: &str) {
        let inside: Vec<&str> = self
            .0
            .range(directory..)
            .map(|(path, _)| *path)
            .take_while(|path| path.starts_with(directory))
            .collect();
        inside.into_iter().for_each(|path| _ = self.0.remove(path));
    }
}

/// Returns the files that differ.
pub(super) fn differences(before: &ImageFileTree<'_>, after: &ImageFileTree<'_>) -> FileChanges {
    let (mut changes, mut files) = (FileChanges::default(), Vec::new());
    for (path, old) in &before.0 {
        let new = after.0.get(path);
        match new {
            Some(new) if new == old => continue,
            Some(_) => changes.changed += 1,
            None => changes.removed += 1,
        }
        files.push((*path, Some(old.size), new.map(|new| new.size)));
    }
    for (path, new) in after.0.iter().filter(|(path, _)| !before.0.contains_key(*path)) {
        changes.added += 1;
        files.push((path, None, Some(new.size)));
    }
    files.sort_by_key(|(path, before, after)| {
        (std::cmp::Reverse(before.unwrap_or_default().abs_diff(after.unwrap_or_default())), *path)
    });
    files.truncate(FileChanges::LISTED_MAX);
    changes.largest = files
        .into_iter()
        .map(|(path, before, after)| FileChange { path: path.to_owned(), before, after })
        .collect();
    changes
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};
    use tar::{Builder, EntryType, Header};
    use tokio_util::sync::CancellationToken;

    use super::{super::layer, *};

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = Builder::new(Vec::new());
        for (path, content) in files {
            let mut header = Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_entry_type(if path.ends_with('/') {
                EntryType::Directory
            } else {
                EntryType::Regular
            });
            archive.append_data(&mut header, path, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    fn read_layer(layer: &[u8], files_max: usize) -> Result<Vec<LayerEntry>, layer::InvalidLayer> {
        layer::read(layer, files_max, &CancellationToken::new())
    }

    fn read(files: &[(&str, &str)]) -> Vec<LayerEntry> {
        let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
        compressed.write_all(&archive(files)).unwrap();
        let entries = read_layer(&compressed.finish().unwrap(), 100).unwrap();
        let plain = archive(files);
        // Some tools compress each file by itself.
        let (start, end) = plain.split_at(plain.len() / 2);
        let frames = [start, end].map(|part| zstd::encode_all(part, 1).unwrap()).concat();
        for other in [plain, frames] {
            assert_eq!(
                read_layer(&other, 100).unwrap(),
                entries,
                "plain and compressed archives have the same files"
            );
        }
        entries
    }

    #[test]
    fn upper_layers_replace_and_remove_files_of_lower_ones() {
        let base = read(&[
            ("etc/", ""),
            ("etc/a", "1"),
            ("etc/b", "1"),
            ("var/log/x", "12345"),
            ("var/logs", "1"),
            ("opt/y", "123"),
            ("same", "s"),
        ]);
        let top = read(&[
            ("./etc/a", "22"),
            ("etc/.wh.b", ""),
            ("var/.wh.log", ""),
            ("opt/.wh..wh..opq", ""),
            ("opt/z", "1"),
            ("same", "s"),
        ]);
        let changes = differences(
            &ImageFileTree::default().with(&base),
            &ImageFileTree::default().with(&base).with(&top),
        );
        assert_eq!((changes.added, changes.removed, changes.changed), (1, 3, 1));
        let listed: Vec<_> = changes
            .largest
            .iter()
            .map(|change| (change.path.as_str(), change.before, change.after))
            .collect();
        let expected = [
            ("var/log/x", Some(5), None),
            ("opt/y", Some(3), None),
            ("etc/a", Some(1), Some(2)),
            ("etc/b", Some(1), None),
            ("opt/z", None, Some(1)),
        ];
        assert_eq!(listed, expected);
    }

    #[test]
    fn long_and_broken_layers_are_refused() {
        let files = archive(&[("a", "1"), ("b", "2")]);
        assert!(matches!(read_layer(&files, 1), Err(layer::InvalidLayer::Long)));
        for broken in
            [&files[..700], &[0x1f, 0x8b, 0, 0], &[0x28, 0xb5, 0x2f, 0xfd, 9], &[7; 2000][..]]
        {
            assert!(
                matches!(read_layer(broken, 9), Err(layer::InvalidLayer::Unreadable(_))),
                "{broken:?}"
            );
        }
        let (mut archive, mut header, name) =
            (Builder::new(Vec::new()), Header::new_gnu(), vec![b'a'; 2 << 20]);
        header.set_entry_type(EntryType::GNULongName);
        header.set_size(name.len() as u64);
        header.set_cksum();
        archive.append(&header, &*name).unwrap();
        let long = read_layer(&archive.into_inner().unwrap(), 9);
        assert!(
            matches!(long, Err(layer::InvalidLayer::Unreadable(_))),
            "a name of any length would be held in memory"
        );
    }
}

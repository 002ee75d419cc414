//! The row with the images of one source in one repository.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use zot_oci::{Digest, Tag};
use zot_ports::{Error, Result};
use zot_storage::tables::rows::{ImageUseField, ImageUseRow};

/// The largest row. DynamoDB takes 400 KB.
const ROW_BYTES_MAX: usize = 300 << 10;
/// The most bytes that an image, and the name or the position of a workload, add to their content.
const IMAGE_OVERHEAD_BYTES: usize = 26;
const WORKLOAD_OVERHEAD_BYTES: usize = 3;

/// An image as a source names it.
pub(crate) type ImageKey = (Option<Tag>, Option<Digest>);

/// The images of a repository in a report, with their workloads. The manifest of a tag whose
/// workloads run another digest has an entry without any.
pub(crate) type ReportedWorkloads<'a> = BTreeMap<ImageKey, BTreeSet<&'a str>>;

pub(crate) fn key_of(image: &ImageUseField) -> Result<ImageKey> {
    let tag = image.tag.as_deref().map(str::parse).transpose();
    let tag = tag.map_err(|error| Error::damaged("tag of an image in use", error))?;
    Ok((tag, image.digest.as_ref().map(Digest::try_from).transpose()?))
}

pub(crate) fn field_of((tag, digest): &ImageKey) -> ImageUseField {
    let tag = tag.as_ref().map(ToString::to_string);
    ImageUseField { tag, digest: digest.as_ref().map(Into::into), ..ImageUseField::default() }
}

/// The time of day, and how long an image stays after its use has ended.
#[derive(Clone, Copy)]
pub(crate) struct GracePeriod {
    pub(crate) now_unix_ms: u64,
    pub(crate) length_ms: u64,
}

impl GracePeriod {
    pub(crate) fn has_ended(self, begun_unix_ms: u64) -> bool {
        self.now_unix_ms.saturating_sub(begun_unix_ms) >= self.length_ms
    }

    pub(crate) fn keeps(self, image: &ImageUseField) -> bool {
        image.ended_unix_ms.is_none_or(|ended| !self.has_ended(ended))
    }
}

/// Returns the row after a report. The same report gives the same row.
///
/// Reported images always fit. The remaining room goes to the images whose use ended last, and then
/// to the names of workloads.
pub(crate) fn next_row(
    before: &ImageUseRow,
    reported: &ReportedWorkloads<'_>,
    grace: GracePeriod,
) -> Result<ImageUseRow> {
    let mut row =
        ImageUseRow { images: reported.keys().map(field_of).collect(), workloads: Vec::new() };
    let mut room = ROW_BYTES_MAX.saturating_sub(row.images.iter().map(size).sum());
    let mut take = |bytes: usize| room.checked_sub(bytes).map(|left| room = left).is_some();
    // They are in the order of their last use, the latest first.
    for image in &before.images {
        let key = key_of(image)?;
        if !reported.contains_key(&key) {
            let ended_unix_ms = image.ended_unix_ms.or(Some(grace.now_unix_ms));
            let ended = ImageUseField { ended_unix_ms, ..field_of(&key) };
            if grace.keeps(&ended) && take(size(&ended)) {
                row.images.push(ended);
            }
        }
    }
    let mut positions = HashMap::new();
    for (image, workloads) in row.images.iter_mut().zip(reported.values()) {
        for name in workloads {
            let added =
                if positions.contains_key(name) { 0 } else { name.len() + WORKLOAD_OVERHEAD_BYTES };
            if !take(added + WORKLOAD_OVERHEAD_BYTES) {
                image.unnamed += 1;
                continue;
            }
            image.named.push(*positions.entry(name).or_insert_with(|| {
                row.workloads.push(Bytes::copy_from_slice(name.as_bytes()));
                row.workloads.len() as u32 - 1
            }));
        }
    }
    Ok(row)
}

fn size(image: &ImageUseField) -> usize {
    let digest = image.digest.as_ref().map_or(0, |digest| digest.value.len());
    IMAGE_OVERHEAD_BYTES + digest + image.tag.as_ref().map_or(0, String::len)
}

#[cfg(test)]
mod tests {
    use zot_contract::REPORTED_REPOSITORY_IMAGES_MAX;
    use zot_oci::DigestAlgorithm;
    use zot_ports::metadata::RowValue as _;

    use super::*;

    #[test]
    fn the_largest_reports_fit_into_a_row_with_all_their_images_and_counts() {
        let names: Vec<String> = (0..20).map(|number| format!("{number:0512}")).collect();
        let grace = GracePeriod { now_unix_ms: 1 << 41, length_ms: 1 };
        let digest = Some(Digest::of(DigestAlgorithm::Sha512, b""));
        let mut row = ImageUseRow::default();
        for round in 0..3 {
            let image = |number| {
                let tag = format!("{round}{number:0127}").parse().ok();
                ((tag, digest), names.iter().map(String::as_str).collect())
            };
            let target = |number| {
                let digest =
                    Digest::of(DigestAlgorithm::Sha512, format!("{round} {number}").as_bytes());
                ((None, Some(digest)), BTreeSet::new())
            };
            let reported = (0..REPORTED_REPOSITORY_IMAGES_MAX)
                .flat_map(|it| [image(it), target(it)])
                .collect();
            row = next_row(&row, &reported, grace).unwrap();
            assert!(row.to_row().len() <= ROW_BYTES_MAX);
            let counted = row.images.iter().filter(|it| it.named.len() + it.unnamed as usize == 20);
            assert_eq!(counted.count(), REPORTED_REPOSITORY_IMAGES_MAX);
            assert!(next_row(&row, &reported, grace).unwrap() == row);
        }
    }
}

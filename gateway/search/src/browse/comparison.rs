//! The differences between two images.

use std::collections::{BTreeMap, BTreeSet};

use super::{Layer, ManifestDetails};

/// The differences between two images of one platform.
#[derive(Debug, Clone, Default)]
pub struct ImageComparison {
    /// The layers that only the first one has.
    pub removed: Vec<ComparedLayer>,
    /// The layers that both have.
    pub common: Vec<ComparedLayer>,
    /// The layers that only the second one has. Someone who has the first image pulls these.
    pub added: Vec<ComparedLayer>,
    /// Settings, environment, labels and annotations that differ, each with the name of its list.
    pub differences: Vec<PropertyDifference>,
}

/// A layer with the command that made it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComparedLayer {
    /// The layer.
    pub layer: Layer,
    /// The command; empty if unknown.
    pub command: String,
}

/// A value that differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PropertyDifference {
    /// The list that has the value, such as `Environment`.
    pub list: &'static str,
    /// The name of the value.
    pub name: String,
    /// The value of the first image, if it has one.
    pub before: Option<String>,
    /// The value of the second image, if it has one.
    pub after: Option<String>,
}

impl ImageComparison {
    /// Compares two images.
    pub fn of(before: &ManifestDetails, after: &ManifestDetails) -> Self {
        let digests = |details: &ManifestDetails| {
            details.layers.iter().map(|layer| layer.digest).collect::<BTreeSet<_>>()
        };
        let (had, has) = (digests(before), digests(after));
        let layers = |details: &ManifestDetails, is_wanted: &dyn Fn(&Layer) -> bool| {
            let wanted = details.layers_with_commands().filter(|(layer, _)| is_wanted(layer));
            wanted
                .map(|(layer, command)| ComparedLayer {
                    layer: *layer,
                    command: command.to_owned(),
                })
                .collect()
        };
        let lists = [
            ("Settings", &before.settings, &after.settings),
            ("Environment", &before.environment, &after.environment),
            ("Labels", &before.labels, &after.labels),
            ("Annotations", &before.annotations, &after.annotations),
        ];
        Self {
            removed: layers(before, &|layer| !has.contains(&layer.digest)),
            common: layers(after, &|layer| had.contains(&layer.digest)),
            added: layers(after, &|layer| !had.contains(&layer.digest)),
            differences: lists
                .into_iter()
                .flat_map(|(list, before, after)| differences(list, before, after))
                .collect(),
        }
    }

    /// The bytes that someone pulls who has the first image.
    pub fn pulled_bytes(&self) -> u64 {
        let layers: BTreeMap<_, _> =
            self.added.iter().map(|added| (added.layer.digest, added.layer.size)).collect();
        layers.into_values().fold(0, u64::saturating_add)
    }
}

fn differences(
    list: &'static str,
    before: &[(String, String)],
    after: &[(String, String)],
) -> Vec<PropertyDifference> {
    let (before, after): (BTreeMap<_, _>, BTreeMap<_, _>) =
        (before.iter().cloned().collect(), after.iter().cloned().collect());
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differing = names.into_iter().filter(|name| before.get(*name) != after.get(*name));
    differing
        .map(|name| PropertyDifference {
            list,
            name: name.clone(),
            before: before.get(name).cloned(),
            after: after.get(name).cloned(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use zot_oci::Digest;

    use super::*;

    #[test]
    fn an_upgrade_pulls_what_is_new() {
        let layer =
            |text: &str| Layer { digest: Digest::sha256(text.as_bytes()), size: text.len() as u64 };
        let text = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let before = ManifestDetails {
            layers: vec![layer("base"), layer("old")],
            environment: text(&[("A", "1"), ("B", "2")]),
            ..ManifestDetails::default()
        };
        let new = layer("brand new");
        let after = ManifestDetails {
            layers: vec![layer("base"), new, new],
            environment: text(&[("A", "1"), ("C", "3")]),
            ..ManifestDetails::default()
        };
        let comparison = ImageComparison::of(&before, &after);
        assert_eq!(
            (comparison.common.len(), comparison.removed.len(), comparison.pulled_bytes()),
            (1, 1, 9)
        );
        let difference =
            |name: &str, before: Option<&str>, after: Option<&str>| PropertyDifference {
                list: "Environment",
                name: name.to_owned(),
                before: before.map(str::to_owned),
                after: after.map(str::to_owned),
            };
        assert_eq!(
            comparison.differences,
            [difference("B", Some("2"), None), difference("C", None, Some("3"))]
        );
    }
}

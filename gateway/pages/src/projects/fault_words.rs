//! Names the place of a stored rule's fault as the forms label it.

/// The fields that have faults which their message does not make plain, each with its label.
const LABELS: [(&str, &str); 4] = [
    ("pushedWithin", "Pushed within"),
    ("pulledWithin", "Pulled within"),
    ("keepUntagged", "Keep some untagged images"),
    ("except", "Except tags"),
];

/// The message of a fault at a path such as `retention[0].keepTags[1]`. It stands beside the entry
/// that the path begins with, so it names only the parts below that.
pub(super) fn in_form_words(path: &str, message: &str) -> String {
    let words = |part: &str| {
        let (key, index) = part.trim_end_matches(']').split_once('[').unwrap_or((part, ""));
        match index.parse::<usize>() {
            Ok(index) if key == "keepTags" => Some(format!("keep rule {}", index + 1)),
            _ => LABELS.iter().find(|(it, _)| *it == key).map(|(_, label)| format!("“{label}”")),
        }
    };
    let mut place: Vec<String> = path.split('.').skip(1).filter_map(words).collect();
    // Only a message about a pattern begins with its subject.
    if place.is_empty() && message.starts_with('`') {
        return message.to_owned();
    }
    place.extend(place.is_empty().then(|| "this entry".to_owned()));
    format!("{}: {message}", place.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_become_labels_that_count_from_one() {
        for (path, message, expected) in [
            ("retention[0].keepTags[1]", "never applies", "keep rule 2: never applies"),
            ("retention[3].keepTags[0].pushedWithin", "x", "keep rule 1, “Pushed within”: x"),
            ("pullPolicies[1]", "never applies", "this entry: never applies"),
            ("immutableTags[0].repositories[0]", "`!a` matches none", "`!a` matches none"),
        ] {
            assert_eq!(in_form_words(path, message), expected);
        }
    }
}

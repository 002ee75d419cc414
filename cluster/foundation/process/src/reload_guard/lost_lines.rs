//! Finds the last lines of a file that an edited version of it lacks.

use std::collections::HashMap;

/// The end of an old text that a new text has nowhere. Comments and indentation do not count.
#[derive(Debug)]
pub(super) struct LostLines<'a> {
    /// The lines, as the old text has them.
    pub(super) lines: Vec<&'a str>,
    /// The number of lines at the end of the new text that the old one lacks.
    pub(super) replacements: usize,
    /// Whether the new text stops in the middle of the first of these lines.
    pub(super) is_within_line: bool,
}

impl<'a> LostLines<'a> {
    /// Returns nothing if `new` has the end of `old`, also as a comment, or only changes its last
    /// line or its last values.
    pub(super) fn between(old: &'a str, new: &str) -> Option<Self> {
        if has_end_as_comment(old, new) {
            return None;
        }
        let (old_lines, new_lines) = (settings(old), settings(new));
        let (lines, added) =
            (unmatched_end(&old_lines, &new_lines), unmatched_end(&new_lines, &old_lines));
        let first = lines.first()?;
        let is_within_line =
            !new.ends_with('\n') && added.last().is_some_and(|last| first.starts_with(*last));
        let is_edited =
            (lines.len() == 1 && !added.is_empty()) || keys(&added).starts_with(&keys(&lines));
        // Equal lines were deleted further up.
        let is_kept = new_lines.ends_with(&lines);
        let is_lost = is_within_line || !(is_edited || is_kept);
        is_lost.then_some(Self { lines, replacements: added.len(), is_within_line })
    }
}

/// Whether `new` ends with a comment that is the last line of `old`, and not an equal one further up.
fn has_end_as_comment(old: &str, new: &str) -> bool {
    let Some(end) = old.trim_end().lines().next_back().map(uncommented) else { return false };
    let count = |text: &str| text.lines().filter(|line| uncommented(line) == end).count();
    let last = new.trim_end().lines().next_back().unwrap_or_default();
    last.trim_start().starts_with('#') && uncommented(last) == end && count(new) >= count(old)
}

fn uncommented(line: &str) -> &str {
    line.trim_start_matches(['#', ' ', '\t']).trim_end()
}

/// The lines without their values.
fn keys<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    lines.iter().filter_map(|line| line.split([':', '=']).next()).collect()
}

/// The lines that are neither empty nor comments.
fn settings(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#')).collect()
}

/// The last `lines`, as far as they occur more often there than among `others`.
fn unmatched_end<'a>(lines: &[&'a str], others: &[&str]) -> Vec<&'a str> {
    let mut available: HashMap<&str, usize> = HashMap::new();
    others.iter().for_each(|line| *available.entry(line.trim()).or_default() += 1);
    let mut end = Vec::new();
    for line in lines {
        match available.get_mut(line.trim()) {
            Some(count) if *count > 0 => {
                *count -= 1;
                end.clear();
            }
            _ => end.push(*line),
        }
    }
    end
}

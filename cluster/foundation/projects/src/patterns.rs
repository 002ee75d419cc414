//! Patterns of the repositories below a project.

use std::sync::OnceLock;

use zot_config::RepositoryPatternList;

/// Patterns for the part of a repository's name below its project. An empty list matches all.
///
/// They are compiled at their first use: most of 10,000 robots never log in at a given gateway.
#[derive(Debug)]
pub struct RelativePatterns {
    texts: Box<[String]>,
    compiled: OnceLock<Option<RepositoryPatternList>>,
}

impl RelativePatterns {
    /// Keeps the patterns. A list with a malformed one matches nothing.
    pub fn new(texts: &[String]) -> Self {
        Self { texts: texts.into(), compiled: OnceLock::new() }
    }

    /// The patterns as they were written.
    pub fn texts(&self) -> &[String] {
        &self.texts
    }

    /// Whether there is no pattern, which stands for the whole project.
    pub fn is_whole_project(&self) -> bool {
        self.texts.is_empty()
    }

    /// Whether a pattern matches the part of a name below the project.
    pub fn matches(&self, relative: &str) -> bool {
        if self.texts.is_empty() {
            return true;
        }
        let compiled = self.compiled.get_or_init(|| RepositoryPatternList::new(&self.texts).ok());
        compiled.as_ref().is_some_and(|patterns| patterns.matches(relative))
    }
}

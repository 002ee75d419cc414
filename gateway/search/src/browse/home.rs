//! The home page: the user's stars and bookmarks, and recently pushed and most pulled repositories.

use std::cmp::Reverse;

use zot_oci::RepositoryName;

use super::{HomeView, ReaderIndex, RepositoryView, SHORT};
use crate::{find::RepositoryMatch, index::IndexedRepository};

impl ReaderIndex<'_> {
    /// The home page. It scans all repositories only for readers who may not see all of them.
    pub fn home(&self) -> HomeView {
        let ranking = &self.index.ranking;
        let mut recent = self.first_visible(ranking.updated.iter().map(|(_, name)| name));
        if recent.is_empty() {
            // The ranking has only repositories with tags.
            recent = self.first_visible(self.index.repositories.keys());
        }
        HomeView {
            recent,
            popular: self.first_visible(ranking.pulled.iter().map(|(_, name)| name)),
            own: self.marked(),
            names: self.names(""),
        }
    }

    /// The first of these repositories that the reader may see.
    fn first_visible<'n>(
        &self,
        names: impl Iterator<Item = &'n RepositoryName>,
    ) -> Vec<RepositoryView> {
        let visible = names.filter_map(|name| self.index.visible_one(self.reader, name.as_str()));
        let shown = visible.take(SHORT);
        shown.map(|(name, found)| self.repository_view(&RepositoryMatch::of(name, found))).collect()
    }

    /// The repositories that the reader starred, then those with a bookmark, each the last changed
    /// first.
    fn marked(&self) -> Vec<RepositoryView> {
        let marks = self.index.stars.of(self.reader.user());
        let mut found: Vec<(_, &RepositoryName, &IndexedRepository)> = Vec::new();
        for (number, names) in [marks.starred, marks.bookmarked].iter().enumerate() {
            for name in names {
                if let Some((name, repository)) = self.index.visible_one(self.reader, name.as_str())
                    && !found.iter().any(|(_, known, _)| *known == name)
                {
                    found.push(((number, Reverse(repository.updated_unix_ms)), name, repository));
                }
            }
        }
        found.sort_by_key(|(order, ..)| *order);
        let shown = found.into_iter().take(2 * SHORT);
        shown
            .map(|(_, name, found)| self.repository_view(&RepositoryMatch::of(name, found)))
            .collect()
    }
}

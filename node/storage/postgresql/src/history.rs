//! Tells a new primary from one that was demoted.
//!
//! Each promotion starts a higher timeline. Timelines are comparable only among servers with the
//! same system identifier: a primary and its physical standbys. `initdb` and `pg_upgrade` create a
//! new identifier, and start again at timeline 1.

use std::collections::VecDeque;

/// The most earlier systems whose timelines are remembered.
const SYSTEMS_MAX: usize = 16;

/// The system and the timeline on which a primary writes. Some managed services hide them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PostgresTimeline {
    /// The system identifier; zero if it is hidden.
    pub(crate) system: i64,
    /// Zero if it is hidden.
    pub(crate) number: i32,
}

/// The newest timeline of each system that this process has used, the current system first.
#[derive(Debug, Clone, Default)]
pub(crate) struct PostgresHistory {
    timelines: VecDeque<PostgresTimeline>,
    /// How often another server has become the primary.
    pub(crate) takeovers: u64,
}

impl PostgresHistory {
    /// Returns the timeline in use; nothing before the first connection.
    pub(crate) fn current(&self) -> Option<PostgresTimeline> {
        self.timelines.front().copied()
    }

    /// Whether a server belongs to another system than the one in use.
    pub(crate) fn is_foreign(&self, server: PostgresTimeline) -> bool {
        self.current().is_some_and(|current| current.system != server.system)
    }

    /// Whether another server of its system was promoted after this one.
    pub(crate) fn is_demoted(&self, server: PostgresTimeline) -> bool {
        let is_newer = |known: &PostgresTimeline| {
            known.system == server.system && known.number > server.number
        };
        server.number > 0 && self.timelines.iter().any(is_newer)
    }

    /// Whether a connection to this server is still of use.
    pub(crate) fn is_current(&self, server: PostgresTimeline) -> bool {
        self.current() == Some(server)
    }

    /// Notes the server of a new connection. Returns whether the timeline in use has changed.
    pub(crate) fn note(&mut self, server: PostgresTimeline) -> bool {
        let (before, is_foreign) = (self.current(), self.is_foreign(server));
        let is_newer = before.is_none_or(|before| before.number < server.number);
        if self.is_demoted(server) || !(is_foreign || is_newer) {
            return false;
        }
        self.timelines.retain(|known| known.system != server.system);
        self.timelines.push_front(server);
        self.timelines.truncate(SYSTEMS_MAX);
        if is_foreign {
            self.takeovers += 1;
            tracing::warn!(
                system_identifier = server.system,
                "PostgreSQL was upgraded or replaced by another instance: looking for changes that it may lack"
            );
        } else if before.is_some_and(|before| before.number > 0) {
            self.takeovers += 1;
            tracing::info!(
                timeline = server.number,
                "another PostgreSQL server was promoted: looking for changes that it may lack"
            );
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timelines_are_compared_within_a_system() {
        let at = |system, number| PostgresTimeline { system, number };
        let mut history = PostgresHistory::default();
        assert!(history.note(at(7, 1)) && history.note(at(7, 2)) && !history.note(at(7, 2)));
        assert!(history.is_demoted(at(7, 1)) && !history.is_demoted(at(8, 1)));
        assert!(history.note(at(8, 1)) && !history.is_current(at(7, 2)));
        assert_eq!(history.takeovers, 2);
        // An upgrade can be rolled back, but not to a server that was demoted before it.
        assert!(!history.note(at(7, 1)) && history.is_current(at(8, 1)));
        assert!(history.note(at(7, 2)));
        assert_eq!(history.takeovers, 3);
    }
}

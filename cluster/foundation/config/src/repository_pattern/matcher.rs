//! Matches names with compiled globs.
//!
//! A glob with placeholders is compiled once for all clients: the parts between its placeholders
//! are globs of their own, and a placeholder is compared with one component of the name.

use globset::{GlobBuilder, GlobSet};
use smol_str::SmolStr;

use super::{InvalidRepositoryPattern, Placeholder, placeholder, translation};

/// The most globs in one set. `globset` limits the size of a set's automaton.
const GLOBS_PER_SET_MAX: usize = 256;

/// Compiled globs: one with placeholders, or several without.
#[derive(Debug, Clone)]
pub(super) struct NameMatcher {
    /// The placeholders, each with the part of the glob before it.
    placeholders: Vec<(GlobPart, Placeholder)>,
    last: GlobPart,
}

/// Consecutive components without a placeholder.
#[derive(Debug, Clone)]
enum GlobPart {
    /// No component.
    Empty,
    /// `**`: any number of components, also none.
    Anything,
    /// A name without wildcards. This and the next are most patterns, and thousands of robots have
    /// their own, so they get no automaton.
    Name(SmolStr),
    /// A name without wildcards and `/**`: that name, and all below it.
    Tree(SmolStr),
    /// At least one component.
    Globs(GlobSet),
}

impl NameMatcher {
    /// Compiles translated globs, and keeps their order.
    pub(super) fn compile(globs: &[String]) -> Result<Vec<Self>, InvalidRepositoryPattern> {
        let is_plain = |glob: &String| !glob.contains(Placeholder::is_marker);
        let runs = globs.chunk_by(|one, other| is_plain(one) && is_plain(other));
        let sets = runs.flat_map(|run| run.chunks(GLOBS_PER_SET_MAX));
        sets.map(|set| match set {
            [glob] => Self::of_one(glob),
            _ => Ok(Self { placeholders: Vec::new(), last: GlobPart::compile(set)? }),
        })
        .collect()
    }

    fn of_one(glob: &str) -> Result<Self, InvalidRepositoryPattern> {
        let (mut placeholders, mut part) = (Vec::new(), Vec::new());
        for component in glob.split('/') {
            match component.chars().next().and_then(Placeholder::of_marker) {
                Some(placeholder) => {
                    placeholders.push((GlobPart::compile(&[part.join("/")])?, placeholder));
                    part.clear();
                }
                None => part.push(component),
            }
        }
        Ok(Self { placeholders, last: GlobPart::compile(&[part.join("/")])? })
    }

    /// If the name matches, returns the weight of its placeholders. Of several
    /// ways to match, the one with the earliest placeholders counts.
    pub(super) fn matches(
        &self,
        name: &str,
        stands_for: &impl Fn(Placeholder, &str) -> bool,
    ) -> Option<usize> {
        if self.placeholders.is_empty() {
            return self.last.matches(name).then_some(0);
        }
        // The offsets up to which the name matches so far, each with its placeholders' weight.
        let mut reached = vec![(0, 0)];
        let reach = |reached: &[(usize, usize)], part: &GlobPart, end: usize| {
            reached.iter().filter(|(from, _)| *from <= end).find_map(|&(from, replaced)| {
                // `end` is one past the slash that follows the part.
                let components = name.get(from..end.saturating_sub(1)).unwrap_or_default();
                part.matches(components).then_some(replaced)
            })
        };
        for (before, placeholder) in &self.placeholders {
            let (mut further, mut start) = (Vec::new(), 0);
            for component in name.split('/') {
                let next = start + component.len() + 1;
                if stands_for(*placeholder, component)
                    && let Some(replaced) = reach(&reached, before, start)
                {
                    further.push((next, replaced + placeholder::weight(component)));
                }
                start = next;
            }
            reached = further;
        }
        reach(&reached, &self.last, name.len() + 1)
    }
}

impl GlobPart {
    fn compile(globs: &[String]) -> Result<Self, InvalidRepositoryPattern> {
        if globs == [""] {
            return Ok(Self::Empty);
        }
        if globs.iter().any(|glob| glob == "**") {
            return Ok(Self::Anything);
        }
        if let [glob] = globs {
            let literal = translation::prefix(glob);
            match &glob[literal.len()..] {
                "" => return Ok(Self::Name(literal.into())),
                "/**" => return Ok(Self::Tree(literal.into())),
                _ => {}
            }
        }
        // To `globset`, `a/**` does not match `a`.
        let parents = globs.iter().filter_map(|glob| glob.strip_suffix("/**"));
        let parsed = globs.iter().map(String::as_str).chain(parents).map(|glob| {
            GlobBuilder::new(glob).literal_separator(true).backslash_escape(true).build()
        });
        // The translation has checked the syntax, so only the size can be wrong.
        let set = parsed.collect::<Result<Vec<_>, _>>().and_then(GlobSet::new);
        set.map(Self::Globs).map_err(|_| InvalidRepositoryPattern::TooLarge)
    }

    fn matches(&self, components: &str) -> bool {
        match self {
            Self::Empty => components.is_empty(),
            Self::Anything => true,
            Self::Name(name) => components == &**name,
            Self::Tree(root) => components
                .strip_prefix(&**root)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            Self::Globs(set) => !components.is_empty() && set.is_match(components),
        }
    }
}

//! Evaluates immutable tag rules, of a project or of the file.

use zot_config::projects::ImmutableTagRule;
use zot_contract::TagProtection;

use crate::patterns::RelativePatterns;

/// A list of immutable tag rules. All rules that match a tag apply.
#[derive(Debug)]
pub struct ImmutableTagMatcher(Vec<CompiledTagRule>);

#[derive(Debug)]
struct CompiledTagRule {
    repositories: RelativePatterns,
    tags: RelativePatterns,
    except: Option<RelativePatterns>,
    protection: TagProtection,
}

impl ImmutableTagMatcher {
    /// Prepares valid rules. Their patterns are compiled at their first use.
    pub fn new(rules: &[ImmutableTagRule]) -> Self {
        let compile = |rule: &ImmutableTagRule| CompiledTagRule {
            repositories: RelativePatterns::new(&rule.repositories),
            tags: RelativePatterns::new(&rule.tags),
            except: (!rule.except.is_empty()).then(|| RelativePatterns::new(&rule.except)),
            protection: TagProtection {
                prevents_move: rule.prevent_move,
                prevents_delete: rule.prevent_delete,
            },
        };
        Self(rules.iter().map(compile).collect())
    }

    /// Whether there is no rule.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds what these rules forbid for a tag to the protection that it has from `others`.
    pub fn protect(&self, repository: &str, tag: &str, others: TagProtection) -> TagProtection {
        let matching = self.0.iter().filter(|rule| {
            rule.repositories.matches(repository)
                && rule.tags.matches(tag)
                && !rule.except.as_ref().is_some_and(|except| except.matches(tag))
        });
        matching.fold(others, |sum, rule| TagProtection {
            prevents_move: sum.prevents_move || rule.protection.prevents_move,
            prevents_delete: sum.prevents_delete || rule.protection.prevents_delete,
        })
    }
}

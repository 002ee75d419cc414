//! Parses a query, and refuses it if it costs too much.
//!
//! The parser of `async-graphql` recurses without a limit, and its validation expands fragments
//! without one. So nesting is checked before the parser runs, and the cost before the validation.

use std::collections::{HashMap, HashSet};

use async_graphql::{
    Name, Positioned, ServerError, Variables,
    parser::{
        parse_query,
        types::{
            Directive, ExecutableDocument, Field, FragmentDefinition, Selection, SelectionSet,
        },
    },
};
use async_graphql_value::Value;
use serde::Serialize;

/// The longest query, in bytes. Those of zli and zui have up to 2 KiB.
const QUERY_BYTES_MAX: usize = 64 << 10;

/// The deepest nesting of brackets, and of fields and fragments together.
const NESTING_MAX: usize = 32;

/// The highest cost of a query. A field costs one, and a search [`SEARCH_COST`].
const COST_MAX: usize = 1000;
const SEARCH_COST: usize = 100;

/// The maximum number of arguments of a field. Validation reports each one for each repetition of
/// the field.
const ARGUMENTS_MAX: usize = 8;

/// The maximum number of bytes of all arguments and directives. A variable counts each time that it
/// is used.
const ARGUMENT_BYTES_MAX: usize = 16 << 10;

/// A query that is within the limits, but not validated yet.
#[derive(Debug)]
pub(super) struct ParsedQuery {
    pub(super) document: ExecutableDocument,
    /// Whether it selects a field of one object several times, with or without aliases.
    pub(super) repeats_fields: bool,
}

/// Why a query is refused before its validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum CostError {
    #[error("query exceeds {} KiB: send several smaller queries", QUERY_BYTES_MAX >> 10)]
    Length,
    #[error("query has a block string that does not end")]
    BlockString,
    #[error("query nesting exceeds {NESTING_MAX} levels, or a fragment spreads itself")]
    Nesting,
    #[error(
        "query cost exceeds {COST_MAX} with its fragments expanded (a search costs {SEARCH_COST}, a field 1): send several smaller queries"
    )]
    Cost,
    #[error("query has a field or directive with more than {ARGUMENTS_MAX} arguments")]
    Arguments,
    #[error(
        "query arguments exceed {} KiB with variables and fragments expanded: use shorter ones",
        ARGUMENT_BYTES_MAX >> 10
    )]
    ArgumentBytes,
}

impl From<CostError> for ServerError {
    fn from(error: CostError) -> Self {
        Self::new(error.to_string(), None)
    }
}

/// Parses a query in a time that is linear in its length.
pub(super) fn parse(query: &str, variables: &Variables) -> Result<ParsedQuery, ServerError> {
    if query.len() > QUERY_BYTES_MAX {
        return Err(CostError::Length.into());
    }
    check_brackets(query.as_bytes())?;
    let document = parse_query(query)?;
    let repeats_fields = CostCounter::count(&document, variables)?;
    Ok(ParsedQuery { document, repeats_fields })
}

/// Checks the nesting of brackets outside of strings and comments.
fn check_brackets(mut rest: &[u8]) -> Result<(), CostError> {
    let mut depth = 0_usize;
    loop {
        rest = match rest {
            [] => return Ok(()),
            [b'"', b'"', b'"', rest @ ..] => skip_block_string(rest)?,
            [b'"', rest @ ..] => skip_string(rest),
            [b'#', rest @ ..] => {
                let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
                &rest[end.unwrap_or(rest.len())..]
            }
            [b'{' | b'[' | b'(', ..] if depth == NESTING_MAX => return Err(CostError::Nesting),
            [b'{' | b'[' | b'(', rest @ ..] => {
                depth += 1;
                rest
            }
            [b'}' | b']' | b')', rest @ ..] => {
                depth = depth.saturating_sub(1);
                rest
            }
            [_, rest @ ..] => rest,
        };
    }
}

/// The parser stops at a string that does not end, so nothing after it counts.
fn skip_string(mut rest: &[u8]) -> &[u8] {
    loop {
        rest = match rest {
            [] => return rest,
            [b'"', rest @ ..] => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

/// The parser reads a block string that does not end as two ordinary strings, and goes on.
fn skip_block_string(mut rest: &[u8]) -> Result<&[u8], CostError> {
    loop {
        rest = match rest {
            [] => return Err(CostError::BlockString),
            [b'"', b'"', b'"', rest @ ..] => return Ok(rest),
            [b'\\', b'"', b'"', b'"', rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

/// Walks through a document with its fragments expanded. Every path ends at something that has a
/// cost, and the walk stops at the first limit, so it takes at most `COST_MAX * NESTING_MAX` steps.
struct CostCounter<'d> {
    fragments: &'d HashMap<Name, Positioned<FragmentDefinition>>,
    used_fragments: HashSet<&'d Name>,
    /// The sizes of the variables' values and defaults, in bytes.
    variables: HashMap<&'d str, usize>,
    cost: usize,
    argument_bytes: usize,
    repeats_fields: bool,
}

/// The fields that a query selects of one object.
#[derive(Default)]
struct SelectedFields<'d> {
    /// Whether the object is the root, whose fields are searches.
    is_root: bool,
    names: HashSet<&'d Name>,
    response_keys: HashSet<&'d Name>,
}

impl<'d> CostCounter<'d> {
    /// Returns whether the document repeats fields.
    fn count(
        document: &'d ExecutableDocument,
        variables: &'d Variables,
    ) -> Result<bool, CostError> {
        let sizes = variables.iter().map(|(name, value)| (name.as_str(), json_bytes(value)));
        let mut counter = Self {
            fragments: &document.fragments,
            used_fragments: HashSet::new(),
            variables: sizes.collect(),
            cost: 0,
            argument_bytes: 0,
            repeats_fields: false,
        };
        // Validation covers all operations and all fragments, whichever is executed.
        for (_, operation) in document.operations.iter() {
            for variable in &operation.node.variable_definitions {
                let name = variable.node.name.node.as_str();
                let default = variable.node.default_value().map_or(0, json_bytes);
                let size = counter.variables.entry(name).or_default();
                *size = default.max(*size);
                counter.add_argument_bytes(name.len() + default)?;
                counter.directives(&variable.node.directives)?;
            }
            counter.directives(&operation.node.directives)?;
            let mut root = SelectedFields { is_root: true, ..SelectedFields::default() };
            counter.selections(&operation.node.selection_set.node, &mut root, 0)?;
        }
        for name in document.fragments.keys() {
            if !counter.used_fragments.contains(name) {
                counter.fragment(name, &mut SelectedFields::default(), 0)?;
            }
        }
        Ok(counter.repeats_fields)
    }

    fn selections(
        &mut self,
        selections: &'d SelectionSet,
        selected: &mut SelectedFields<'d>,
        depth: usize,
    ) -> Result<(), CostError> {
        if depth > NESTING_MAX {
            return Err(CostError::Nesting);
        }
        for selection in &selections.items {
            self.directives(selection.node.directives())?;
            match &selection.node {
                Selection::Field(field) => self.field(&field.node, selected, depth + 1)?,
                Selection::FragmentSpread(spread) => {
                    self.fragment(&spread.node.fragment_name.node, selected, depth + 1)?;
                }
                Selection::InlineFragment(inline) => {
                    self.selections(&inline.node.selection_set.node, selected, depth + 1)?;
                }
            }
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &'d Field,
        selected: &mut SelectedFields<'d>,
        depth: usize,
    ) -> Result<(), CostError> {
        let (name, key) = (&field.name.node, &field.response_key().node);
        self.repeats_fields |= !selected.names.insert(name) || !selected.response_keys.insert(key);
        let is_search = selected.is_root && !name.starts_with("__");
        self.add_cost(if is_search { SEARCH_COST } else { 1 })?;
        self.arguments(&field.arguments)?;
        if field.selection_set.node.items.is_empty() {
            return Ok(());
        }
        self.selections(&field.selection_set.node, &mut SelectedFields::default(), depth)
    }

    fn fragment(
        &mut self,
        name: &'d Name,
        selected: &mut SelectedFields<'d>,
        depth: usize,
    ) -> Result<(), CostError> {
        // Validation reports an unknown fragment.
        let Some(fragment) = self.fragments.get(name) else { return self.add_cost(1) };
        self.used_fragments.insert(name);
        self.directives(&fragment.node.directives)?;
        self.selections(&fragment.node.selection_set.node, selected, depth)
    }

    fn directives(&mut self, directives: &[Positioned<Directive>]) -> Result<(), CostError> {
        directives.iter().try_for_each(|directive| {
            self.add_argument_bytes(directive.node.name.node.len())?;
            self.arguments(&directive.node.arguments)
        })
    }

    fn arguments(
        &mut self,
        arguments: &[(Positioned<Name>, Positioned<Value>)],
    ) -> Result<(), CostError> {
        if arguments.len() > ARGUMENTS_MAX {
            return Err(CostError::Arguments);
        }
        arguments.iter().try_for_each(|(name, value)| {
            self.add_argument_bytes(name.node.len())?;
            self.value(&value.node)
        })
    }

    fn value(&mut self, value: &Value) -> Result<(), CostError> {
        self.add_argument_bytes(1)?;
        match value {
            Value::Variable(name) => {
                let size = self.variables.get(name.as_str()).copied().unwrap_or_default();
                self.add_argument_bytes(name.len() + size)
            }
            Value::List(items) => items.iter().try_for_each(|item| self.value(item)),
            Value::Object(fields) => fields.iter().try_for_each(|(name, value)| {
                self.add_argument_bytes(name.len())?;
                self.value(value)
            }),
            scalar => self.add_argument_bytes(json_bytes(scalar)),
        }
    }

    fn add_cost(&mut self, cost: usize) -> Result<(), CostError> {
        self.cost += cost;
        if self.cost > COST_MAX { Err(CostError::Cost) } else { Ok(()) }
    }

    fn add_argument_bytes(&mut self, bytes: usize) -> Result<(), CostError> {
        self.argument_bytes += bytes;
        if self.argument_bytes > ARGUMENT_BYTES_MAX {
            Err(CostError::ArgumentBytes)
        } else {
            Ok(())
        }
    }
}

fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn refusal(query: &str, variables: serde_json::Value) -> Option<String> {
        parse(query, &Variables::from_json(variables)).err().map(|error| error.message)
    }

    /// Fragments of which each spreads the next one several times.
    fn chain(length: usize, spreads: usize) -> String {
        let fragment = |number: usize| {
            let next = format!("...f{} ", number + 1);
            format!("fragment f{number} on Query {{{}}}", next.repeat(spreads))
        };
        (0..length).map(fragment).collect()
    }

    #[test]
    fn queries_beyond_a_limit_are_refused() {
        let last = "fragment f30 on Query {__typename}";
        let searches = "Image(image: \"\") {Tag} ".repeat(10);
        let operations: String =
            (0..10).map(|number| format!("query q{number} {{Image {{Tag}}}}")).collect();
        let default = format!("query($a: String = \"{}\")", "a".repeat(1000));
        for (query, expected) in [
            (format!("{{...f0}} {} {last}", chain(30, 2)), CostError::Cost),
            (format!("{{...f0}} {}", chain(30, 2)), CostError::Cost),
            (format!("{{__typename}} {} {last}", chain(30, 2)), CostError::Cost),
            (
                format!("{{...f}} fragment f on Query {{... on Query {{{searches}}}}}"),
                CostError::Cost,
            ),
            (operations, CostError::Cost),
            ("{...f} fragment f on Query {...f ...f}".to_owned(), CostError::Nesting),
            (format!("{{...f0}} {}", chain(1000, 1)), CostError::Nesting),
            ("{a".repeat(30_000), CostError::Nesting),
            (format!("{{a(b: \"\\\\\" c: {}", "[".repeat(60_000)), CostError::Nesting),
            (format!("# \"\r{{a(b: {}", "[".repeat(60_000)), CostError::Nesting),
            (format!("{{a(b: [\"\"\" \" {}", "[".repeat(60_000)), CostError::BlockString),
            (format!("{{a}}{}", " ".repeat(QUERY_BYTES_MAX)), CostError::Length),
            (format!("{{a({})}}", "b: 1 ".repeat(9)), CostError::Arguments),
            (format!("{{a {}}}", "@b".repeat(20_000)), CostError::ArgumentBytes),
            (format!("{{a(b: [{}])}}", "$given ".repeat(20)), CostError::ArgumentBytes),
            (format!("{default} {{a(b: [{}])}}", "$a ".repeat(20)), CostError::ArgumentBytes),
        ] {
            let variables = json!({ "given": "a".repeat(1000) });
            assert_eq!(refusal(&query, variables), Some(expected.to_string()), "{query:.100}");
        }
    }

    #[test]
    fn brackets_in_strings_and_comments_do_not_count() {
        let open = "[".repeat(100);
        let query =
            format!("# {open}\n{{a(b: \"\\\"{open}\", c: \"\"\" \" \\\"\"\" {open}\"\"\")}}");
        assert_eq!(refusal(&query, json!({})), None);
    }

    #[test]
    fn repeated_fields_are_found_through_fragments_and_aliases() {
        for (query, expected) in [
            ("{a {b} c {b}}", false),
            ("{renamed: a {b}}", false),
            ("{a {one: b, two: b}}", true),
            ("{a {b ...f}} fragment f on A {b}", true),
        ] {
            let parsed = parse(query, &Variables::default()).unwrap();
            assert_eq!(parsed.repeats_fields, expected, "{query}");
        }
    }
}

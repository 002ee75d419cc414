//! Parses the paths of the API.

use std::{collections::BTreeMap, fmt, sync::LazyLock};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::operations::{ApiOperation, OPERATIONS, OperationId};

/// The beginning of all paths of the API.
pub const API_PREFIX: &str = "/zot/api/v1";

/// The longest name in a path. No record has a longer one.
const NAME_BYTES_MAX: usize = 256;

/// The largest document of `zot apply`, and the largest other body.
const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
const BODY_BYTES_MAX: u64 = 256 << 10;

/// The characters that are escaped in a name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The header `Allow` of each path.
static ALLOWED: LazyLock<BTreeMap<&str, String>> = LazyLock::new(|| {
    let mut methods = BTreeMap::<&str, Vec<&str>>::new();
    for operation in OPERATIONS {
        let of_path = methods.entry(operation.path).or_default();
        of_path.push(operation.method);
        of_path.extend((operation.method == "GET").then_some("HEAD"));
    }
    methods.into_iter().map(|(path, methods)| (path, methods.join(", "))).collect()
});

/// A path of the API, whatever the method. Its `Display` is the path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiRoute {
    template: &'static str,
    /// The names in the path, decoded.
    names: Vec<String>,
}

impl ApiRoute {
    /// Parses a path that is still percent-encoded: a slash in a project's name is `%2F`.
    pub fn parse(path: &str) -> Option<Self> {
        let path = path.strip_prefix(API_PREFIX)?;
        OPERATIONS.iter().find_map(|operation| {
            let (mut parts, mut names) = (path.split('/'), Vec::new());
            for expected in operation.path.split('/') {
                let part = parts.next()?;
                if expected.starts_with('{') {
                    names.push(decode_name(part)?);
                } else if part != expected {
                    return None;
                }
            }
            parts.next().is_none().then_some(Self { template: operation.path, names })
        })
    }

    /// The methods of the path, as the header `Allow` lists them.
    pub fn allow(&self) -> &'static str {
        ALLOWED.get(self.template).map_or("", String::as_str)
    }

    /// Whether the path has a method.
    pub fn has_method(&self, method: &str) -> bool {
        self.operation(method).is_some()
    }

    /// Whether the path is served without a login.
    pub fn is_public(&self) -> bool {
        self.operation("GET").is_some_and(|it| it.id == OperationId::GetDescription)
    }

    /// The largest body of a request, in bytes.
    pub fn body_bytes_max(&self) -> u64 {
        let is_document = self.operation("POST").is_some_and(|it| it.id == OperationId::Apply);
        if is_document { DOCUMENT_BYTES_MAX } else { BODY_BYTES_MAX }
    }

    pub(super) fn operation(&self, method: &str) -> Option<&'static ApiOperation> {
        let method = if method == "HEAD" { "GET" } else { method };
        OPERATIONS.iter().find(|it| it.path == self.template && it.method == method)
    }

    /// The name at a position among those in the path; empty if there is none.
    pub(super) fn name(&self, position: usize) -> &str {
        self.names.get(position).map_or("", String::as_str)
    }

    /// The path of a record in this collection.
    pub(super) fn location_of(&self, name: &str) -> String {
        format!("{self}/{}", utf8_percent_encode(name, ESCAPED))
    }
}

fn decode_name(part: &str) -> Option<String> {
    let name = percent_decode_str(part).decode_utf8().ok()?;
    let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    is_name.then(|| name.into_owned())
}

impl fmt::Display for ApiRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(API_PREFIX)?;
        let mut names = self.names.iter();
        for part in self.template.split('/').skip(1) {
            match part.starts_with('{').then(|| names.next()).flatten() {
                Some(name) => write!(f, "/{}", utf8_percent_encode(name, ESCAPED))?,
                None => write!(f, "/{part}")?,
            }
        }
        Ok(())
    }
}

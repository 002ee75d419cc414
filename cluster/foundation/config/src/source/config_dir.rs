//! `${configDir}`, the placeholder for the directory of the configuration file. With it, a copy of
//! that directory uses its own files instead of the original's.

use std::io;
use std::path::Path;

use serde_json::Value;

const PLACEHOLDER: &str = "${configDir}";

/// Replaces the placeholder where it is the first component of a string value.
pub(crate) fn expand(tree: &mut Value, file: &Path) -> io::Result<()> {
    match tree {
        Value::String(text) => {
            let rest = text.strip_prefix(PLACEHOLDER);
            if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('/')) {
                let directory = directory_of(file)?;
                *text = match rest {
                    "" => directory,
                    rest => format!("{}{rest}", directory.trim_end_matches('/')),
                };
            }
            Ok(())
        }
        Value::Array(values) => values.iter_mut().try_for_each(|value| expand(value, file)),
        Value::Object(values) => values.values_mut().try_for_each(|value| expand(value, file)),
        Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
    }
}

/// A link to the file itself is not followed: Kubernetes replaces its target at every update.
fn directory_of(file: &Path) -> io::Result<String> {
    let file = std::path::absolute(file)?;
    let directory = file.parent().unwrap_or(&file).canonicalize()?;
    directory.into_os_string().into_string().map_err(|_| {
        io::Error::other(format!("`{PLACEHOLDER}` needs a directory whose path is UTF-8"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_whole_first_component_is_replaced() {
        let kept = json!(["data", "a/${configDir}", "${configDir}s", "${username}/**", 1]);
        let mut tree = json!({"paths": ["${configDir}", {"a": "${configDir}/data"}], "kept": kept});
        expand(&mut tree, "/config.yaml".as_ref()).unwrap();
        assert_eq!(tree, json!({"paths": ["/", {"a": "/data"}], "kept": kept}));
    }
}

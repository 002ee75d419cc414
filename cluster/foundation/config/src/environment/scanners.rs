//! Vulnerability scanners: their environment, and whether they are installed on this machine.

use std::env;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::key_path::KeyPath;
use crate::report::ConfigWarning;
use crate::{Config, ServerProgram};

/// Variables that every child process may have.
const COMMON: [&str; 9] = [
    "PATH",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];

/// The beginnings of the names of scanners' own settings.
const OWN: [&str; 3] = ["TRIVY_", "GRYPE_", "SYFT_"];

/// Returns the variables for a scanner: its own settings, and how to reach other hosts. The
/// registry's credentials are not among them.
#[must_use]
pub fn for_scanners() -> Vec<(String, String)> {
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    variables
        .filter(|(name, _)| {
            COMMON.contains(&name.as_str()) || OWN.iter().any(|own| name.starts_with(own))
        })
        .collect()
}

impl Config {
    /// Warns if `part` of the registry scans images, and this machine lacks the scanner. The
    /// registry starts without it.
    #[must_use]
    pub fn missing_scanner(&self, part: ServerProgram) -> Option<ConfigWarning> {
        let search =
            self.extensions.search.as_ref().filter(|search| search.enable && part.stores())?;
        let cve = search.cve.as_ref()?;
        // The configuration values for scanners are the names of their binaries.
        let named = || (PathBuf::from(cve.scanner.as_str()), "scanner");
        let (program, key) = cve.program.clone().map_or_else(named, |program| (program, "program"));
        let message = format!(
            "`{}` is not installed on this machine: no image is scanned until it is",
            program.display()
        );
        (!is_installed(&program))
            .then(|| ConfigWarning { path: KeyPath::of("extensions.search.cve").key(key), message })
    }
}

/// Whether a binary can be executed. A name without a directory is searched in `PATH`.
fn is_installed(program: &Path) -> bool {
    let is_program = |file: &Path| {
        fs::metadata(file)
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    if program.components().count() > 1 {
        return is_program(program);
    }
    env::var_os("PATH").is_some_and(|path| {
        env::split_paths(&path).any(|directory| is_program(&directory.join(program)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scanner_that_is_not_installed_is_named() {
        let warned = |cve: &str, part| {
            let text = format!(
                r#"{{"storage": {{"rootDirectory": "/d"}}, "extensions": {{"search": {{"cve": {cve}}}}}}}"#
            );
            let config = Config::parse(Path::new("c.json"), &text).unwrap().config;
            config.missing_scanner(part).map(|warning| warning.to_string())
        };
        let absent = r#"{"program": "/nowhere/trivy"}"#;
        let message = "extensions.search.cve.program: `/nowhere/trivy` is not installed on this machine: no image is scanned until it is";
        assert_eq!(warned(absent, ServerProgram::Node).as_deref(), Some(message));
        assert_eq!(warned(absent, ServerProgram::Gateway), None, "gateways scan nothing");
        assert!(
            warned(r#"{"program": "/etc/passwd"}"#, ServerProgram::Node).is_some(),
            "no program"
        );
        for installed in [r#"{"program": "/bin/sh"}"#, r#"{"program": "sh"}"#] {
            assert_eq!(warned(installed, ServerProgram::AllInOne), None);
        }
    }
}

//! The registry on which a command acts: that of a configuration file, or one at a URL.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Args, Command};
use zot_project_commands::ConnectionArguments;

/// The extensions of configuration files.
const EXTENSIONS: [&str; 4] = ["json", "yaml", "yml", "toml"];

/// The arguments of commands that work with the configuration file and with a login.
#[derive(Debug, Args)]
pub(crate) struct TargetArguments {
    /// The configuration file that the registry was started with. Leave it out to log in to the
    /// registry of `--registry` or `$ZOT_REGISTRY` as an administrator.
    #[arg(
        value_name = "CONFIG",
        required = true,
        conflicts_with_all = ["registry", "login", "password_stdin", "password_file", "ca_file"]
    )]
    pub(super) config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) connection: ConnectionArguments,
}

/// Whether a command line is for a registry at a URL. The environment decides only if no argument
/// can be a configuration file, so that a misspelt file does not send a command to another registry.
pub(crate) fn is_remote(
    program: &Command,
    arguments: &[OsString],
    has_registry_variable: bool,
) -> bool {
    let words: Vec<_> = arguments.iter().map(|argument| argument.to_string_lossy()).collect();
    // The help shows both forms.
    if words.iter().any(|word| word == "--help" || word == "-h") {
        return false;
    }
    // The directory may have a file with the name of a command, such as the `tags` of an editor.
    let commands = words.iter().skip(1).scan(program, |command, word| {
        *command = command.find_subcommand(&**word)?;
        Some(())
    });
    let mut others = words
        .windows(2)
        .skip(commands.count())
        .filter(|pair| {
            !["--ca-file", "--password-file", "--bundle", "--login"].contains(&&*pair[0])
        })
        .map(|pair| &*pair[1])
        .filter(|word| !word.starts_with("--bundle="));
    if words.iter().any(|word| word == "--registry" || word.starts_with("--registry=")) {
        // The parser then refuses to have both, instead of taking the file for a repository.
        return !others.any(|word| has_config_extension(word) && is_file(word));
    }
    let may_be_config =
        |word: &str| word.starts_with(['/', '.']) || has_config_extension(word) || is_file(word);
    has_registry_variable && !others.any(may_be_config)
}

fn has_config_extension(word: &str) -> bool {
    word.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension))
}

/// Pipes and devices count too.
fn is_file(word: &str) -> bool {
    Path::new(word).metadata().is_ok_and(|found| !found.is_dir())
}

/// Removes the positional configuration file from all commands that can do without it, so that their
/// other arguments move up.
pub(crate) fn without_config(command: Command) -> Command {
    let has = |id: &str| command.get_arguments().any(|argument| argument.get_id() == id);
    if has("config") && has("registry") {
        // clap cannot remove an argument.
        command.mut_arg("config", |argument| argument.long("config").required(false).hide(true))
    } else {
        command.mut_subcommands(without_config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_decides_only_without_a_configuration_file() {
        let remote = |line: &str, has_variable| {
            is_remote(
                &Command::new("zot"),
                &line.split(' ').map(OsString::from).collect::<Vec<_>>(),
                has_variable,
            )
        };
        assert!(remote("zot retention plan app --registry=r.example", false));
        assert!(remote("zot retention plan app --ca-file Cargo.lock", true));
        assert!(
            remote("zot doctor --bundle a.json", true)
                && remote("zot doctor --bundle=a.json", true)
        );
        // A directory is no configuration file.
        assert!(remote("zot retention plan gateway", true));
        assert!(!remote("zot retention plan app", false));
        assert!(!remote("zot retention plan --help", true));
        assert!(!remote("zot retention confirm missing.yaml", true));
        assert!(!remote("zot retention confirm Cargo.lock", true));
        assert!(!remote("zot retention confirm /dev/null", true));
        assert!(!remote("zot retention confirm /etc/zot/missing", true));
        assert!(!remote("zot retention confirm Cargo.toml --registry r.example", false));
        assert!(remote("zot retention confirm schemas.json --registry r.example", false));
    }
}

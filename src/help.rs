//! The text of `zot --help`. clap cannot group subcommands, so a template lists them.

use clap::{Command, Subcommand as _};

use crate::command::ZotCommand;

/// The headings with their commands, as in the reference of the command line.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Server and configuration",
        &["serve", "init", "user", "verify", "ready", "schema", "completions"],
    ),
    ("Projects", &["project", "member", "robot", "role", "webhook", "sink", "apply", "audit"]),
    (
        "Backup, transfer and repair",
        &[
            "backup",
            "restore",
            "export",
            "import",
            "migrate",
            "scrub",
            "rebuild",
            "downgrade",
            "pair",
        ],
    ),
    ("Garbage collection, retention and tags", &["gc", "retention", "verify-feature", "tags"]),
    ("Mirroring and replication", &["sync", "mirror-config", "replication"]),
    ("Scanning and pull policies", &["scan", "rules"]),
    ("Cluster", &["cluster"]),
];

/// Returns the template for [`Command::help_template`].
pub(crate) fn template() -> String {
    let program = ZotCommand::augment_subcommands(Command::new("zot"));
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max();
    let width = width.unwrap_or_default();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        text += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let (name, summary) = (command.get_name(), first_sentence(command));
            text += &format!("  {literal}{name:width$}{literal:#}  {summary}\n");
        }
    }
    text += &format!("\n{header}Options:{header:#}\n{{options}}\n");
    text + "\n`zot help COMMAND` describes a command. To try the registry, run `zot serve`."
}

fn first_sentence(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    about.split(". ").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::command::ZotArguments;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = ZotArguments::command();
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}

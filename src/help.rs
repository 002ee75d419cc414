//! The text of `zot --help`. clap cannot group subcommands, so a template lists them.

use clap::{Command, Subcommand};

/// The headings with their commands, as in the reference of the command line.
pub(crate) const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Server and configuration",
        &["serve", "init", "user", "verify", "doctor", "ready", "schema", "completions"],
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
    (
        "Garbage collection, retention and tags",
        &["gc", "retention", "in-use", "verify-feature", "tags"],
    ),
    ("Mirroring and replication", &["sync", "mirror-config", "replication"]),
    ("Scanning and pull policies", &["scan", "rules"]),
    ("Cluster", &["cluster"]),
];

/// Returns the template for [`Command::help_template`].
pub(crate) fn template<C: Subcommand>() -> String {
    let program = C::augment_subcommands(Command::new("zot"));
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

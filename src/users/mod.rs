//! `zot user`: manages the users in the htpasswd file of a configuration. A running registry
//! reloads that file by itself.

mod htpasswd;
mod password;

pub(crate) use password::Password;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use zot_config::Config;
use zot_process::{escape, output};

use htpasswd::HtpasswdLines;

/// Ends the report of a change, because a login that follows at once may fail.
const DELAY: &str = ". A running registry applies this within two seconds.";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Print the names of all users.
    List {
        /// The configuration file of the registry.
        #[arg(value_name = "CONFIG")]
        config: PathBuf,
    },
    /// Add a user. Creates the htpasswd file if it is missing.
    Add(PasswordArguments),
    /// Change the password of a user.
    Passwd(PasswordArguments),
    /// Remove a user. Their roles in projects stay with the name: see `zot member remove`.
    Remove(UserArguments),
}

/// A user of a registry.
#[derive(Debug, Args)]
pub(crate) struct UserArguments {
    /// The configuration file of the registry.
    #[arg(value_name = "CONFIG")]
    config: PathBuf,
    /// The name of the user.
    name: String,
}

/// A user, and the source of their new password.
#[derive(Debug, Args)]
pub(crate) struct PasswordArguments {
    #[command(flatten)]
    user: UserArguments,
    /// Read the password from standard input instead of asking for it.
    #[arg(long)]
    password_stdin: bool,
    /// Generate a password, and print it.
    #[arg(long, conflicts_with = "password_stdin")]
    generate: bool,
}

/// Runs a subcommand.
pub(crate) fn run(command: &UserCommand) -> ExitCode {
    let done = match command {
        UserCommand::List { config } => list(config),
        UserCommand::Add(arguments) => add(arguments),
        UserCommand::Passwd(arguments) => change_password(arguments),
        UserCommand::Remove(arguments) => remove(arguments),
    };
    done.map_or_else(|error| output::failed(&error), |()| ExitCode::SUCCESS)
}

fn list(config: &Path) -> anyhow::Result<()> {
    let file = htpasswd_file(config)?;
    ensure!(file.exists(), "`{}` does not exist: `zot user add` creates it", file.display());
    let lines = HtpasswdLines::read(&file)?;
    let names: String = lines.users().into_iter().map(|name| escape::line(name) + "\n").collect();
    output::print(&names).context("write the result")
}

fn add(arguments: &PasswordArguments) -> anyhow::Result<()> {
    let UserArguments { config, name } = &arguments.user;
    validate_name(name)?;
    let file = htpasswd_file(config)?;
    set_password(arguments, &file, &|lines| {
        ensure!(
            !lines.users().contains(name.as_str()),
            "user `{name}` exists in `{}`: `zot user passwd` changes the password",
            file.display()
        );
        Ok(())
    })?;
    output::print_stderr(format_args!("Added {name} to {}{DELAY}", file.display()));
    Ok(())
}

fn change_password(arguments: &PasswordArguments) -> anyhow::Result<()> {
    let UserArguments { config, name } = &arguments.user;
    let file = htpasswd_file(config)?;
    set_password(arguments, &file, &|lines| require_user(lines, name, &file))?;
    output::print_stderr(format_args!(
        "Changed the password of {name} in {}{DELAY}",
        file.display()
    ));
    Ok(())
}

fn remove(UserArguments { config, name }: &UserArguments) -> anyhow::Result<()> {
    let (settings, file) = load(config)?;
    htpasswd::edit(&file, &|lines| {
        require_user(lines, name, &file)?;
        lines.remove(name);
        Ok(())
    })?;
    output::print_stderr(format_args!("Removed {name} from {}{DELAY}", file.display()));
    if is_administrator(&settings, name)
        && !HtpasswdLines::read(&file)?.users().iter().any(|user| is_administrator(&settings, user))
    {
        output::print_stderr(format_args!(
            "Warning: {name} was the last administrator in this file. Add the user again with \
             `zot user add`, or name another in `http.accessControl.adminPolicy`."
        ));
    }
    Ok(())
}

fn is_administrator(config: &Config, name: &str) -> bool {
    config.http.access_control.as_ref().is_some_and(|access| {
        let groups = access.admin_policy.groups.iter().filter_map(|group| access.groups.get(group));
        let members = groups.flat_map(|group| &group.users);
        access.admin_policy.users.iter().chain(members).any(|user| user == name)
    })
}

/// Stores a new password if the file passes `check`: before the user types it, and again under the
/// lock.
fn set_password(
    arguments: &PasswordArguments,
    file: &Path,
    check: &dyn Fn(&HtpasswdLines) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let name = &arguments.user.name;
    check(&HtpasswdLines::read(file)?)?;
    let password = match arguments {
        PasswordArguments { generate: true, .. } => Password::generate(),
        PasswordArguments { password_stdin: true, .. } => Password::from_stdin()?,
        _ => Password::prompt(name)?,
    };
    let hash = password.hash()?;
    htpasswd::edit(file, &|lines| check(lines).map(|()| lines.set(name, &hash)))?;
    if arguments.generate {
        output::print(&format!("{}\n", password.reveal()))
            .context("print the password; `zot user passwd` sets another")?;
    }
    Ok(())
}

fn require_user(lines: &HtpasswdLines, name: &str, file: &Path) -> anyhow::Result<()> {
    ensure!(
        lines.users().contains(name),
        "no user `{name}` in `{}`: `zot user list` shows the names",
        file.display()
    );
    Ok(())
}

/// Refuses a name that would break its line, or that could not log in.
fn validate_name(name: &str) -> anyhow::Result<()> {
    let is_separator = |letter: char| letter == ':' || letter.is_whitespace();
    ensure!(
        !name.is_empty()
            && !name.starts_with('#')
            && !name.contains(is_separator)
            && escape::line(name) == name,
        "invalid user name {name:?}: it must not be empty, begin with `#`, or contain `:`, spaces or control characters"
    );
    ensure!(
        !name.starts_with("robot+"),
        "names that begin with `robot+` belong to robot accounts: see `zot robot create`"
    );
    Ok(())
}

fn htpasswd_file(config: &Path) -> anyhow::Result<PathBuf> {
    load(config).map(|(_, file)| file)
}

/// Returns a configuration with the path of its htpasswd file.
fn load(config: &Path) -> anyhow::Result<(Config, PathBuf)> {
    let loaded = Config::load(config).context("read the registry's configuration file")?;
    let htpasswd = loaded.config.http.auth.htpasswd.clone().with_context(|| {
        format!(
            "`{}` has no `http.auth.htpasswd.path`: set it, or write a configuration with `zot init`",
            config.display()
        )
    })?;
    Ok((loaded.config, htpasswd.path))
}

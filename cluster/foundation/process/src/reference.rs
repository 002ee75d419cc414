//! The man pages and shell completions that packages install with a binary.

use std::{fs, io, path::PathBuf, process::ExitCode};

use anyhow::Context as _;
use clap::Subcommand;
use clap_complete::Shell;

use crate::output;

/// The commands that generate man pages and shell completions.
#[derive(Debug, Subcommand)]
pub enum ReferenceCommand {
    /// Print a shell completion script. For bash, for example: source <(zot completions bash)
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the man pages of all commands to a directory.
    #[command(hide = true)]
    Manual {
        /// The directory, which is created if it is missing.
        directory: PathBuf,
    },
}

impl ReferenceCommand {
    /// Generates them for this command line.
    pub fn run(self, mut program: clap::Command) -> ExitCode {
        let name = program.get_name().to_owned();
        let done = match self {
            Self::Completions { shell } => {
                // A shell that has read enough closes the pipe, which is no failure.
                clap_complete::generate(shell, &mut program, name, &mut io::stdout());
                Ok(())
            }
            Self::Manual { directory } => fs::create_dir_all(&directory)
                .and_then(|()| clap_mangen::generate_to(program, &directory))
                .with_context(|| format!("write manual pages to {}", directory.display())),
        };
        done.map_or_else(|error| output::failed(&error), |()| ExitCode::SUCCESS)
    }
}

//! A new password: generated, typed or piped in.

use std::io::{self, IsTerminal as _, Read as _};

use anyhow::{Context as _, ensure};
use console::Term;
use rand::distr::{Alphanumeric, SampleString as _};

/// About 143 bits. Letters and digits need no quoting in a shell or a URL.
const GENERATED_LENGTH: usize = 24;

/// bcrypt ignores what follows, so the registry refuses longer passwords.
const BYTES_MAX: usize = 72;

/// The lowest cost that OWASP recommends. The registry pays it for every wrong password too.
const BCRYPT_COST: u32 = 10;

/// The registry takes a password with one of these for an API key or a robot's secret.
const RESERVED_PREFIXES: [&str; 2] = ["zak_", "zrs_"];

/// A password that the registry accepts at a login.
pub(crate) struct Password(String);

impl Password {
    pub(crate) fn generate() -> Self {
        Self(Alphanumeric.sample_string(&mut rand::rng(), GENERATED_LENGTH))
    }

    /// Reads standard input, without the line break at its end.
    pub(super) fn from_stdin() -> anyhow::Result<Self> {
        let mut text = String::new();
        let mut input = io::stdin().take(4096);
        input.read_to_string(&mut text).context("read the password from standard input")?;
        Self::new(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Asks twice on the terminal, without echo.
    pub(super) fn prompt(user: &str) -> anyhow::Result<Self> {
        let terminal = Term::stderr();
        ensure!(
            io::stdin().is_terminal() && terminal.is_term(),
            "no terminal to ask for the password: use `--password-stdin` or `--generate`"
        );
        let read = |question: &str| {
            let typed = terminal.write_str(question).and_then(|()| terminal.read_secure_line());
            typed.context("read the password")
        };
        let password = Self::new(read(&format!("New password for {user}: "))?)?;
        ensure!(read("Repeat it: ")? == password.0, "the passwords differ; nothing was changed");
        Ok(password)
    }

    fn new(text: String) -> anyhow::Result<Self> {
        ensure!(!text.is_empty(), "the password is empty");
        ensure!(text.len() <= BYTES_MAX, "the password is longer than {BYTES_MAX} bytes");
        ensure!(
            !text.contains(char::is_control),
            "the password has several lines or a control character"
        );
        for prefix in RESERVED_PREFIXES {
            ensure!(
                !text.starts_with(prefix),
                "the password begins with `{prefix}`, which marks API keys and robots' secrets"
            );
        }
        Ok(Self(text))
    }

    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }

    /// Returns a hash in the format of `htpasswd -B`.
    pub(crate) fn hash(&self) -> anyhow::Result<String> {
        let hash = bcrypt::hash_with_result(&self.0, BCRYPT_COST).context("hash the password")?;
        Ok(hash.format_for_version(bcrypt::Version::TwoY))
    }
}

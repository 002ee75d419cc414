//! A registry in one directory, without a hand-written configuration: `zot serve` without a file,
//! and `zot init`. Both use the same [directory layout](directory), so `zot init` adds logins to a
//! registry and keeps its images.

mod certificate;
mod config_text;
mod directory;
mod generated;
mod init;
mod new_files;
mod serve;

pub(crate) use init::{InitArguments, init};
pub(crate) use serve::{ServeFlags, serve, serve_file};

use std::net::IpAddr;

use zot_config::extensions::HostPattern;

/// zot's and Distribution's 5000 belongs to AirPlay on macOS.
const HTTP_PORT: u16 = 8080;

/// Parses the value of `--mirror` into an entry of `extensions.sync.registries[].hosts`.
fn parse_mirror(text: &str) -> Result<String, String> {
    let host = text.trim_end_matches('/');
    HostPattern::parse(host).map(|_| host.to_owned()).map_err(|reason| format!("it {reason}"))
}

/// Returns the upstreams of `before` that `now` lacks, however they are spelled.
fn dropped_mirrors(mut before: Vec<String>, now: &[String]) -> Vec<String> {
    before.retain(|old| now.iter().all(|new| HostPattern::parse(new) != HostPattern::parse(old)));
    before
}

/// Parses the value of `--address`.
fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    let text = if text == "localhost" { "127.0.0.1" } else { text };
    text.trim_start_matches('[')
        .trim_end_matches(']')
        .parse()
        .map_err(|_| "write an IP address without a port, such as 0.0.0.0")
}

/// Quotes a word for a POSIX shell, so that users can paste the commands that we print.
fn shell_word(word: &str) -> String {
    if word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-:".contains(letter)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

//! zot's published configuration files from several dates, all of which this registry accepts.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;
use zot_tests::{needs, repository, sandbox};

/// A date, and the smallest number of its files that must be accepted.
const ACCEPTED: [(&str, usize); 3] = [("2023-11", 25), ("2024-03", 25), ("2026-08", 39)];

/// Parts of the names of files that are not configurations.
const OTHERS: [&str; 4] = ["-credentials", "sync-auth", "sessionKeys", "sync-oauth2-"];

/// Directories on the machines for which the files were written. `/tmp` comes first, because this
/// machine's directory is there.
const FOREIGN: [&str; 6] = ["/tmp", "/path/to", "/etc/zot", "/config", "/data", "/home/user"];

/// Returns the directory with zot's example files by date. They are not part of this repository.
pub(crate) fn examples() -> PathBuf {
    needs::tools();
    let directory = repository().join("../shared/zot-examples");
    if !directory.is_dir() {
        needs::missing("zot's example files are not in ../shared/zot-examples");
    }
    directory
}

/// A directory with the files that the configurations name: certificates, passwords and
/// credentials.
struct Machine {
    directory: TempDir,
}

impl Machine {
    fn new(published: &Path) -> Self {
        let directory = TempDir::new().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        for (name, content) in [
            ("test/data/server.cert", certificate.as_str()),
            ("test/data/server.key", &key),
            ("test/data/ca.crt", &certificate),
            (
                "test/data/htpasswd",
                "alice:$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.\n",
            ),
            ("auth.crt", &certificate),
            ("zotpasswd", ""),
            ("zot-test-htpasswd", ""),
            ("credentials.json", r#"{"bindDN": "cn=zot", "bindPassword": "secret"}"#),
            ("examples/sync-oauth2-assertion.jwt", "a.b.c"),
            ("examples/sync-oauth2-client-secret", "secret"),
            ("gcs-credentials.json", "{}"),
            ("examples/sync-oauth2-signing-key.pem", &key),
        ] {
            let file = directory.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, content).unwrap();
        }
        for file in files(published).into_iter().filter(|file| !is_configuration(file)) {
            fs::write(
                directory.path().join("examples").join(file.file_name().unwrap()),
                fs::read(file).unwrap(),
            )
            .unwrap();
        }
        fs::create_dir(directory.path().join("certs")).unwrap();
        Self { directory }
    }

    /// Returns the registry's errors for a file, one per line, after its directories were replaced
    /// by this machine's.
    fn problems(&self, file: &Path) -> Vec<String> {
        let here = self.directory.path().to_str().unwrap();
        let text = FOREIGN.iter().fold(fs::read_to_string(file).unwrap(), |text, foreign| {
            text.replace(&format!("\"{foreign}/"), &format!("\"{here}/"))
                .replace(&format!("\"{foreign}\""), &format!("\"{here}/root\""))
        });
        let name = file.file_name().unwrap();
        fs::write(self.directory.path().join(name), text).unwrap();
        let output = sandbox::command()
            .current_dir(here)
            .args(["verify", "--offline"])
            .arg(name)
            .output()
            .unwrap();
        let told = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.success(), told.is_empty(), "{}: {told}", file.display());
        // If there are several lines, the first one is a heading.
        told.lines().skip(usize::from(told.lines().count() > 1)).map(str::to_owned).collect()
    }
}

fn is_configuration(file: &Path) -> bool {
    let name = file.file_name().unwrap().to_str().unwrap();
    (name.ends_with(".json") || name.ends_with(".yaml"))
        && !OTHERS.iter().any(|other| name.contains(other))
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let (folders, mut files): (Vec<PathBuf>, _) = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .partition(|path| path.is_dir());
    files.extend(folders.iter().flat_map(|folder| self::files(folder)));
    files
}

#[test]
#[ignore = "needs zot's example files"]
fn every_published_file_is_accepted() {
    let published = examples();
    let (mut wrong, mut accepted, mut known) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for (date, _) in ACCEPTED {
        let folder = published.join(date);
        let machine = Machine::new(&folder);
        for file in files(&folder).into_iter().filter(|file| is_configuration(file)) {
            // Most files differ between the dates only in the version, if at all.
            let text = fs::read_to_string(&file)
                .unwrap()
                .replace("1.1.0-dev", "1.1.1")
                .replace("1.1.0", "1.1.1");
            let problems: &Vec<String> =
                known.entry(text).or_insert_with(|| machine.problems(&file));
            *accepted.entry(date).or_insert(0) += usize::from(problems.is_empty());
            wrong.extend(problems.iter().map(|problem| {
                format!("{}: {problem}", file.strip_prefix(&published).unwrap().display())
            }));
        }
    }
    zot_tests::print_note(&format!("accepted of zot's published files: {accepted:?}"));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(ACCEPTED.iter().all(|(date, least)| accepted[date] >= *least), "{accepted:?}");
}

//! Images under the names of public ones, which tests without a network cannot download. They
//! contain the same programs, copied from this machine.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use zot_tests::needs;

use super::engine::Engine;
use crate::program::{build_directory, built_zot, locate};

/// Builds all images that `compose.yaml` and the Dockerfile pull from a registry, and then our
/// image from the Dockerfile.
pub(super) async fn make_images(engine: &Engine, scratch: &Path) {
    let services = [load_balancer(scratch), s3(scratch), postgres(scratch)];
    for image in services.into_iter().chain([rust(scratch)]) {
        image.make(engine).await;
    }
    make_our_image(engine, scratch).await;
    // The image that compiles the programs itself, as far as a test has time for it.
    let dockerfile = super::deploy().join("Dockerfile");
    engine.build("skeleton", &dockerfile, &stage("skeleton"), &super::deploy().join("..")).await;
}

/// Builds `localhost/zot` with the binary under test.
pub(super) async fn make_our_image(engine: &Engine, scratch: &Path) {
    for image in [debian(scratch), trivy(scratch)] {
        image.make(engine).await;
    }
    let programs = scratch.join("programs");
    fs::create_dir(&programs).expect("a directory");
    // Symbols are much of a binary's size, and slow down all that the engine does with the image.
    let stripped =
        Command::new(locate("strip")).arg("-o").arg(programs.join("zot")).arg(built_zot()).status();
    assert!(stripped.expect("strip runs").success(), "zot is built");
    let dockerfile = super::deploy().join("Dockerfile");
    engine.build("localhost/zot", &dockerfile, &stage("prebuilt"), &programs).await;
}

/// Builds `registry:2` with Debian's Distribution.
pub(super) async fn make_distribution(engine: &Engine, scratch: &Path) {
    let image = Image::of(scratch, "registry:2").with_programs(&["docker-registry"]);
    symlink("docker-registry", image.tree.join("usr/bin/registry")).expect("a link");
    image.add(&super::deploy().join("distribution/default2.yml"), "config.yml");
    image.says(r#"CMD ["registry", "serve", "/config.yml"]"#).make(engine).await;
}

/// The options that build a stage. No stand-in has the digest that the Dockerfile pins.
fn stage(name: &str) -> String {
    format!("--target {name} --build-arg TRIVY_IMAGE={TRIVY}")
}

const TRIVY: &str = "localhost/trivy:stand-in";

fn load_balancer(scratch: &Path) -> Image {
    let image = Image::of(scratch, "haproxy:3.0").with_programs(&["haproxy", "bash"]);
    image
        .says(r#"CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]"#)
        .says("USER 99")
}

fn s3(scratch: &Path) -> Image {
    let image = Image::of(scratch, "chrislusf/seaweedfs:4.48").with_programs(&["wget"]);
    image.add(&installed("py/bin/weed"), "usr/bin/weed");
    image.says(r#"ENTRYPOINT ["weed"]"#)
}

/// Makes the database at its first start, like the official image.
const POSTGRES: &str = r#"#!/bin/sh
set -e
data=/var/lib/postgresql/data
if [ ! -f $data/PG_VERSION ]; then
  initdb -D $data -U "$POSTGRES_USER" --auth=trust --locale=C -E UTF8 --no-sync
  echo 'host all all all trust' >>$data/pg_hba.conf
  echo "CREATE DATABASE $POSTGRES_DB" | postgres --single -D $data postgres
fi
exec postgres -D $data -c 'listen_addresses=*' -c unix_socket_directories=
"#;

fn postgres(scratch: &Path) -> Image {
    let image = Image::of(scratch, "postgres:17-bookworm").with_programs(&["sh", "chown"]);
    let programs = zot_services::postgres::programs();
    let version = programs.parent().expect("a directory of the version");
    let shared = Path::new("/usr/share/postgresql").join(version.file_name().expect("a version"));
    for directory in [version, &shared] {
        image.add(directory, &directory.display().to_string()[1..]);
    }
    fs::write(image.tree.join("start"), POSTGRES).expect("a script");
    fs::create_dir_all(image.tree.join("var/lib/postgresql/data")).expect("a directory");
    fs::write(image.tree.join("etc/passwd"), "root:x:0:0::/:\npostgres:x:999:999::/:\n")
        .expect("a file");
    image
        .says("RUN chown 999:999 /var/lib/postgresql/data")
        .says(&format!("ENV PATH={}:/usr/bin", programs.display()))
        .says("USER 999:999")
        .says(r#"ENTRYPOINT ["sh", "/start"]"#)
}

/// The base of our image. It already has the packages that the Dockerfile installs, so the package
/// manager has nothing to do.
fn debian(scratch: &Path) -> Image {
    let image = Image::of(scratch, "debian:bookworm-slim")
        .with_programs(&["sh", "rm", "install", "ln", "sleep", "true"]);
    image.add(Path::new("/etc/ssl/certs/ca-certificates.crt"), "etc/ssl/certs/ca-certificates.crt");
    symlink("true", image.tree.join("usr/bin/apt-get")).expect("a link");
    image.add_libraries(&[built_zot()]);
    image
}

fn trivy(scratch: &Path) -> Image {
    let image = Image::of(scratch, TRIVY);
    image.add(&locate("trivy"), "usr/local/bin/trivy");
    image
}

/// The compiler's image, with what the Dockerfile runs before the compiler.
fn rust(scratch: &Path) -> Image {
    Image::of(scratch, "rust:1.95-bookworm")
        .with_programs(&["sh", "find", "mkdir", "dirname", "cp"])
}

/// Returns a file that `tests/install/run` installed.
fn installed(name: &str) -> PathBuf {
    let path = build_directory().join("services").join(name);
    if !path.exists() {
        needs::missing(format!("{} is not installed", path.display()));
    }
    path
}

/// An image that is being built.
struct Image {
    name: &'static str,
    dockerfile: String,
    tree: PathBuf,
}

impl Image {
    fn of(scratch: &Path, name: &'static str) -> Self {
        let tree = scratch.join(name.replace(['/', ':'], "-"));
        fs::create_dir_all(tree.join("usr/bin")).expect("a directory");
        fs::create_dir(tree.join("tmp")).expect("a directory");
        symlink("usr/bin", tree.join("bin")).expect("a link");
        fs::create_dir(tree.join("etc")).expect("a directory");
        fs::write(tree.join("etc/passwd"), "root:x:0:0::/:/bin/sh\n").expect("a file");
        Self { name, dockerfile: "FROM scratch\nCOPY . /\n".to_owned(), tree }
    }

    /// Adds programs and their libraries.
    fn with_programs(self, names: &[&str]) -> Self {
        for name in names {
            self.add(&locate(name), &format!("usr/bin/{name}"));
        }
        self
    }

    /// Adds an instruction.
    fn says(mut self, instruction: &str) -> Self {
        self.dockerfile.extend([instruction, "\n"]);
        self
    }

    /// Adds a file or directory with all libraries that it needs.
    fn add(&self, from: &Path, to: &str) {
        let mut linked = Vec::new();
        copy(from, &self.tree.join(to), &mut linked);
        self.add_libraries(&linked);
    }

    fn add_libraries(&self, linked: &[PathBuf]) {
        // ldd fails for files without libraries, but still lists those of the other files.
        let output = Command::new(locate("ldd")).args(linked).output().expect("ldd runs");
        for library in String::from_utf8_lossy(&output.stdout)
            .split_whitespace()
            .filter(|word| word.starts_with("/lib") && !word.ends_with(':'))
        {
            let to = self.tree.join(library.trim_start_matches('/'));
            if !to.exists() {
                copy(Path::new(library), &to, &mut Vec::new());
            }
        }
    }

    async fn make(self, engine: &Engine) {
        let dockerfile = self.tree.with_extension("Dockerfile");
        fs::write(&dockerfile, &self.dockerfile).expect("a Dockerfile");
        engine.build(self.name, &dockerfile, "", &self.tree).await;
    }
}

/// PostgreSQL's compiler for queries, which is optional and five times as large as the rest.
const UNUSED: [&str; 2] = ["bitcode", "llvmjit.so"];

/// Copies files and follows links. Collects the files that may need libraries.
fn copy(from: &Path, to: &Path, linked: &mut Vec<PathBuf>) {
    if UNUSED.iter().any(|name| from.ends_with(name)) {
        return;
    }
    if from.is_dir() {
        for entry in fs::read_dir(from).expect("a directory").map(|entry| entry.expect("an entry"))
        {
            copy(&entry.path(), &to.join(entry.file_name()), linked);
        }
    } else if from.is_file() {
        fs::create_dir_all(to.parent().expect("a parent")).expect("a directory");
        fs::copy(from, to).expect("a copy");
        if !from.starts_with("/usr/share") {
            linked.push(from.to_owned());
        }
    }
}

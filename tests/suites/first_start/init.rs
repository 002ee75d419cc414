//! `zot init`.

use std::{
    env, fs,
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::Path,
    process::Command,
};

use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, pem::PemObject as _},
    server::ParsedCertificate,
};
use zot_services::port;
use zot_tests::{Client, Image, Sandbox, client::Trust, sandbox};

use super::{Home, Started};

const UPLOADS: &str = "/v2/team-a/app/blobs/uploads/";

#[tokio::test]
async fn the_administrator_creates_a_project_in_which_its_owner_can_push() {
    let home = Home::new();
    let (_, password) = home.init(&[]);
    assert_eq!([home.mode("config.yaml"), home.mode("htpasswd")], [0o600; 2]);
    assert!(!(home.read("config.yaml") + &home.read("htpasswd")).contains(&password));
    assert!(!home.run(&["verify", "config.yaml"]).contains("warn"));
    let alice = home.run(&["user", "add", "config.yaml", "alice", "--generate"]);

    let registry = Started::ready(home.command(&["serve", "config.yaml"])).await;
    let (client, url) = (registry.client(), registry.url());
    assert!(url.starts_with("http://127.0.0.1:"), "{url}");
    assert!(registry.log().lines().all(|line| line.contains(" INF")), "{}", registry.log());
    client.get("/v2/").await.expect(401);
    client.post(UPLOADS).basic("alice", alice.trim()).await.expect(403);
    let login = ["--registry", &url, "--login", "admin", "--password-stdin"];
    let create = [&["project", "create", "team-a", "--owner", "alice"][..], &login].concat();
    let created = home.run_with(&create, &password);
    assert_eq!(created.code, Some(0), "{created:?}");
    client.post(UPLOADS).basic("alice", alice.trim()).await.expect(202);
}

#[tokio::test]
async fn the_printed_command_starts_it_from_anywhere_whatever_the_directory_is_called() {
    const NAME: &str = r#"it's "a": #1 $HOME `id` \n {é}"#;
    let home = Home::new();
    let (output, password) = home.init(&[&format!("new/../{NAME}/")]);
    let line = output.lines().find(|line| line.starts_with("  zot serve ")).unwrap();
    let zot = sandbox::command();
    let programs = Path::new(zot.get_program()).parent().unwrap().display();
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("exec {line}")).current_dir("/");
    shell.env("PATH", format!("{programs}:{}", env::var("PATH").unwrap()));
    let registry = Started::ready(shell).await;
    registry.client().post(UPLOADS).basic("admin", &password).await.expect(202);
    assert!(home.path(NAME).join("data/_zot").is_dir());
}

#[tokio::test]
async fn the_certificate_is_valid_for_its_host_and_for_loopback() {
    let home = Home::new();
    let (output, password) = home.init(&["--tls", "Registry.Example", "--address", "127.0.0.1"]);
    assert_eq!([home.mode("tls/server.key"), home.mode("tls/ca.crt")], [0o600, 0o644]);
    assert!(!home.run(&["verify", "config.yaml"]).contains("warn"));

    let registry = Started::ready(home.command(&["serve", "config.yaml"])).await;
    let url = registry.url();
    let port = url.strip_prefix("https://registry.example:").unwrap();
    let ca = home.path("tls/ca.crt").display().to_string();
    let docker = format!("sudo cp {ca} /etc/docker/certs.d/registry.example:{port}/ca.crt\n");
    let oras = format!("oras login --ca-file {ca} -u admin registry.example:{port}\n");
    assert!(output.contains(&docker) && output.contains(&oras), "{output}");
    let trust = Trust { authority: home.read("tls/ca.crt"), ..Trust::default() };
    for host in ["localhost", "127.0.0.1"] {
        let client = Client::https(&format!("https://{host}:{port}"), &trust);
        client.get("/v2/").basic("admin", &password).await.expect(200);
    }

    let certificate = CertificateDer::from_pem_file(home.path("tls/server.cert")).unwrap();
    let certificate = ParsedCertificate::try_from(&certificate).unwrap();
    let is_valid_for =
        |name: &str| verify_server_name(&certificate, &name.try_into().unwrap()).is_ok();
    assert_eq!(["registry.example", "::1", "other.example"].map(is_valid_for), [true, true, false]);
}

#[test]
fn it_listens_beyond_loopback_only_for_a_public_host_or_when_told_to() {
    for (arguments, address, is_warned) in [
        (["--tls", "localhost"], "127.0.0.1", false),
        (["--tls", "::1"], "::1", false),
        (["--tls", "2001:db8::1"], "::", false),
        (["--tls", "192.0.2.1"], "0.0.0.0", false),
        (["--address", "0.0.0.0"], "0.0.0.0", true),
    ] {
        let home = Home::new();
        let (output, _) = home.init(&arguments);
        assert!(home.read("config.yaml").contains(&format!("  address: \"{address}\"\n")));
        assert_eq!(output.contains("clear text"), is_warned, "{output}");
    }
}

#[tokio::test]
async fn it_keeps_the_images_of_a_registry_that_had_no_file() {
    let home = Home::new();
    let open = home.serve(&["--dir", "registry"]).await;
    open.client().push_image("app", "v1", &Image::small(1)).await;
    open.stop().await;
    let (output, password) = home.init(&["registry"]);
    assert!(output.contains("Kept the images"), "{output}");
    assert!(!home.path("registry/generated.yaml").exists());
    let registry = Started::ready(home.command(&["serve", "registry/config.yaml"])).await;
    registry.client().get_manifest("app", "v1").await.expect(401);
    registry.client().get_manifest("app", "v1").basic("admin", &password).await.expect(200);
}

#[tokio::test]
async fn it_overwrites_nothing_and_leaves_nothing_after_a_failure() {
    for (existing, message) in [
        ("config.yaml", "overwrites nothing"),
        ("htpasswd", "overwrites nothing"),
        ("tls/server.key", "overwrites nothing"),
        ("tls", "create `"),
        ("data/measurements", "has files of another program"),
    ] {
        let home = Home::new();
        fs::create_dir_all(home.path(existing).parent().unwrap()).unwrap();
        fs::write(home.path(existing), "mine").unwrap();
        let before = home.content();
        home.refuses(&["init", "--tls", "localhost"], message).await;
        assert_eq!(home.content(), before, "{existing}");
    }

    let home = Home::new();
    for host in ["https://registry.example", "registry.example:8443", "0.0.0.0", ""] {
        home.refuses(&["init", "new", "--tls", host], "--tls <HOST>").await;
    }
    // All files are written by the time that nobody can read the password. Unlike a pipe, a socket
    // is closed even while a child of another test has a copy of its other end.
    let (output, _peer) = UnixStream::pair().unwrap();
    output.shutdown(Shutdown::Write).unwrap();
    let mut command = home.command(&["init", "new/registry", "--tls", "localhost"]);
    let failed = command.stdout(OwnedFd::from(output)).output().unwrap();
    assert!(String::from_utf8_lossy(&failed.stderr).contains("print the password"), "{failed:?}");
    assert_eq!(home.content(), []);
}

#[test]
fn the_printed_host_is_the_listen_address_and_is_in_the_certificate() {
    for (arguments, host) in [
        (&["--tls", "localhost", "--address", "127.0.0.2"][..], "127.0.0.2"),
        (&["--tls", "127.0.0.3"], "127.0.0.3"),
        (&["--tls", "::1", "--address", "127.0.0.1"], "127.0.0.1"),
    ] {
        let home = Home::new();
        let (output, _) = home.init(arguments);
        assert!(output.contains(&format!("docker login -u admin {host}:")), "{output}");
        assert!(home.read("config.yaml").contains(&format!("  address: \"{host}\"\n")));
        let certificate = CertificateDer::from_pem_file(home.path("tls/server.cert")).unwrap();
        let certificate = ParsedCertificate::try_from(&certificate).unwrap();
        verify_server_name(&certificate, &host.try_into().unwrap()).unwrap();
    }
}

#[tokio::test]
async fn a_copied_or_moved_directory_uses_its_own_files() {
    let home = Home::new();
    let open = home.serve(&["--dir", "first"]).await;
    open.client().push_image("app", "v1", &Image::small(1)).await;
    open.stop().await;
    fs::rename(home.path("first"), home.path("original")).unwrap();
    assert!(home.run(&["scrub", "original/generated.yaml"]).contains("app"));
    let (_, password) = home.init(&["original"]);
    let mut copy = Command::new("cp");
    assert!(
        copy.arg("-a")
            .args(["original", "copy"].map(|it| home.path(it)))
            .status()
            .unwrap()
            .success()
    );

    let outside_the_copy = || {
        let mut content = home.content();
        content.retain(|(path, _)| !path.starts_with(home.path("copy")));
        content
    };
    let before = outside_the_copy();
    home.run(&["user", "add", "copy/config.yaml", "alice", "--generate"]);
    let staging = Started::ready(home.command(&["serve", "copy/config.yaml"])).await;
    staging.client().delete("/v2/app/manifests/v1").basic("admin", &password).await.expect(202);
    staging.stop().await;
    assert!(outside_the_copy() == before, "the copy changed the original");
    assert!(!home.path("first").exists());
}

#[tokio::test]
async fn the_generated_file_of_a_running_registry_stays_but_cannot_be_served_again() {
    let home = Home::new();
    let open = home.serve(&["--dir", "registry"]).await;
    home.refuses(&["serve", "registry/generated.yaml"], "another `zot serve`").await;
    home.init(&["registry"]);
    home.run(&["ready", "registry/generated.yaml"]);
    open.stop().await;
    home.refuses(&["serve", "registry/generated.yaml"], "has a configuration file").await;

    Started::ready(home.command(&["serve", "registry/config.yaml"])).await.stop().await;
    fs::remove_file(home.path("registry/config.yaml")).unwrap();
    home.refuses(&["serve", "registry/generated.yaml"], "need a login").await;
}

#[tokio::test]
async fn it_keeps_the_mirrors_of_the_last_start_unless_it_gets_others() {
    let upstream = Sandbox::start().await;
    let url = upstream.url();
    for (flags, verb) in [(&[][..], "Kept"), (&["--mirror", "other.invalid"], "Dropped")] {
        let home = Home::new();
        home.serve(&["--dir", ".", "--mirror", &url]).await.stop().await;
        let (output, _) = home.init(flags);
        assert!(output.contains(&format!("{verb} the pull-through cache of {url}")), "{output}");
        assert_eq!(home.read("config.yaml").contains(&format!("[{url:?}]")), flags.is_empty());
    }
}

#[tokio::test]
async fn without_a_directory_both_commands_point_to_the_other_registry() {
    let home = Home::new();
    let _open = home.serve(&[]).await;
    let (output, _) = home.init(&[]);
    assert!(output.contains("still needs no login; to protect it, run `zot init "), "{output}");
    let port = port::free().to_string();
    home.refuses(&["serve", "--port", &port], "run `zot serve config.yaml`").await;
}

//! `zot serve` without a configuration file.

use std::{fs, net::TcpListener};

use zot_services::port;
use zot_tests::{Image, PASSWORDS, Sandbox, sandbox::Signal, wait};

use super::{Home, Started, text};

const IN_HOME: &str =
    if cfg!(target_os = "macos") { "Library/Application Support/zot" } else { ".local/share/zot" };

#[tokio::test]
async fn it_serves_loopback_with_the_web_ui_and_keeps_images_in_the_home_directory() {
    let home = Home::new();
    let registry = home.serve(&[]).await;
    let (log, url) = (registry.log(), registry.url());
    let host = url.strip_prefix("http://").filter(|host| host.starts_with("127.0.0.1:")).unwrap();
    let ready = format!("{url} (registry and web UI). Push with: docker push {host}/NAME:TAG\n");
    assert!(log.ends_with(&ready), "{log}");
    assert!(log.contains(text(&home.path(IN_HOME).join("data"))), "{log}");
    assert!(log.lines().all(|line| line.contains(" INF") && line.len() < 300), "{log}");
    assert_eq!(home.mode(IN_HOME), 0o700);

    registry.client().push_image("app", "v1", &Image::small(1)).await;
    let page = registry.client().get("/image/app").header("accept", "text/html").await.expect(200);
    assert!(page.text().contains("v1"));
    registry.stop().await;
    assert_eq!(home.serve(&[]).await.client().tags("app").await, ["v1"]);
}

#[tokio::test]
async fn xdg_data_home_comes_before_the_home_directory_and_one_of_them_is_needed() {
    let (home, port) = (Home::new(), port::free().to_string());
    let serve = || home.command(&["serve", "--port", &port]);
    let mut command = serve();
    command.env_remove("HOME").env("XDG_DATA_HOME", "relative");
    home.refuses_command(command, "name one with `--dir`").await;
    assert_eq!(home.content(), []);

    let mut command = serve();
    command.env("XDG_DATA_HOME", home.path("xdg"));
    Started::ready(command).await.stop().await;
    assert!(home.path("xdg/zot/data").is_dir() && !home.path(IN_HOME).exists());
}

#[tokio::test]
async fn other_commands_take_the_file_that_it_names_and_a_reload_changes_nothing() {
    let home = Home::new();
    let registry = home.serve(&["--dir", "registry"]).await;
    let log = registry.log();
    let file = log.split_once("the configuration file ").unwrap().1.lines().next().unwrap();
    registry.client().push_image("app", "v1", &Image::small(1)).await;
    registry.process.signal(Signal::HUP);
    wait::until_logged("loaded new configuration", || registry.log()).await;

    home.run(&["ready", file]);
    home.run(&["verify", file]);
    home.run(&["gc", "plan", file]);
    fs::create_dir(home.path("backups")).unwrap();
    home.run(&["backup", file, "backups"]);
    assert_eq!(registry.client().tags("app").await, ["v1"]);
    assert!(registry.log().lines().all(|line| line.contains(" INF")), "{}", registry.log());
    registry.stop().await;
    assert!(home.run(&["scrub", file]).contains("app"));
}

#[tokio::test]
async fn mirrors_shadow_neither_each_other_nor_pushed_images() {
    let (home, upstreams) = (Home::new(), [Sandbox::start().await, Sandbox::start().await]);
    let (first, second) = (upstreams[0].url(), upstreams[1].url() + "/");
    let registry = home.serve(&["--mirror", &first, "--mirror", &second]).await;
    let client = registry.client();
    let own = client.push_image("app", "v1", &Image::small(0)).await;
    for (seed, upstream) in (1..).zip(&upstreams) {
        let digest = upstream.client().push_image("app", "v1", &Image::small(seed)).await;
        let address = upstream.address();
        let by_name = format!("/v2/127.0.0.1_{}/app/manifests/v1", address.port());
        for path in [by_name, format!("/v2/app/manifests/v1?ns={address}")] {
            assert_eq!(client.get(&path).await.expect(200).header("docker-content-digest"), digest);
        }
    }
    assert_eq!(client.get_manifest("app", "v1").await.header("docker-content-digest"), own);

    registry.stop().await;
    let log = home.serve(&["--mirror", &second]).await.log();
    assert_eq!(log.matches(&format!("no longer mirroring {first}: ")).count(), 1, "{log}");
}

#[tokio::test]
async fn an_address_beyond_loopback_gets_a_warning() {
    let home = Home::new();
    let log = home.serve(&["--address", "0.0.0.0"]).await.log();
    assert!(log.contains("everyone who reaches 0.0.0.0:"), "{log}");
}

#[tokio::test]
async fn wrong_flags_are_named_and_create_nothing() {
    let (home, port) = (Home::new(), port::free().to_string());
    for flag in ["--dir=d", "--port=1", "--address=127.0.0.1", "--mirror=a.invalid"] {
        home.refuses(&["serve", "config.json", flag], "cannot be used with").await;
    }
    for (flag, message) in [
        ("--mirror=a.invalid/library", "is not a host"),
        ("--address=127.0.0.1:80", "without a port"),
        ("--address=192.0.2.1", "`--address` must be an address of this machine"),
        ("--dir=a\nb", "control characters"),
    ] {
        home.refuses(&["serve", "--port", &port, flag], message).await;
    }
    assert_eq!(home.content(), []);
}

#[tokio::test]
async fn a_port_or_directory_in_use_names_its_flag_and_leaves_the_running_registry_alone() {
    let home = Home::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().port().to_string();
    home.refuses(&["serve", "--port", &taken], "choose another port with `--port`").await;

    let registry = home.serve(&[]).await;
    let (file, port) = (format!("{IN_HOME}/generated.yaml"), port::free().to_string());
    let before = home.read(&file);
    home.refuses(&["serve", "--port", &port], "its own `--dir`").await;
    assert_eq!(home.read(&file), before);
    registry.stop().await;

    let copy = format!("{IN_HOME}/copy.yaml");
    fs::write(home.path(&copy), before).unwrap();
    let _with_file = Started::ready(home.command(&["serve", &copy])).await;
    home.refuses(&["serve", "--port", &port], "(`--dir`)").await;
}

#[tokio::test]
async fn a_store_that_had_a_login_does_not_become_open() {
    for is_added_by_reload in [false, true] {
        let home = Home::new();
        home.serve(&["--dir", "registry"]).await.stop().await;
        let open = home.read("registry/generated.yaml").replace("${configDir}", "registry");
        let login = format!("http:\n  auth: {{htpasswd: {{path: {PASSWORDS:?}}}}}\n");
        let closed = open.replace("http:\n", &login);
        fs::write(home.path("own.yaml"), if is_added_by_reload { &open } else { &closed }).unwrap();
        let registry = Started::ready(home.command(&["serve", "own.yaml"])).await;
        fs::write(home.path("own.yaml"), &closed).unwrap();
        let client = registry.client();
        wait::until("a login is needed", async || client.get("/v2/").await.status == 401).await;
        registry.stop().await;

        let port = port::free().to_string();
        home.refuses(&["serve", "--port", &port, "--dir", "registry"], "need a login").await;
    }
}

#[tokio::test]
async fn directories_of_others_are_refused_and_left_as_they_are() {
    let (home, port) = (Home::new(), port::free().to_string());
    home.init(&["initialized"]);
    fs::create_dir_all(home.path("project/data/measurements")).unwrap();
    fs::create_dir_all(home.path("store/_zot")).unwrap();
    fs::write(home.path("file"), "").unwrap();
    for directory in ["blobs/data/_blobs", "layouts/data/team/app", "generator"] {
        fs::create_dir_all(home.path(directory)).unwrap();
    }
    fs::write(home.path("layouts/data/team/app/oci-layout"), "{}").unwrap();
    fs::write(home.path("generator/generated.yaml"), "mine: true").unwrap();
    let before = home.content();
    for (directory, message) in [
        ("initialized", "initialized/config.yaml`, or choose another directory with `--dir`"),
        ("project", "has files of another program"),
        ("blobs", "has images, but no registry metadata"),
        ("layouts", "has images, but no registry metadata"),
        ("generator", "was not written by `zot serve`"),
        ("store", "is the store"),
        ("file", "is not a directory"),
    ] {
        home.refuses(&["serve", "--port", &port, "--dir", directory], message).await;
    }
    home.refuses(&["serve", "initialized"], "run `zot serve initialized/config.yaml`").await;
    home.refuses(&["serve", "project"], "run `zot serve --dir project`").await;
    assert_eq!(home.content(), before);
}

#[tokio::test]
async fn it_warns_that_it_ignores_the_configuration_in_the_working_directory() {
    let home = Home::new();
    home.init(&[]);
    let log = home.serve(&[]).await.log();
    assert!(log.contains("to use it, run `zot serve config.yaml`"), "{log}");
}

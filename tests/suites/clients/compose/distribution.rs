//! The image of `deploy/distribution/`, started as Distribution's deployment guide and Helm chart
//! start `registry:2` and `registry:3`.

use std::{fs, os::unix::fs::PermissionsExt as _};

use rcgen::generate_simple_self_signed;
use zot_tests::{PASSWORDS, wait};

use super::{deploy, engine::Engine, stand_in};
use crate::program::Program;

const IMAGE: &str = "localhost/zot:distribution";

/// Starts a container, and waits until a request for `/v2/` has this status.
async fn start(engine: &Engine, curl: &Program, arguments: &str, url: &str, status: &str) {
    engine.run(&format!("run -d {arguments}")).await;
    let line = format!("{} -sk -o /dev/null -w %{{http_code}} {url}/v2/", curl.path().display());
    let responds = async || engine.inside(&line).await.is_ok_and(|said| said.trim() == status);
    wait::until(&format!("{url} responds with {status}"), responds).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_for_distributions_image_work_with_ours() {
    let Some(curl) = Program::find("curl") else { return };
    let Some(engine) = Engine::start().await else { return };
    if stand_in::make_our_image(&engine, curl.home()).await.is_none() {
        return;
    }
    let variant = deploy().join("distribution");
    engine.build(IMAGE, &variant.join("Dockerfile"), "", &variant).await;

    let home = curl.home().display();
    let pair = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    for directory in ["data", "certs"].map(|name| curl.home().join(name)) {
        fs::create_dir(&directory).unwrap();
        fs::set_permissions(directory, fs::Permissions::from_mode(0o700)).unwrap();
    }
    fs::write(curl.home().join("certs/domain.crt"), pair.cert.pem()).unwrap();
    fs::write(curl.home().join("certs/domain.key"), pair.signing_key.serialize_pem()).unwrap();
    let passwords = format!("-v {PASSWORDS}:/auth/htpasswd:ro");
    let auth = format!(
        "{passwords} -e REGISTRY_AUTH=htpasswd -e REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd"
    );
    let guide = format!(
        "--name guide -p 443:443 -v {home}/data:/var/lib/registry -v {home}/certs:/certs {auth} -e REGISTRY_HTTP_ADDR=0.0.0.0:443 \
         -e REGISTRY_HTTP_TLS_CERTIFICATE=/certs/domain.crt -e REGISTRY_HTTP_TLS_KEY=/certs/domain.key {IMAGE}"
    );
    start(&engine, &curl, &guide, "https://localhost", "401").await;
    let upload = "-sfk -u alice:secret -X POST https://localhost/v2/app/blobs/uploads/";
    engine.inside(&format!("{} {upload}", curl.path().display())).await.unwrap();
    let collect = "bin/registry garbage-collect -m /etc/docker/registry/config.yml";
    assert!(engine.run(&format!("exec guide {collect}")).await.contains("Nothing was removed"));
    assert!(
        engine.run(&format!("run --rm {IMAGE} {collect}")).await.contains("Nothing was removed")
    );

    // A file with passwords must count at the path of either release.
    let file =
        "version: 0.1\nstorage: filesystem\nauth: {htpasswd: {realm: r, path: /auth/htpasswd}}\n";
    fs::write(curl.home().join("config.yml"), file).unwrap();
    let chart = format!(
        "--user 1000:1000 --read-only --cap-drop ALL --entrypoint /bin/registry {IMAGE} serve /etc/distribution/config.yml"
    );
    let mount = |path: &str| format!("{passwords} -v {home}/config.yml:{path}/config.yml");
    for (port, arguments, status) in [
        (5000, IMAGE.to_owned(), "200"),
        (5001, format!("{} {IMAGE}", mount("/etc/docker/registry")), "401"),
        (5002, format!("{} {chart}", mount("/etc/distribution")), "401"),
        // The usual image follows the variables too, as long as it has its default configuration.
        (5003, format!("{auth} localhost/zot"), "401"),
    ] {
        let url = format!("http://localhost:{port}");
        start(&engine, &curl, &format!("-p {port}:5000 {arguments}"), &url, status).await;
    }
}

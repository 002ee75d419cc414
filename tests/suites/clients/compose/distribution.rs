//! The images of `deploy/distribution/`, started as Distribution's deployment guide and Helm chart
//! start `registry:2` and `registry:3`.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::Command,
};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;
use zot_tests::{PASSWORDS, wait};

use super::{deploy, engine::Engine, stand_in};
use crate::program::Program;

const RELEASE_2: &str = "localhost/zot:distribution2";
const RELEASE_3: &str = "localhost/zot:distribution3";

/// A user whose password is `secret`, as `htpasswd -Bbn` prints it.
const ALICE: &str = "alice:$2y$04$nAzY3q80BC4oEOBd4s91SunVmor0bpVEtqrp58u.zOm5cYLrK2KnG\n\n";

/// The settings of the twuni chart 3.0.0. Only its variables name a storage driver.
const CHART_CONFIG: &str = "version: 0.1
log: {fields: {service: registry}}
storage: {cache: {blobdescriptor: inmemory}}
health: {storagedriver: {enabled: true, interval: 10s, threshold: 3}}
http:
  addr: :5000
  headers: {X-Content-Type-Options: [nosniff]}
  debug: {addr: ':5001', prometheus: {enabled: false, path: /metrics}}
";

/// Its variables with `secrets.htpasswd`, and those of Kubernetes for a release named `registry`.
const CHART_VARIABLES: &str = "REGISTRY_HTTP_SECRET=Zx81kQp0aLm3Vt7c
REGISTRY_AUTH=htpasswd
REGISTRY_AUTH_HTPASSWD_REALM=Registry Realm
REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd
REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY=/var/lib/registry
REGISTRY_DOCKER_REGISTRY_SERVICE_HOST=127.0.0.1
REGISTRY_DOCKER_REGISTRY_SERVICE_PORT_HTTP_5000=5000
REGISTRY_DOCKER_REGISTRY_PORT=tcp://127.0.0.1:5000
REGISTRY_DOCKER_REGISTRY_PORT_5000_TCP_PROTO=tcp
";

/// An engine with the images, and a directory with `certs`, `auth` and `data`.
struct DockerHost {
    engine: Engine,
    curl: Program,
}

impl DockerHost {
    async fn prepare() -> Self {
        let (curl, engine) = (Program::find("curl"), Engine::start().await);
        stand_in::make_our_image(&engine, curl.home()).await;
        let variant = deploy().join("distribution");
        for (image, options) in [(RELEASE_2, ""), (RELEASE_3, "--build-arg RELEASE=3")] {
            engine.build(image, &variant.join("Dockerfile"), options, &variant).await;
        }
        for directory in ["auth", "certs", "data", "mnt"].map(|name| curl.home().join(name)) {
            fs::create_dir(&directory).unwrap();
            fs::set_permissions(directory, fs::Permissions::from_mode(0o700)).unwrap();
        }
        fs::write(curl.home().join("auth/htpasswd"), ALICE).unwrap();
        write_certificates(curl.home());
        Self { engine, curl }
    }

    /// Sends a request. Returns the headers of the response; nothing if there is none.
    async fn request(&self, arguments: &str) -> String {
        let (curl, home) = (self.curl.path().display(), self.curl.home().display());
        let line = format!("{curl} -s --cacert {home}/root.crt -o /dev/null -D - {arguments}");
        self.engine.inside(&line).await.unwrap_or_default()
    }

    /// Waits until a request has this status. Returns the headers.
    async fn expect(&self, arguments: &str, status: &str) -> String {
        let responds = async || self.request(arguments).await.split(' ').nth(1) == Some(status);
        wait::until(&format!("{arguments} gets {status}"), responds).await;
        self.request(arguments).await
    }

    async fn run(&self, arguments: &str) {
        self.engine.run(&format!("run -d {arguments}")).await;
    }
}

/// Writes a certificate of an intermediate CA, as a bundle with that CA's. Clients trust only the root.
fn write_certificates(home: &Path) {
    let authority = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(authority("root"), key()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(authority("intermediate"), key(), &root).unwrap();
    let (own, names) = (key(), ["localhost".to_owned()]);
    let certificate =
        CertificateParams::new(names).unwrap().signed_by(&own, &intermediate).unwrap();
    fs::write(home.join("root.crt"), root.pem()).unwrap();
    fs::write(home.join("certs/domain.crt"), certificate.pem() + &intermediate.pem()).unwrap();
    fs::write(home.join("certs/domain.key"), own.serialize_pem()).unwrap();
}

/// Pushes a small image, removes it from the engine, and pulls it.
async fn copy_an_image(engine: &Engine, name: &str) {
    for command in [&format!("tag small {name}"), &format!("push {name}"), &format!("rmi {name}")] {
        engine.run(command).await;
    }
    engine.run(&format!("pull {name}")).await;
}

/// The guide's sections "Run a local registry" to "Storage customization".
async fn local_registries(host: &DockerHost) {
    let (engine, home) = (&host.engine, host.curl.home().display());
    let volume = format!("-v {home}/mnt:/var/lib/registry -e OTEL_TRACES_EXPORTER=none");
    host.run(&format!(
        "-p 5000:5000 -p 5009:5001 --restart=always --name registry {volume} {RELEASE_3}"
    ))
    .await;
    host.run(&format!("-e REGISTRY_HTTP_ADDR=0.0.0.0:5001 -p 5001:5001 {RELEASE_3}")).await;
    host.run(&format!("-p 5002:5000 {RELEASE_2}")).await;
    for (port, deletion) in [(5000, "404"), (5001, "404"), (5002, "405")] {
        host.expect(
            &format!("-X DELETE localhost:{port}/v2/app/manifests/sha256:{:064}", 0),
            deletion,
        )
        .await;
    }
    host.expect("localhost:5009/metrics", "200").await;
    copy_an_image(engine, "localhost:5000/my-ubuntu").await;
    engine.run("container stop registry").await;
    engine.run("container rm -v registry").await;
    assert!(host.curl.home().join("mnt/my-ubuntu/index.json").exists());
}

/// The sections "Run an externally-accessible registry" and "Run the registry as a service". A Swarm
/// service is a container that has its secrets in `/run/secrets`.
async fn secured_registries(host: &DockerHost) {
    let (engine, home) = (&host.engine, host.curl.home().display());
    host.run(&format!(
        "--name service -p 443:443 -v {home}/certs:/run/secrets:ro --mount type=bind,src={home}/mnt,dst=/var/lib/registry \
         -e REGISTRY_HTTP_ADDR=0.0.0.0:443 -e REGISTRY_HTTP_TLS_CERTIFICATE=/run/secrets/domain.crt \
         -e REGISTRY_HTTP_TLS_KEY=/run/secrets/domain.key {RELEASE_3}"
    ))
    .await;
    host.expect("https://localhost/v2/my-ubuntu/tags/list", "200").await;
    copy_an_image(engine, "localhost/over-tls").await;
    let collect = "bin/registry garbage-collect -m /etc/docker/registry/config.yml";
    for command in ["exec service".to_owned(), format!("run --rm {RELEASE_2}")] {
        assert!(engine.run(&format!("{command} {collect}")).await.contains("Nothing was removed"));
    }
}

/// The guide's Compose file, which has the settings of "Native basic auth". It starts with Distribution,
/// and then follows the steps of our migration guide.
async fn compose_changes_the_image(host: &DockerHost) {
    let (engine, home) = (&host.engine, host.curl.home().display());
    let compose = Program::find("docker-compose-v2").environment("DOCKER_HOST", engine.host());
    let write_file = |image: &str| {
        let file = json!({"services": {"registry": {
            "restart": "always", "image": image, "ports": ["5000:5000"],
            "environment": {
                "REGISTRY_HTTP_TLS_CERTIFICATE": "/certs/domain.crt", "REGISTRY_HTTP_TLS_KEY": "/certs/domain.key",
                "REGISTRY_AUTH": "htpasswd", "REGISTRY_AUTH_HTPASSWD_PATH": "/auth/htpasswd", "REGISTRY_AUTH_HTPASSWD_REALM": "Registry Realm",
            },
            "volumes": [format!("{home}/data:/var/lib/registry"), format!("{home}/certs:/certs"), format!("{home}/auth:/auth")],
        }}});
        fs::write(compose.home().join("docker-compose.yml"), file.to_string()).unwrap();
    };
    write_file("registry:2");
    compose.run("-p guide up -d").await;
    host.expect("https://localhost:5000/v2/", "401").await;
    engine.run("login -u alice -p secret localhost:5000").await;
    copy_an_image(engine, "localhost:5000/old").await;

    write_file(RELEASE_2);
    compose.run("-p guide run --rm -T registry zot verify /etc/distribution/config.yml").await;
    compose.run("-p guide up -d -t 1").await;
    // Load balancers rely on these.
    let challenge = host.expect("https://localhost:5000/v2/", "401").await;
    for text in ["Basic realm=\"Registry Realm\"", "registry/2.0", "x-request-id"] {
        assert!(challenge.contains(text), "{challenge}");
    }
    host.expect("https://localhost:5000/", "200").await;
    host.expect("https://localhost:5000/v2/old/manifests/latest", "401").await;
    engine.run("pull localhost:5000/old").await;
    copy_an_image(engine, "localhost:5000/new").await;
}

/// Writes a ConfigMap or Secret with one file, which the kubelet puts behind two symbolic links.
fn write_projected(directory: &Path, name: &str, content: &str) {
    fs::create_dir_all(directory.join("..1")).unwrap();
    fs::write(directory.join("..1").join(name), content).unwrap();
    symlink("..1", directory.join("..data")).unwrap();
    symlink(format!("..data/{name}"), directory.join(name)).unwrap();
}

/// Starts a container as the twuni chart's pod, named after its port, and waits for its probe.
async fn start_chart_pod(host: &DockerHost, port: u16, image: &str) {
    // With `fsGroup`, the kubelet does this for each pod, also while the previous one runs.
    let group = "chgrp -R 1000 .; chmod -R g+rwX .; find . -type d -exec chmod g+s {} +";
    let (chart, mut shell) = (host.curl.home().join("chart"), Command::new("sh"));
    // The status does not count, because that pod may remove a file meanwhile.
    shell.args(["-c", group]).current_dir(chart.join("claim")).output().unwrap();
    let chart = chart.display();
    host.run(&format!(
        "--name pod-{port} -p {port}:5000 --env-file {chart}/variables \
         --user 1000:1000 --read-only --cap-drop ALL --security-opt no-new-privileges \
         -v {chart}/config:/etc/distribution:ro -v {chart}/secret:/auth:ro -v {chart}/claim:/var/lib/registry/ \
         --entrypoint /bin/registry {image} serve /etc/distribution/config.yml"
    ))
    .await;
    host.expect(&format!("localhost:{port}/"), "200").await;
}

/// Two rolling updates of the twuni chart: from Distribution to this registry, and to its next pod.
/// Each old pod is stopped only after the new one has passed its probe.
async fn chart_changes_the_image(host: &DockerHost) {
    let (engine, chart) = (&host.engine, host.curl.home().join("chart"));
    write_projected(&chart.join("config"), "config.yml", CHART_CONFIG);
    write_projected(&chart.join("secret"), "htpasswd", ALICE);
    fs::write(chart.join("variables"), CHART_VARIABLES).unwrap();
    fs::create_dir_all(chart.join("claim/lost+found")).unwrap();
    let push = async |port: u16, name: &str| {
        engine.run(&format!("login -u alice -p secret localhost:{port}")).await;
        engine.run(&format!("tag small localhost:{port}/{name}")).await;
        engine.run(&format!("push localhost:{port}/{name}")).await;
    };
    let manifest = |port: u16, name: &str| {
        format!("-u alice:secret localhost:{port}/v2/{name}/manifests/latest")
    };
    start_chart_pod(host, 5006, "registry:2").await;
    push(5006, "old").await;

    start_chart_pod(host, 5007, RELEASE_3).await;
    host.expect(&manifest(5007, "old"), "200").await;
    engine.run("stop -t 1 pod-5006").await;
    host.expect("localhost:5007/v2/", "401").await;
    // The image's own file would allow it.
    host.expect(&format!("-X DELETE {}", manifest(5007, "old")), "405").await;

    start_chart_pod(host, 5008, RELEASE_3).await;
    push(5007, "new").await;
    engine.run("stop -t 30 pod-5007").await;
    for name in ["old", "new"] {
        host.expect(&manifest(5008, name), "200").await;
    }
}

/// A file with passwords must count at the path of release 2 too.
async fn other_files(host: &DockerHost) {
    let home = host.curl.home().display();
    let file =
        "version: 0.1\nstorage: filesystem\nauth: {htpasswd: {realm: r, path: /auth/htpasswd}}\n";
    fs::write(host.curl.home().join("config.yml"), file).unwrap();
    let passwords = format!("-v {PASSWORDS}:/auth/htpasswd:ro");
    let mounted = format!("-v {home}/config.yml:/etc/docker/registry/config.yml");
    let variables = "-e REGISTRY_AUTH=htpasswd -e REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd";
    for (port, arguments) in [
        (5003, format!("{passwords} {mounted} {RELEASE_2}")),
        // The usual image follows the variables too, as long as it has its default configuration. Its
        // storage is a volume, so the rest may be read-only.
        (5004, format!("--read-only {passwords} {variables} localhost/zot")),
    ] {
        host.run(&format!("-p {port}:5000 {arguments}")).await;
        host.expect(&format!("localhost:{port}/v2/"), "401").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Docker, docker-compose-v2, Distribution, trivy, curl and root"]
async fn the_commands_for_distributions_image_work_with_ours() {
    let host = DockerHost::prepare().await;
    let context = host.curl.home().join("small");
    fs::create_dir(&context).unwrap();
    fs::write(context.join("Dockerfile"), "FROM scratch\nCOPY Dockerfile /\n").unwrap();
    host.engine.build("small", &context.join("Dockerfile"), "", &context).await;
    local_registries(&host).await;
    secured_registries(&host).await;
    other_files(&host).await;
    stand_in::make_distribution(&host.engine, host.curl.home()).await;
    compose_changes_the_image(&host).await;
    chart_changes_the_image(&host).await;
}

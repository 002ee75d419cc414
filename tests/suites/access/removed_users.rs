//! API keys and sessions while users leave the htpasswd file and their names are reused.

use std::{fs, path::PathBuf};

use tempfile::TempDir;
use zot_tests::{Client, Cluster, Sandbox, in_each_shape, shapes::Shape, wait};

/// Hashes with their passwords.
const FIRST: (&str, &str) =
    ("$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.", "pw-alice");
const SECOND: (&str, &str) =
    ("$2y$04$Nts4NuxnoI07k2I9yKFrCu4FDyNiUxpPyENvHXIzYaD7YeBkoPc2q", "pw-bob");

enum Processes {
    AllInOne(Box<Sandbox>),
    Cluster(Box<Cluster>),
}

/// A registry whose htpasswd file changes.
struct Registry {
    processes: Processes,
    file: PathBuf,
    _folder: TempDir,
}

/// An API key and a session cookie.
struct Credentials {
    user: &'static str,
    key: String,
    cookie: String,
}

fn lines(users: &[(&str, (&str, &str))]) -> String {
    users.iter().map(|(user, (hash, _))| format!("{user}:{hash}\n")).collect()
}

impl Registry {
    async fn start(shape: Shape, users: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("htpasswd");
        fs::write(&file, users).unwrap();
        let auth = serde_json::json!({"htpasswd": {"path": file}, "apikey": true});
        let processes = match shape {
            Shape::AllInOne => Processes::AllInOne(Box::new(
                Sandbox::builder().set("/http/auth", auth).start().await,
            )),
            Shape::Cluster => Processes::Cluster(Box::new(
                Cluster::builder().set("/http/auth", auth).start().await,
            )),
        };
        Self { processes, file, _folder: folder }
    }

    fn gateways(&self) -> Vec<Client> {
        match &self.processes {
            Processes::AllInOne(sandbox) => vec![sandbox.client()],
            Processes::Cluster(cluster) => {
                cluster.gateways().iter().map(|gateway| gateway.client()).collect()
            }
        }
    }

    async fn logs_removal_of(&self, user: &str) {
        wait::until("the removal is saved", async || {
            let logs = match &self.processes {
                Processes::AllInOne(sandbox) => sandbox.logs().text().to_string(),
                Processes::Cluster(cluster) => cluster.logs(),
            };
            logs.lines().any(|line| line.contains("was removed from") && line.contains(user))
        })
        .await;
    }

    /// Kills all gateways, and starts them with another file.
    async fn restart_with(&mut self, users: &str) {
        match &mut self.processes {
            Processes::AllInOne(sandbox) => {
                sandbox.kill9();
                fs::write(&self.file, users).unwrap();
                sandbox.restart().await;
            }
            Processes::Cluster(cluster) => {
                (0..cluster.gateways().len()).for_each(|number| cluster.gateway(number).kill9());
                fs::write(&self.file, users).unwrap();
                cluster.start().await;
            }
        }
    }

    /// Waits until every gateway accepts the password, then creates credentials.
    async fn log_in(&self, user: &'static str, (_, password): (&str, &str)) -> Credentials {
        let gateways = self.gateways();
        for client in &gateways {
            wait::until("the password is accepted", async || {
                client.get("/v2/").basic(user, password).await.status == 200
            })
            .await;
        }
        let create = gateways[0].post("/zot/auth/apikey").basic(user, password).body("{}");
        let created = create.header("x-zot-api-client", "zot-ui").await.expect(201);
        let cookie = created.all("set-cookie")[0].split(';').next().unwrap().to_owned();
        Credentials { user, key: created.json()["apiKey"].as_str().unwrap().to_owned(), cookie }
    }

    /// The statuses for the key and the session at all gateways.
    async fn statuses(&self, Credentials { user, key, cookie }: &Credentials) -> Vec<u16> {
        let mut statuses = Vec::new();
        for client in self.gateways() {
            let session = client.get("/v2/").header("cookie", cookie.as_str());
            let session = session.header("x-zot-api-client", "zot-ui");
            for request in [client.get("/v2/").basic(user, key), session] {
                statuses.push(request.await.status.as_u16());
            }
        }
        statuses
    }

    async fn responds(&self, credentials: &Credentials, status: u16) {
        wait::until(&format!("credentials of {} get {status}", credentials.user), async || {
            self.statuses(credentials).await.iter().all(|found| *found == status)
        })
        .await;
    }
}

async fn a_reused_name_does_not_revive_credentials(shape: Shape) {
    let users = lines(&[("anna", FIRST), ("carl", FIRST), ("dora", FIRST), ("emil", FIRST)]);
    let mut registry = Registry::start(shape, &users).await;
    let mut old = Vec::new();
    for user in ["anna", "carl", "dora", "emil"] {
        old.push(registry.log_in(user, FIRST).await);
    }
    let [anna, carl, dora, emil] = &old[..] else { unreachable!() };

    // A truncated file locks everybody out, and revokes nothing.
    fs::write(&registry.file, "").unwrap();
    registry.responds(anna, 401).await;
    fs::write(&registry.file, lines(&[("anna", SECOND), ("emil", FIRST)])).unwrap();
    registry.responds(anna, 200).await;
    registry.logs_removal_of("dora").await;

    // carl's name is reused while the registry runs, dora's while it is stopped.
    let running = [("anna", SECOND), ("carl", SECOND), ("emil", FIRST)];
    fs::write(&registry.file, lines(&running)).unwrap();
    let new_carl = registry.log_in("carl", SECOND).await;
    registry.responds(carl, 401).await;
    // emil is removed while it is stopped.
    registry.restart_with(&lines(&[("anna", FIRST), ("carl", SECOND), ("dora", SECOND)])).await;
    registry.logs_removal_of("emil").await;
    let last = [("anna", FIRST), ("carl", SECOND), ("dora", SECOND), ("emil", SECOND)];
    fs::write(&registry.file, lines(&last)).unwrap();
    let new_emil = registry.log_in("emil", SECOND).await;

    for (credentials, status) in
        [(anna, 200), (&new_carl, 200), (&new_emil, 200), (carl, 401), (dora, 401), (emil, 401)]
    {
        registry.responds(credentials, status).await;
    }
    let keys = registry.gateways()[0].get("/zot/auth/apikey").basic("carl", SECOND.1).await.json();
    assert_eq!(keys["apiKeys"].as_array().unwrap().len(), 1, "{keys}");
}

in_each_shape!(a_reused_name, a_reused_name_does_not_revive_credentials);

//! The binary under the name `registry`, with Distribution's `config.yml` and variables. Distribution
//! gets the same settings, and must respond alike.

/// Creates the tests `name::ours` and `name::distribution` from a function that gets a [`Product`].
macro_rules! with_each_product {
    ($name:ident) => {
        mod $name {
            use super::Product;

            #[tokio::test]
            async fn ours() {
                super::$name(Product::Ours).await;
            }

            #[tokio::test]
            #[ignore = "needs Distribution"]
            async fn distribution() {
                super::$name(Product::Distribution).await;
            }
        }
    };
}

mod changes;
mod command;
mod logins;
mod notifications;
mod protections;
mod rolling_update;

use std::{fs, os::unix::process::CommandExt as _, process::Command};

use tempfile::TempDir;
use zot_services::{Process, port};
use zot_tests::{Client, client::Trust, needs, sandbox, wait};

/// The settings of every test: those of the twuni chart, without its debug port. Variables add the rest.
const CONFIG: &str = "version: 0.1
log:
  fields:
    service: registry
storage:
  cache:
    blobdescriptor: inmemory
http:
  addr: :5000
  headers:
    X-Content-Type-Options: [nosniff]
health:
  storagedriver:
    enabled: true
    interval: 10s
    threshold: 3
";

/// A program with Distribution's command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Product {
    Ours,
    Distribution,
}

impl Product {
    fn command(self) -> Command {
        match self {
            Self::Ours => {
                let mut command = sandbox::command();
                command.arg0("/bin/registry");
                command
            }
            Self::Distribution => Command::new(needs::program("docker-registry")),
        }
    }
}

/// A registry with its directory and port.
struct Deployment {
    product: Product,
    process: Option<Process>,
    directory: TempDir,
    port: u16,
    trust: Option<Trust>,
}

impl Deployment {
    fn new(product: Product) -> Self {
        let directory = TempDir::new().unwrap();
        fs::write(directory.path().join("config.yml"), CONFIG).unwrap();
        Self { product, process: None, directory, port: port::free(), trust: None }
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).to_str().unwrap().to_owned()
    }

    /// A command with the variables, whose names lack `REGISTRY_` here.
    fn command(&self, variables: &[(&str, &str)]) -> Command {
        let mut command = self.product.command();
        command
            .env("REGISTRY_HTTP_ADDR", format!("127.0.0.1:{}", self.port))
            .env("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY", self.path("data"))
            .env("REGISTRY_PORT", "tcp://127.0.0.1:5000")
            .envs(variables.iter().map(|(name, value)| (format!("REGISTRY_{name}"), value)));
        command
    }

    /// Starts it, or starts it again with other variables.
    async fn serve(&mut self, variables: &[(&str, &str)]) -> Client {
        let mut command = self.command(variables);
        command.arg("serve").arg(self.path("config.yml"));
        self.spawn(command).await
    }

    async fn spawn(&mut self, command: Command) -> Client {
        self.process.take().iter_mut().for_each(Process::kill);
        let mut process = Process::spawn(command, self.path("log").as_ref());
        let client = match &self.trust {
            Some(trust) => Client::https(&format!("https://127.0.0.1:{}", self.port), trust),
            None => Client::new(&format!("http://127.0.0.1:{}", self.port)),
        };
        wait::until("the registry serves", async || {
            assert!(process.is_running(), "{:?} ended:\n{}", self.product, self.log());
            client.get("/v2/").try_send().await.is_ok_and(|reply| reply.status != 503)
        })
        .await;
        self.process = Some(process);
        client
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }
}

//! Ollama, with a model that has one tensor.

use std::fs;

use serde_json::json;
use tokio::{net::TcpListener, task::JoinSet};
use zot_services::port;
use zot_tests::{
    Client, PASSWORDS, content, in_each_shape,
    shapes::{Settings, Shape},
};

use crate::{daemon::Daemon, docker_tls::lead, program::Program};

/// The number of weights, of four bytes each.
const WEIGHTS: u64 = 1 << 18;

/// An Ollama server with its own key and models, and its client.
struct Ollama {
    client: Program,
    home: Program,
    _daemon: Daemon,
    /// Takes the server's connections to the internet, and never responds.
    _proxy: TcpListener,
}

impl Ollama {
    async fn start() -> Self {
        let host = format!("127.0.0.1:{}", port::free());
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let client = Program::find("ollama").environment("OLLAMA_HOST", &host);
        let home = Program::find("unshare")
            .environment("OLLAMA_HOST", &host)
            .environment("OLLAMA_NO_CLOUD", 1)
            .environment("HTTPS_PROXY", format!("http://{}", proxy.local_addr().expect("a port")));
        let mut daemon = Daemon::start(&home, &format!("{} serve", client.path().display())).await;
        daemon.answers(&client, "list").await;
        Self { client, home, _daemon: daemon, _proxy: proxy }
    }

    /// Returns the request that adds its key to a user's account.
    async fn key_request(&self, keygen: &Program, user: &str, registry: &str) -> String {
        let key = self.home.home().join(".ollama/id_ed25519");
        fs::write(keygen.home().join(user), format!("{user}\n")).expect("a file");
        keygen.run(&format!("-q -Y sign -f {} -n {registry} {user}", key.display())).await;
        let signature =
            fs::read_to_string(keygen.home().join(format!("{user}.sig"))).expect("a signature");
        let public = fs::read_to_string(key.with_extension("pub")).expect("its key");
        json!({"label": "laptop", "scopes": ["team/**"], "publicKey": public, "signature": signature}).to_string()
    }

    async fn create(&self, name: &str) {
        fs::write(self.client.home().join("tiny.gguf"), gguf()).expect("a file");
        fs::write(self.client.home().join("Modelfile"), "FROM ./tiny.gguf\n").expect("a file");
        self.client.run(&format!("create {name}")).await;
    }

    /// Pushes a model, removes it with its blobs, and pulls it. Ollama verifies the digests.
    async fn round_trip(&self, name: &str) {
        self.client.run(&format!("push --insecure {name}")).await;
        self.client.run(&format!("rm {name}")).await;
        let blobs = || fs::read_dir(self.home.home().join(".ollama/models/blobs")).expect("blobs");
        assert_eq!(blobs().count(), 0);
        self.client.run(&format!("pull --insecure {name}")).await;
        let size = |blob: fs::DirEntry| blob.metadata().expect("a file").len();
        assert!(blobs().flatten().map(size).any(|size| size > 4 * WEIGHTS));
    }
}

/// Returns a file in version 3 of the GGUF format.
fn gguf() -> Vec<u8> {
    let text = |text: &str| [&(text.len() as u64).to_le_bytes()[..], text.as_bytes()].concat();
    let (short, long) = (|n: u32| n.to_le_bytes().to_vec(), |n: u64| n.to_le_bytes().to_vec());
    // One tensor, and one string among the metadata.
    let header = [b"GGUF".to_vec(), short(3), long(1), long(1)];
    let metadata = [text("general.architecture"), short(8), text("llama")];
    // One dimension, 32-bit floats, at the start of the data.
    let tensor = [text("token_embd.weight"), short(1), long(WEIGHTS), short(0), long(0)];
    let mut file = [header.concat(), metadata.concat(), tensor.concat()].concat();
    file.resize(file.len().next_multiple_of(32), 0);
    file.extend(content::bytes(1, 4 * WEIGHTS as usize));
    file
}

async fn with_ollama(shape: Shape) {
    let keygen = Program::find("ssh-keygen");
    let ollama = Ollama::start().await;
    // The registry has to know its address before it starts.
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("a port");
    let rules = json!({"repositories": {
        "open/**": {"anonymousPolicy": ["read", "create"]},
        "team/**": {"policies": [{"groups": ["ml"], "actions": ["read", "create"]}]},
    }, "groups": {"ml": {"users": ["alice"]}}});
    let settings = Settings::default()
        .set("/http/externalUrl", format!("http://{address}"))
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl", rules);
    let registry = shape.start(settings).await;
    let mut forwarding = JoinSet::new();
    forwarding.spawn(lead(listener, registry.address()));
    let (open, private) = (format!("{address}/open/tiny:v1"), format!("{address}/team/tiny:v1"));
    ollama.create(&open).await;
    ollama.round_trip(&open).await;

    ollama.client.run(&format!("cp {open} {private}")).await;
    ollama.client.run(&format!("rm {open}")).await;
    let refusal = ollama.client.refused(&format!("push --insecure {private}")).await;
    assert!(refusal.contains("this public key is unknown"), "{refusal}");
    let client = registry.client();
    let url = format!("http://{address}");
    let of_alice = ollama.key_request(&keygen, "alice", &url).await;
    let of_bob = ollama.key_request(&keygen, "bob", &url).await;
    let add = |user, wish: &str| {
        client.post("/zot/auth/apikey").basic(user, "secret").body(wish.to_owned())
    };
    add("bob", &of_alice).await.expect(400);
    let added = add("alice", &of_alice).await.expect(201).json();
    assert_eq!(added.get("apiKey"), None);
    add("bob", &of_bob).await.expect(409);
    ollama.round_trip(&private).await;
    zot_tests::wait::until_logged("?signature=******", || registry.logs()).await;

    revoke(&client, added["uuid"].as_str().expect("an ID")).await;
    add("bob", &of_bob).await.expect(201);
    let refusal = ollama.client.refused(&format!("pull --insecure {private}")).await;
    assert!(refusal.contains("403"), "bob may not read it: {refusal}");
}

async fn revoke(client: &Client, id: &str) {
    client.delete(&format!("/zot/auth/apikey?id={id}")).basic("alice", "secret").await.expect(200);
}

in_each_shape!(
    #[ignore = "needs ssh-keygen, Ollama and root"]
    ollama_pushes_and_pulls_public_and_private_models,
    with_ollama
);

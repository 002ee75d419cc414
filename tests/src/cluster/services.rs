//! The servers that the nodes of a cluster share: S3 for bytes, DynamoDB or PostgreSQL for rows,
//! Redis for upload sessions and other temporary data.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use zot_services::{
    DynamoDb, Postgres, Redis, S3,
    s3::{ACCESS_KEY, REGION, SECRET_KEY},
};

use crate::started_once::StartedOnce;

/// The bucket of all clusters, and of the configurations that [`Endpoints::lend`] changes.
pub const BUCKET: &str = "clusters";

/// Running servers. A test can stop and continue each of them while others use it.
pub struct Services {
    /// The S3 server.
    pub s3: Mutex<S3>,
    /// The DynamoDB server.
    pub dynamodb: Mutex<DynamoDb>,
    /// The Redis server.
    pub redis: Mutex<Redis>,
    endpoints: Endpoints,
}

/// The URLs of the servers. A proxy that causes faults may be in between.
#[derive(Debug, Clone)]
pub struct Endpoints {
    /// URL of the S3 server.
    pub s3: String,
    /// URL of the DynamoDB server.
    pub dynamodb: String,
    /// URL of the Redis server.
    pub redis: String,
    /// URL of a PostgreSQL database. With one, it holds the metadata of all new stores, instead of
    /// DynamoDB. The test starts the server.
    pub postgresql: Option<String>,
}

static SHARED: StartedOnce<Arc<Services>> = StartedOnce::new();
static POSTGRESQL: StartedOnce<Postgres> = StartedOnce::new();
static CLUSTERS: AtomicUsize = AtomicUsize::new(0);

impl Services {
    /// Starts servers for one test.
    pub async fn start() -> Arc<Self> {
        let (s3, dynamodb, redis) =
            tokio::join!(S3::start(), DynamoDb::start_in_memory(), Redis::start());
        s3.create_bucket(BUCKET);
        let endpoints = Endpoints {
            s3: s3.endpoint(),
            dynamodb: dynamodb.endpoint(),
            redis: redis.url(),
            postgresql: None,
        };
        Arc::new(Self {
            s3: Mutex::new(s3),
            dynamodb: Mutex::new(dynamodb),
            redis: Mutex::new(redis),
            endpoints,
        })
    }

    /// Returns the servers that all tests of this binary share. The first test starts them.
    pub async fn shared() -> Arc<Self> {
        SHARED.get(Self::start()).await.clone()
    }

    /// Returns the URLs of the shared servers, with PostgreSQL for the rows. This is for tests that
    /// are not about the database: the DynamoDB emulator takes several times the CPU time.
    pub async fn shared_with_postgresql() -> Endpoints {
        let (services, _) = tokio::join!(Self::shared(), POSTGRESQL.get(Postgres::start()));
        services.endpoints_with_postgresql().await
    }

    /// Returns the URLs of these servers, with the shared PostgreSQL for the rows. The tests of the
    /// driver cover TLS.
    pub async fn endpoints_with_postgresql(&self) -> Endpoints {
        let url = POSTGRESQL.get(Postgres::start()).await.url("postgres");
        Endpoints { postgresql: Some(format!("{url}?sslmode=disable")), ..self.endpoints() }
    }

    /// Returns the URLs of the servers.
    pub fn endpoints(&self) -> Endpoints {
        self.endpoints.clone()
    }
}

impl Endpoints {
    /// Returns the `storageDriver` of a separate store in S3 for an all-in-one process.
    pub fn storage_driver(&self) -> Value {
        self.storage_driver_at(&unique())
    }

    fn storage_driver_at(&self, root: &str) -> Value {
        json!({
            "name": "s3", "bucket": BUCKET, "region": REGION, "regionendpoint": self.s3, "accesskey": ACCESS_KEY,
            "secretkey": SECRET_KEY, "forcepathstyle": true, "secure": false, "rootdirectory": format!("/{root}"),
        })
    }

    /// Returns the members of `storage` for an all-in-one process, with a separate place in S3 and
    /// DynamoDB.
    pub(crate) fn storage(&self) -> Map<String, Value> {
        self.place()["storage"].as_object().expect("a section").clone()
    }

    /// Replaces the servers in configurations by these. All configurations share one separate
    /// place.
    pub fn lend(&self, configs: &mut [Value]) {
        let name = unique();
        for config in configs {
            if let Some(driver) = config["storage"].get_mut("storageDriver") {
                let ours = json!({"bucket": BUCKET, "regionendpoint": self.s3, "rootdirectory": format!("/{name}"), "forcepathstyle": true, "secure": false});
                replace(driver, ours);
            }
            if let Some(driver) = config["storage"].get_mut("cacheDriver") {
                let ours = match driver["name"].as_str() {
                    Some("redis") => json!({"url": self.redis, "keyprefix": name}),
                    Some("postgresql") => json!({"url": self.postgresql, "schema": name}),
                    _ => json!({"endpoint": self.dynamodb}),
                };
                replace(driver, ours);
                for (_, table) in driver
                    .as_object_mut()
                    .expect("a section")
                    .iter_mut()
                    .filter(|(key, _)| key.ends_with("Tablename"))
                {
                    *table = format!("{name}-{}", table.as_str().expect("a name")).into();
                }
            }
            for at in ["/cluster/redis", "/http/auth/sessionDriver"] {
                if let Some(redis) = config.pointer_mut(at) {
                    replace(redis, self.redis_at(&name));
                }
            }
        }
    }

    /// Returns the part of a configuration that gives a cluster its own place in these servers.
    /// With PostgreSQL, it needs no Redis.
    pub(super) fn place(&self) -> Value {
        let name = unique();
        if self.postgresql.is_some() {
            return json!({"storage": self.store_at(&name)});
        }
        json!({"storage": self.store_at(&name), "cluster": {"redis": self.redis_at(&name)}})
    }

    /// Returns the setting `cluster.redis` with a separate place in Redis.
    pub(super) fn cluster_redis(&self) -> Value {
        self.redis_at(&unique())
    }

    fn redis_at(&self, name: &str) -> Value {
        json!({"url": self.redis, "keyprefix": name})
    }

    /// Returns a separate store for all nodes of a cluster.
    pub fn store(&self) -> Value {
        self.store_at(&unique())
    }

    fn store_at(&self, name: &str) -> Value {
        let table = |of: &str| format!("{name}-{of}");
        if let Some(url) = &self.postgresql {
            return json!({
                "storageDriver": self.storage_driver_at(name),
                "cacheDriver": {"name": "postgresql", "url": url, "schema": name},
                "remoteCache": true,
            });
        }
        json!({
            "storageDriver": self.storage_driver_at(name),
            "cacheDriver": {
                "name": "dynamodb", "endpoint": self.dynamodb, "region": REGION,
                "cacheTablename": table("blobs"), "repoMetaTablename": table("repositories"), "imageMetaTablename": table("manifests"),
                "repoBlobsInfoTablename": table("links"), "userDataTablename": table("users"), "apiKeyTablename": table("keys"),
                "versionTablename": table("version"),
            },
            "remoteCache": true,
        })
    }
}

/// Sets these members of a section.
fn replace(section: &mut Value, members: Value) {
    let Value::Object(members) = members else { panic!("no section: {members}") };
    section.as_object_mut().expect("a section").extend(members);
}

/// Returns a unique name.
fn unique() -> String {
    format!("c{}", CLUSTERS.fetch_add(1, Ordering::Relaxed))
}

/// Returns the environment variables that the AWS libraries of the nodes need.
pub fn credentials() -> Vec<(String, String)> {
    let variables = [
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        ("AWS_REGION", REGION),
    ];
    variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

//! Amazon's local DynamoDB server.

use std::process::Command;

use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::{aws_json::Service, guardian, needs, port, process::Process, wait};

/// The directory of DynamoDB Local among the installed services.
const EMULATOR: &str = "dynamodb/package/emulator";

const SERVICE: Service = Service { name: "dynamodb", prefix: "DynamoDB_20120810", protocol: "1.0" };

/// A running DynamoDB server without tables. It accepts any credentials.
pub struct DynamoDb {
    process: Process,
    port: u16,
    directory: TempDir,
    keeping: Keeping,
}

/// A copy of tables with their content.
pub struct DynamoDbBackup(Vec<(Value, Vec<Value>)>);

impl DynamoDbBackup {
    /// Returns the copy for tables whose names begin with `to` instead of `from`, because Amazon
    /// restores tables under other names.
    #[must_use]
    pub fn renamed(mut self, from: &str, to: &str) -> Self {
        for (create, _) in &mut self.0 {
            create["TableName"] =
                create["TableName"].as_str().expect("a name").replacen(from, to, 1).into();
        }
        self
    }
}

/// The storage of a server.
#[derive(Clone, Copy)]
enum Keeping {
    OnDisk,
    InMemory,
}

impl DynamoDb {
    /// Returns why the server cannot be started here, if it cannot. This is for the benchmark, which
    /// then leaves out a scenario.
    pub fn available() -> Result<(), String> {
        needs::find_program("java").ok_or("java is not installed")?;
        needs::services()
            .join(EMULATOR)
            .is_dir()
            .then_some(())
            .ok_or_else(|| "DynamoDB Local is not installed".to_owned())
    }

    /// Starts a server and waits until it answers.
    pub async fn start() -> Self {
        Self::start_keeping(Keeping::OnDisk).await
    }

    /// Starts a faster server that loses its tables when it is killed.
    pub async fn start_in_memory() -> Self {
        Self::start_keeping(Keeping::InMemory).await
    }

    async fn start_keeping(keeping: Keeping) -> Self {
        let directory = TempDir::new().expect("a directory");
        guardian::remove(directory.path());
        let port = port::free();
        let process = spawn(&directory, port, keeping);
        let server = Self { process, port, directory, keeping };
        server.answers().await;
        server
    }

    /// Returns its URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Deletes tables with their content.
    pub fn delete_tables<'n>(&self, names: impl IntoIterator<Item = &'n str>) {
        for name in names {
            SERVICE.done(self.port, "DeleteTable", &json!({"TableName": name}));
        }
    }

    /// Returns the names of the tables that begin with `prefix`.
    pub fn tables(&self, prefix: &str) -> Vec<String> {
        let listed = self.answer("ListTables", &json!({"ExclusiveStartTableName": prefix}));
        let names = listed["TableNames"].as_array().into_iter().flatten().filter_map(Value::as_str);
        names.filter(|name| name.starts_with(prefix)).map(str::to_owned).collect()
    }

    /// Copies the tables that begin with `prefix`.
    pub fn back_up(&self, prefix: &str) -> DynamoDbBackup {
        let copied = self.tables(prefix).into_iter().map(|name| {
            let table = self.answer("DescribeTable", &json!({"TableName": name})).remove("Table").expect("a table");
            let (mut items, mut after) = (Vec::new(), Value::Null);
            loop {
                let mut scan = json!({"TableName": name, "ConsistentRead": true});
                if !after.is_null() {
                    scan["ExclusiveStartKey"] = after;
                }
                let mut page = self.answer("Scan", &scan);
                items.extend(page["Items"].as_array().into_iter().flatten().cloned());
                after = page.remove("LastEvaluatedKey").unwrap_or_default();
                if after.is_null() {
                    break;
                }
            }
            let create = json!({
                "TableName": name, "KeySchema": table["KeySchema"], "AttributeDefinitions": table["AttributeDefinitions"], "BillingMode": "PAY_PER_REQUEST",
            });
            (create, items)
        });
        DynamoDbBackup(copied.collect())
    }

    /// Replaces tables by their copies.
    pub fn restore(&self, DynamoDbBackup(tables): &DynamoDbBackup) {
        let names = tables.iter().filter_map(|(create, _)| create["TableName"].as_str());
        // The list begins after the name that it is given.
        let exists =
            |name: &str| self.tables(&name[..name.len() - 1]).iter().any(|there| there == name);
        self.delete_tables(names.filter(|name| exists(name)));
        for (create, items) in tables {
            SERVICE.done(self.port, "CreateTable", create);
            for item in items {
                SERVICE.done(
                    self.port,
                    "PutItem",
                    &json!({"TableName": create["TableName"], "Item": item}),
                );
            }
        }
    }

    fn answer(&self, operation: &str, body: &Value) -> Map<String, Value> {
        let answer = SERVICE.done(self.port, operation, body);
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        serde_json::from_str(body).expect("an object")
    }

    /// Deletes the item with these keys.
    pub fn delete_item(&self, table: &str, partition: &str, sort: &str) {
        let key = json!({"Partition": {"S": partition}, "Sort": {"S": sort}});
        SERVICE.done(self.port, "DeleteItem", &json!({"TableName": table, "Key": key}));
    }

    /// Returns its process, to stop and continue it.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Kills it. Acknowledged writes stay on its disk, if it has one.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Restarts it at the same port with the same content.
    pub async fn restart(&mut self) {
        self.process.kill();
        self.process = spawn(&self.directory, self.port, self.keeping);
        self.answers().await;
    }

    async fn answers(&self) {
        // It listens before it serves, and its first answer can take longer than clients wait.
        wait::until("the DynamoDB server answers", async || {
            SERVICE.try_call(self.port, "ListTables", &json!({})).is_some()
        })
        .await;
    }
}

fn spawn(directory: &TempDir, port: u16, keeping: Keeping) -> Process {
    let emulator = needs::installed(EMULATOR);
    let mut command = Command::new(needs::program("java"));
    command.current_dir(directory.path());
    command.args(["-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    command.arg(format!("-Djava.library.path={}", emulator.join("DynamoDBLocal_lib").display()));
    command.arg("-jar").arg(emulator.join("DynamoDBLocal.jar"));
    command.arg("-port").arg(port.to_string()).arg("-sharedDb");
    // Otherwise it looks up a host of AWS before it serves anything.
    command.env("DDB_LOCAL_TELEMETRY", "0");
    match keeping {
        Keeping::OnDisk => command.arg("-dbPath").arg(directory.path()),
        Keeping::InMemory => command.arg("-inMemory"),
    };
    Process::spawn(command, &directory.path().join("output.log"))
}

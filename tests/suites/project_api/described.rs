//! A client that checks every request and response against the registry's OpenAPI description.

use std::collections::{BTreeMap, BTreeSet};

use boon::{Compiler, SchemaIndex, Schemas};
use serde_json::Value;
use zot_tests::{Client, Reply};

use super::Login;

pub(super) const PREFIX: &str = "/zot/api/v1";
const JSON: &str = "application/json";
const JSON_LINES: &str = "application/jsonl";

pub(crate) struct DescribedApi {
    client: Client,
    description: Value,
    schemas: Schemas,
    /// The compiled schemas, by their `$ref`.
    indexes: BTreeMap<String, SchemaIndex>,
}

impl DescribedApi {
    pub(crate) async fn of(client: Client) -> Self {
        let description = client.get(&format!("{PREFIX}/openapi.json")).await.expect(200).json();
        assert_eq!(description["servers"][0]["url"], PREFIX);
        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        compiler.enable_format_assertions();
        compiler.add_resource("openapi.json", description.clone()).unwrap();
        let mut indexes = BTreeMap::new();
        for name in description["components"]["schemas"].as_object().unwrap().keys() {
            let place = format!("#/components/schemas/{name}");
            let index = compiler.compile(&format!("openapi.json{place}"), &mut schemas);
            indexes.insert(place, index.unwrap());
        }
        Self { client, description, schemas, indexes }
    }

    /// The IDs of the operations of some paths.
    pub(crate) fn operations(&self, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<&str> {
        let paths = self.description["paths"].as_object().unwrap().iter();
        let paths = paths.filter(|(path, _)| is_wanted(path.as_str()));
        let operations = paths.flat_map(|(_, methods)| methods.as_object().unwrap().values());
        operations.map(|operation| operation["operationId"].as_str().unwrap()).collect()
    }

    /// The description of a request such as `GET /projects?limit=1`.
    pub(crate) fn operation(&self, request: &str) -> &Value {
        let (method, target) = request.split_once(' ').unwrap();
        let parts = || target.split('?').next().unwrap().split('/');
        let matches = |template: &str| {
            template.split('/').count() == parts().count()
                && template
                    .split('/')
                    .zip(parts())
                    .all(|(it, part)| it == part || it.starts_with('{'))
        };
        let mut paths = self.description["paths"].as_object().unwrap().iter();
        let found =
            paths.find(|(it, _)| matches(it)).and_then(|(_, it)| it.get(method.to_lowercase()));
        found.unwrap_or_else(|| panic!("{request} is not described"))
    }

    /// Sends a request. An empty name is no login, and `PATCH` is for any revision.
    pub(crate) async fn send(&self, login: Login<'_>, request: &str, body: &Value) -> Reply {
        self.send_if(login, request, body, request.starts_with("PATCH").then_some("*")).await
    }

    pub(super) async fn send_if(
        &self,
        (user, password): Login<'_>,
        request: &str,
        body: &Value,
        tag: Option<&str>,
    ) -> Reply {
        let (method, target) = request.split_once(' ').unwrap();
        let mut call = self.client.request(method.parse().unwrap(), &format!("{PREFIX}{target}"));
        if !user.is_empty() {
            call = call.basic(user, password);
        }
        if let Some(tag) = tag {
            call = call.header("if-match", tag);
        }
        if !body.is_null() {
            call = call.header("content-type", "application/json").body(body.to_string());
        }
        let reply = call.await;
        self.check_response(request, &reply);
        if reply.status.is_success() {
            self.check_request(request, body, tag);
        }
        reply
    }

    /// The registry must accept only what the description allows.
    fn check_request(&self, request: &str, body: &Value, tag: Option<&str>) {
        let operation = self.operation(request);
        let described = &operation["requestBody"];
        assert!(!body.is_null() || described["required"] != true, "{request} needs a body");
        if !body.is_null() {
            self.validate(request, &described["content"][JSON], body);
        }
        let parameters = operation["parameters"].as_array().unwrap().iter();
        let parameters: Vec<&Value> = parameters.map(|it| self.resolve(it)).collect();
        let query = request.split_once('?').into_iter().flat_map(|(_, query)| query.split('&'));
        let mut sent: Vec<&str> = query.map(|pair| pair.split('=').next().unwrap()).collect();
        sent.extend(tag.map(|_| "If-Match"));
        for name in &sent {
            assert!(parameters.iter().any(|it| it["name"] == *name), "{request}: {name}");
        }
        for parameter in parameters.iter().filter(|it| it["required"] == true && it["in"] != "path")
        {
            assert!(sent.iter().any(|name| parameter["name"] == *name), "{request}: {parameter}");
        }
    }

    pub(super) fn check_response(&self, request: &str, reply: &Reply) {
        let described = self.operation(request)["responses"].get(reply.status.as_str());
        let described =
            self.resolve(described.unwrap_or_else(|| panic!("{request}: {}", reply.text())));
        for name in described["headers"].as_object().into_iter().flat_map(|it| it.keys()) {
            assert!(reply.headers.contains_key(name), "{request}: no {name}");
        }
        assert_eq!(reply.header("cache-control"), "private, no-store", "{request}");
        if described["content"].is_null() {
            assert!(reply.body.is_empty(), "{request}: {}", reply.text());
        } else if let Some(content) = described["content"].get(JSON_LINES) {
            assert_eq!(reply.header("content-type"), JSON_LINES, "{request}");
            for line in reply.text().lines() {
                self.validate(request, content, &serde_json::from_str::<Value>(line).unwrap());
            }
        } else {
            assert_eq!(reply.header("content-type"), JSON, "{request}");
            self.validate(request, &described["content"][JSON], &reply.json());
        }
    }

    fn validate(&self, request: &str, content: &Value, body: &Value) {
        let schema = content["schema"]["$ref"].as_str().unwrap();
        if let Err(error) = self.schemas.validate(body, self.indexes[schema]) {
            panic!("{request}: {error:#}\n{body}");
        }
    }

    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        value["$ref"].as_str().map_or(value, |place| self.description.pointer(&place[1..]).unwrap())
    }
}

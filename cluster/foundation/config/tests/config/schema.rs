//! The JSON Schema agrees with the reader about the files that people write.

use std::path::Path;

use boon::{Compiler, Schemas};
use serde_json::{Value, json};
use zot_config::{Config, plain_json};

use crate::examples::{below, root};

/// Returns a function that explains why a file does not fit the schema.
fn schema() -> impl Fn(&Value) -> Option<String> {
    let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
    compiler.add_resource("schema.json", Config::json_schema()).unwrap();
    let schema = compiler.compile("schema.json", &mut schemas).unwrap();
    move |file| schemas.validate(file, schema).err().map(|error| format!("{error:#}"))
}

fn tree(file: &Path) -> Value {
    let text = std::fs::read(file).unwrap();
    match file.extension().and_then(|extension| extension.to_str()) {
        Some("json") => serde_json::from_slice(&plain_json(&text)).unwrap(),
        Some("yaml" | "yml") => serde_saphyr::from_slice(&text).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_shipped_file_fits() {
    let mistake = schema();
    for file in ["examples", "deploy"].iter().flat_map(|folder| below(&root().join(folder))) {
        assert_eq!(mistake(&tree(&file)), None, "{}", file.display());
    }
}

#[test]
fn keys_of_any_form_fit_and_mistakes_do_not() {
    let mistake = schema();
    for fits in [
        json!({"$schema": "./zot.schema.json", "storage": {"rootdirectory": "/d", "subPaths": {"/a": {"gcdelay": "1h"}}}}),
        json!({"storage": {"retention": {"policies": [{"repoNames": ["**"], "keepTags": [{"patterns": ["v.*"]}]}]}}}),
        json!({"http": {"port": 5000, "readTimeout": "30s"}, "log": {"level": "info"}}),
        json!({"storage": {"storageDriver": {"name": "s3", "bucket": "b", "of_a_newer_release": 1}}}),
    ] {
        assert_eq!(mistake(&fits), None, "{fits}");
    }
    for wrong in [
        json!({"storage": {"rootDirectroy": "/d"}}),
        json!({"storage": {"subPaths": {"/a": {"gc": "yes"}}}}),
        json!({"http": {"accesscontrol": {"repositories": {"**": {"defaultPolicy": ["pull"]}}}}}),
        json!({"storage": {"storageDriver": {"bucket": "b"}}}),
    ] {
        assert!(mistake(&wrong).is_some(), "{wrong}");
    }
}

#[test]
fn each_key_says_what_it_is_for() {
    let schema = Config::json_schema();
    let storage = &schema["properties"]["storage"]["properties"];
    let dedupe = json!({"type": "boolean", "default": true, "description": "Whether identical content is deduplicated; off by default in `subPaths`."});
    assert_eq!(storage["dedupe"], dedupe);
    assert_eq!(
        storage["subPaths"]["additionalProperties"]["properties"]["dedupe"]["default"],
        false
    );
    let password =
        &schema["properties"]["cluster"]["properties"]["redis"]["properties"]["password"];
    assert_eq!((&password["writeOnly"], &password["default"]), (&json!(true), &Value::Null));
}

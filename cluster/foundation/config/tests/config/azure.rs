//! Connection strings of Azure mean what they mean to its SDK.

use zot_config::storage::StorageDriver;

use crate::{good, problems, storage};

fn with_string(text: &str) -> String {
    let driver = format!(r#"{{"name": "azure", "container": "c", "connectionstring": "{text}"}}"#);
    storage(&format!(r#""dedupe": false, "storageDriver": {driver}"#))
}

#[test]
fn connection_strings_name_account_endpoint_and_credentials() {
    let sas = "SharedAccessSignature=sv=2024-11-04&sig=a%2Bb%3D";
    for (text, account, endpoint, has_key) in [
        (
            "DefaultEndpointsProtocol=https;AccountName=acme;AccountKey=a2V5;EndpointSuffix=core.chinacloudapi.cn;".to_owned(),
            "acme",
            "https://acme.blob.core.chinacloudapi.cn",
            true,
        ),
        (
            "DefaultEndpointsProtocol=http;AccountName=old;AccountName=acme;AccountKey=a2V5".to_owned(),
            "acme",
            "http://acme.blob.core.windows.net",
            true,
        ),
        (
            format!("BlobEndpoint=https://acme.blob.core.windows.net/;QueueEndpoint=https://acme.queue.core.windows.net/;{sas}"),
            "acme",
            "https://acme.blob.core.windows.net",
            false,
        ),
        (format!("BlobEndpoint=http://azurite:10000/acme;{sas}"), "acme", "http://azurite:10000/acme", false),
        (format!("BlobEndpoint=https://blobs.example;{sas}"), "blobs.example", "https://blobs.example", false),
        (
            "UseDevelopmentStorage=true".to_owned(),
            "devstoreaccount1",
            "http://127.0.0.1:10000/devstoreaccount1",
            true,
        ),
    ] {
        let loaded = good(&with_string(&text));
        assert_eq!(loaded.warnings, [], "{text}");
        let Some(StorageDriver::Azure(azure)) = loaded.config.storage.default.storage_driver else {
            panic!("{text}")
        };
        assert_eq!((azure.account_name.as_str(), azure.endpoint().as_str()), (account, endpoint));
        assert_eq!(azure.account_key.is_some(), has_key, "{text}");
        let signature = azure.shared_access_signature();
        assert_eq!(signature.as_deref(), (!has_key).then_some("sv=2024-11-04&sig=a%2Bb%3D"));
    }
}

#[test]
fn mistakes_in_a_connection_string_are_named_without_its_secrets() {
    let said = problems(&with_string("BlobEndpoint=https://blobs.example;AccountKey=a2V5"));
    assert!(said.len() == 1 && said[0].contains("accountname"), "{said:?}");
    let warnings = good(&with_string("AccountName=acme;AccountKey=a2V5;s3cret")).warnings;
    assert!(warnings.len() == 1 && !format!("{warnings:?}").contains("s3cret"), "{warnings:?}");
}

//! Distribution's section `storage`.

use serde_json::{Value, json};

use super::{VOLUME, translator::SettingsTranslator};

/// The keys of `storage` that name no driver.
const NO_DRIVERS: [&str; 5] = ["cache", "delete", "maintenance", "redirect", "tag"];

/// A driver for a bucket. Ours have the same keys.
struct BucketKeys {
    name: &'static str,
    values: &'static [&'static str],
    flags: &'static [&'static str],
    /// Tuning of a client that this registry does not have.
    ignored: &'static [&'static str],
}

const S3: BucketKeys = BucketKeys {
    name: "s3",
    values: &[
        "bucket",
        "region",
        "regionendpoint",
        "redirectendpoint",
        "rootdirectory",
        "accesskey",
        "secretkey",
        "sessiontoken",
        "keyid",
        "chunksize",
        "objectacl",
        "useragent",
    ],
    flags: &[
        "forcepathstyle",
        "secure",
        "skipverify",
        "encrypt",
        "v4auth",
        "usedualstack",
        "accelerate",
        "usefipsendpoint",
    ],
    ignored: &[
        "loglevel",
        "multipartcopychunksize",
        "multipartcopymaxconcurrency",
        "multipartcopythresholdsize",
    ],
};

const GCS: BucketKeys = BucketKeys {
    name: "gcs",
    values: &["bucket", "rootdirectory", "keyfile", "chunksize"],
    flags: &[],
    ignored: &["maxconcurrency", "useragent"],
};

const AZURE: BucketKeys = BucketKeys {
    name: "azure",
    values: &[
        "accountname",
        "accountkey",
        "container",
        "rootdirectory",
        "realm",
        "serviceurl",
        "connectionstring",
        "credentials",
    ],
    flags: &["skipverify"],
    ignored: &[
        "max_retries",
        "retry_delay",
        "copy_status_poll_max_retry",
        "copy_status_poll_delay",
    ],
};

const POLICIES: &str = "storage.retention.policies";

/// The lifetime of uploads that are never purged.
const TEN_YEARS: &str = "87600h";

/// Distribution takes no lock, so its deployments start the new container before they stop the old
/// one. Kubernetes gives the old one 30 seconds by default.
const HANDOVER_TIMEOUT: &str = "2m";

/// Translates the section. Returns whether deletion is enabled.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>) -> bool {
    let mut drivers = settings.keys("storage");
    drivers.retain(|key| !NO_DRIVERS.contains(&key.as_str()));
    let redirects = !settings.flag("storage.redirect.disable");
    if let [driver] = &drivers[..] {
        translate_driver(settings, driver, redirects);
    } else {
        let message = format!(
            "must have exactly one storage driver, and has [{}]. To replace that of the file, set REGISTRY_STORAGE to the name of the new one",
            drivers.join(", ")
        );
        settings.refuse("storage", &message);
        drivers.iter().for_each(|driver| settings.ignore(&[&format!("storage.{driver}")]));
    }
    if settings.ours("storage").is_none() {
        // The start is refused already. This avoids a second problem for the same cause.
        settings.set("", "storage.rootDirectory", VOLUME);
    }
    // Distribution keeps untagged images, and deployments pin their digests.
    let keep_all = json!([{"repositories": ["**"], "deleteUntagged": false}]);
    settings.set("", POLICIES, keep_all);
    settings.set("", "storage.handoverTimeout", HANDOVER_TIMEOUT);
    translate_maintenance(settings);
    settings.ignore(&["storage.cache", "storage.tag", "redis"]);
    let deletes = settings.permission("storage.delete.enabled");
    settings.set("", "http.allowDelete", deletes);
    deletes
}

fn translate_driver(settings: &mut SettingsTranslator<'_>, driver: &str, redirects: bool) {
    let section = format!("storage.{driver}");
    let keys = match driver {
        "filesystem" => {
            let root = settings.text("storage.filesystem.rootdirectory");
            settings.set("", "storage.rootDirectory", root.as_deref().unwrap_or(VOLUME));
            return settings.ignore(&["storage.filesystem.maxthreads"]);
        }
        "inmemory" => {
            let message = "keeps the images in a temporary directory, which is removed when the registry stops";
            settings.warn(&section, message);
            return settings.set(&section, "storage.temporary", true);
        }
        "s3" | "s3aws" => S3,
        "gcs" => GCS,
        "azure" => AZURE,
        _ => {
            let message =
                "is not a supported storage driver: use `filesystem`, `s3`, `gcs` or `azure`";
            settings.refuse(&section, message);
            return settings.ignore(&[&section]);
        }
    };
    settings.set(&section, "storage.storageDriver", json!({"name": keys.name}));
    settings.set("", "storage.redirectBlobURL", redirects);
    let paths = |key: &str| (format!("{section}.{key}"), format!("storage.storageDriver.{key}"));
    for (theirs, ours) in keys.values.iter().map(|key| paths(key)) {
        settings.rename(&theirs, &ours);
    }
    for (theirs, ours) in keys.flags.iter().map(|key| paths(key)) {
        if let Some(flag) = settings.optional_flag(&theirs) {
            settings.set(&theirs, &ours, flag);
        }
    }
    keys.ignored.iter().for_each(|key| settings.ignore(&[&paths(key).0]));
    if keys.name == S3.name {
        let (theirs, ours) = paths("storageclass");
        // For services without storage classes.
        let class = settings.text(&theirs).filter(|class| !class.eq_ignore_ascii_case("none"));
        class.into_iter().for_each(|class| settings.set(&theirs, &ours, class));
    } else if settings.ours("storage.storageDriver.rootdirectory").is_none_or(|root| root == "/") {
        // These drivers have another default here.
        settings.set("", "storage.distributionRoot", "/");
    }
    let message =
        "is not supported: save the service account's key as a JSON file, and name it in `keyfile`";
    settings.refuse_if_set("storage.gcs.credentials", message);
}

fn translate_maintenance(settings: &mut SettingsTranslator<'_>) {
    if settings.flag("storage.maintenance.readonly.enabled") {
        settings.set("", "http.readOnly", true);
    }
    let key = |key: &str| format!("storage.maintenance.uploadpurging.{key}");
    let is_off = settings.optional_flag(&key("enabled")) == Some(false);
    settings.rename(&key("age"), "storage.uploadExpiry");
    if settings.flag(&key("dryrun")) || is_off {
        settings.set("", "storage.uploadExpiry", TEN_YEARS);
    }
    settings.ignore(&[&key("interval")]);
}

/// Makes a change. If it sets retention policies, the translated one follows them: without it, the
/// repositories that they do not match would lose their untagged images.
pub(super) fn keeping_retention(
    settings: &mut SettingsTranslator<'_>,
    change: impl FnOnce(&mut SettingsTranslator<'_>),
) {
    let policies = |settings: &SettingsTranslator<'_>| match settings.ours(POLICIES) {
        Some(Value::Array(policies)) => policies.clone(),
        policy => policy.into_iter().cloned().collect(),
    };
    let translated = policies(settings);
    change(settings);
    let changed = policies(settings);
    if changed != translated {
        settings.set("", POLICIES, [changed, translated].concat());
    }
}

/// Gives a store in a bucket the local directory that it needs, unless the section `zot` has. The
/// metadata is there too, unless that section names a database.
pub(super) fn place_local_data(settings: &mut SettingsTranslator<'_>) {
    if settings.ours("storage.storageDriver").is_none() {
        return;
    }
    let root = settings.ours("storage.rootDirectory").cloned();
    let has_root = root.is_some();
    let root = root.unwrap_or_else(|| VOLUME.into());
    settings.set("", "storage.rootDirectory", root.clone());
    if settings.ours("extensions.sync").is_some()
        && settings.ours("extensions.sync.downloadDir").is_none()
    {
        settings.set("", "extensions.sync.downloadDir", root);
    }
    if settings.ours("storage.cacheDriver").is_none() {
        settings.set("", "storage.remoteCache", false);
        if !has_root {
            let message = format!(
                "the metadata of the bucket is in {VOLUME}, so only one process can use the bucket. Keep that directory on a \
                 persistent volume, or name a database in `zot.storage.cacheDriver`"
            );
            settings.warn("zot.storage", &message);
        }
    }
}

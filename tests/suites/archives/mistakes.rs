//! Archives that are damaged, incomplete or forged, and commands that are mistyped.

use std::{
    fs::{self, File},
    io::Write as _,
    process::{Command, Stdio},
    sync::atomic::{AtomicU64, Ordering},
};

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
use serde_json::json;
use zot_tests::{
    Image, Sandbox, content, needs,
    sandbox::{self, Output},
    shapes::{Registry, Settings, Shape},
    wait,
};

use super::{Medium, alone, assert_refused, assert_serves, result};

/// Returns a registry with the images `app:v0` to `app:v2` of 100 KB each.
async fn filled() -> (Registry, Vec<Image>) {
    let (registry, mut images) = (alone().await, Vec::new());
    for seed in 0..3 {
        let image = Image::with_layers(seed, vec![content::bytes(seed, 100_000)]);
        registry.client().push_image("app", &format!("v{seed}"), &image).await;
        images.push(image);
    }
    (registry, images)
}

fn finished(output: std::process::Output) -> Output {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Output {
        code: output.status.code(),
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
    }
}

/// Imports bytes through a pipe.
fn import_piped(registry: &Registry, bytes: &[u8]) -> Output {
    let mut command = sandbox::command();
    command.arg("import").arg(registry.config_file());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut import = command.spawn().unwrap();
    // The command may refuse the archive before its end.
    import.stdin.take().unwrap().write_all(bytes).ok();
    finished(import.wait_with_output().unwrap())
}

/// Returns the position of some bytes in an archive.
fn position(archive: &[u8], bytes: &[u8]) -> usize {
    archive.windows(bytes.len()).position(|found| found == bytes).unwrap()
}

#[tokio::test]
async fn parts_are_found_in_any_order_and_a_missing_or_short_one_is_named() {
    let ((from, images), to, medium) = (filled().await, alone().await, Medium::new());
    let archive = medium.file("a.tar");
    result(&from, "export", &["--output", &archive, "--part-size", "90KB"]);
    let names = [1, 2, 3, 4].map(|number| format!("a.tar.00{number}-of-004"));
    assert_eq!(medium.names(), names);
    let parts = names.each_ref().map(|name| medium.file(name));
    let bytes = parts.each_ref().map(|part| fs::read(part).unwrap());
    assert!(bytes[..3].iter().all(|part| part.len() == 90_000));
    assert_refused(&from.run("export", &["--output", &archive]), &[&names[0], "exists"]);

    fs::remove_file(&parts[2]).unwrap();
    assert_refused(&to.run("import", &[&archive]), &["3 of 4 parts", &names[2]]);
    fs::write(&parts[2], &bytes[2][..500]).unwrap();
    assert_refused(&to.run("import", &[&parts[0]]), &[&names[2], "is truncated"]);
    assert_refused(&import_piped(&to, &bytes[1]), &["Parts must keep"]);
    assert!(to.client().catalog().await.is_empty());
    // Two parts have each other's names.
    fs::write(&parts[1], &bytes[2]).unwrap();
    fs::write(&parts[2], &bytes[1]).unwrap();
    assert_refused(&to.run("import", &[&archive, "--dry-run"]), &[&names[1], "is damaged"]);

    fs::write(&parts[1], &bytes[1]).unwrap();
    fs::write(&parts[2], &bytes[2]).unwrap();
    result(&to, "import", &[&parts[3], &parts[1], &parts[0], &parts[2]]);
    assert_serves(&to.client(), "app", "v2", &images[2]).await;
    assert_eq!(import_piped(&to, &bytes.concat()).code, Some(0));
    assert_eq!(result(&from, "export", &["--since", &archive, "--dry-run"])["tags"], 0);
}

#[tokio::test]
async fn a_damaged_layer_costs_only_its_image_and_a_cut_off_archive_is_no_base() {
    let ((from, images), to, medium) = (filled().await, alone().await, Medium::new());
    let (archive, broken) = (medium.file("a.tar"), medium.file("broken.tar"));
    result(&from, "export", &["--output", &archive]);
    let mut bytes = fs::read(&archive).unwrap();
    let in_second_layer = position(&bytes, &images[1].layers[0][..64]) + 50_000;

    fs::write(&broken, &bytes[..in_second_layer]).unwrap();
    assert_refused(&to.run("import", &[&broken]), &["broken.tar` is truncated"]);
    assert!(to.client().catalog().await.is_empty());
    assert_refused(&from.run("export", &["--since", &broken]), &["is truncated"]);
    assert_refused(&import_piped(&to, &bytes[..in_second_layer]), &["is truncated", "repeat it"]);
    assert_eq!(to.client().tags("app").await, ["v0"]);

    bytes[in_second_layer] ^= 1;
    fs::write(&broken, &bytes).unwrap();
    let told = ["could not import app:v1", "broken.tar` is damaged"];
    assert_refused(&to.run("import", &[&broken, "--dry-run"]), &told);
    assert_refused(&to.run("import", &[&broken]), &told);
    assert_eq!(to.client().tags("app").await, ["v0", "v2"]);
    assert_eq!(result(&to, "import", &[&archive])["created_tags"], json!(["app:v1"]));
    assert_serves(&to.client(), "app", "v1", &images[1]).await;
    // A check reads the layers that the registry has, too.
    assert_refused(&to.run("import", &[&broken, "--dry-run"]), &["is damaged"]);
}

#[tokio::test]
async fn a_key_accepts_only_the_list_that_it_signed() {
    let ((from, _), to, medium) = (filled().await, alone().await, Medium::new());
    let pair = |name: &str, algorithm| {
        let (pair, private) = (KeyPair::generate_for(algorithm).unwrap(), medium.file(name));
        fs::write(&private, pair.serialize_pem()).unwrap();
        fs::write(format!("{private}.pub"), pair.public_key_pem()).unwrap();
        (format!("{private}.pub"), private)
    };
    let (other, _) = pair("other", &PKCS_ECDSA_P256_SHA256);
    let unsigned = medium.file("unsigned.tar");
    result(&from, "export", &["--output", &unsigned]);
    assert_refused(&to.run("import", &[&unsigned, "--key", &other]), &["is not signed"]);
    for (name, algorithm) in [("p256", &PKCS_ECDSA_P256_SHA256), ("ed25519", &PKCS_ED25519)] {
        let ((public, private), archive) =
            (pair(name, algorithm), medium.file(&format!("{name}.tar")));
        assert_refused(
            &from.run("export", &["--sign", &public]),
            &["has no unencrypted P-256 or Ed25519 private key"],
        );
        result(&from, "export", &["--output", &archive, "--sign", &private]);
        assert_refused(
            &to.run("import", &[&archive, "--key", &private]),
            &["has no P-256 or Ed25519 public key"],
        );
        assert_refused(&to.run("import", &[&archive, "--key", &other]), &["does not match"]);
        let (bytes, forged) = (fs::read(&archive).unwrap(), medium.file("forged.tar"));
        // The first is a tag in the list, the second one in `index.json`.
        for (text, told) in [(&b"\"v1\""[..], "does not match"), (b"\"app:v1\"", "`index.json`")] {
            let mut bytes = bytes.clone();
            let digit = position(&bytes, text) + text.len() - 2;
            bytes[digit] = b'9';
            fs::write(&forged, bytes).unwrap();
            assert_refused(&to.run("import", &[&forged, "--key", &public]), &[told]);
        }
        assert!(to.run("import", &[&archive, "--dry-run"]).stderr.contains("was not checked"));
        assert!(to.client().catalog().await.is_empty());
        result(&to, "import", &[&archive, "--key", &public, "--dry-run"]);
    }
    result(&to, "import", &[&medium.file("p256.tar"), "--key", &medium.file("p256.pub")]);
    assert_eq!(to.client().tags("app").await, ["v0", "v1", "v2"]);
}

/// Returns an archive with another entry before the one with the number `at`.
fn with_entry(archive: &[u8], at: usize, name: &str, kind: tar::EntryType) -> Vec<u8> {
    let mut tar = tar::Archive::new(archive);
    let entry = tar.entries().unwrap().nth(at);
    let at =
        entry.map_or(archive.len() - 1024, |entry| entry.unwrap().raw_header_position() as usize);
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_size(0);
    header.set_cksum();
    [&archive[..at], header.as_bytes(), &archive[at..]].concat()
}

#[tokio::test]
async fn an_entry_that_the_list_does_not_name_is_refused_and_never_written() {
    let ((from, _), to, medium) = (filled().await, alone().await, Medium::new());
    let (archive, outside) = (medium.file("a.tar"), medium.file("outside"));
    result(&from, "export", &["--output", &archive]);
    let bytes = fs::read(&archive).unwrap();
    let (file, link) = (tar::EntryType::Regular, tar::EntryType::Symlink);
    for (at, name, kind, told) in [
        (0, outside.as_str(), file, "does not begin as an archive"),
        (1, "../outside", file, "the file `../outside`"),
        (2, "index.json", link, "not a regular file"),
        (4, "\x1b[2J", file, "the file `\\x1b[2J`"),
        (7, outside.as_str(), file, "where its list names `blobs/sha256/"),
        (99, "index.json", file, "more than its list names"),
    ] {
        assert_refused(&import_piped(&to, &with_entry(&bytes, at, name, kind)), &[told]);
    }
    assert_eq!(medium.names(), ["a.tar"]);
    let mut named = bytes.clone();
    let at = position(&bytes, br#""repository":"app""#) + 14;
    named[at..at + 3].copy_from_slice(b"../");
    assert_refused(&import_piped(&to, &named), &["cannot read its list"]);
    let mut newer = bytes.clone();
    newer[position(&bytes, br#""version":1"#) + 10] = b'2';
    assert_refused(&import_piped(&to, &newer), &["has format 2"]);
    assert_refused(&import_piped(&to, &[0x1f, 0x8b, 8]), &["is compressed"]);
    assert_refused(&import_piped(&to, &[]), &["is empty"]);
}

#[tokio::test]
async fn an_export_that_fails_leaves_no_file_and_replaces_none() {
    let (mut from, medium) = (Sandbox::start().await, Medium::new());
    let image = Image::with_layers(1, vec![content::bytes(1, 100_000)]);
    from.client().push_image("app", "v1", &image).await;
    let (archive, list, notes) = (medium.file("a.tar"), medium.file("list"), medium.file("notes"));
    fs::write(&notes, "{}").unwrap();
    for (arguments, told) in [
        (&["ap"][..], "no repository ap"),
        (&["app:v2"], "no image app:v2"),
        (&["team/*"], "no repository matches"),
        (&["--since", "yesterday"], "or a time like"),
        (&["--part-size", "0.001KB"], "raise `--part-size`"),
        (&["--list", &notes], "is not an export list"),
    ] {
        assert_refused(&from.run_with("export", &[arguments, &["-o", &archive]].concat()), &[told]);
    }
    assert_refused(&from.run_with("export", &["--output", &notes]), &["exists"]);
    let mut full = sandbox::command();
    full.arg("export").arg(from.config_file()).args(["--list", &list]);
    let full = full.stdout(File::options().write(true).open("/dev/full").unwrap()).output();
    assert_refused(&finished(full.unwrap()), &["is full", "--part-size"]);

    let hex = content::digest_of(&image.layers[0]).replace("sha256:", "");
    // Not its name in the image layout, which is written in the background.
    let stored = from.root().join("_blobs/sha256").join(&hex[..2]).join(&hex);
    from.restart().await;
    File::options().write(true).open(stored).unwrap().write_all(b"rot").unwrap();
    let arguments = ["--output", &archive, "--part-size", "30KB", "--list", &list];
    assert_refused(&from.run_with("export", &arguments), &["damaged in the registry"]);
    assert_eq!(medium.names(), ["notes"]);
    assert_eq!(fs::read_to_string(&notes).unwrap(), "{}");
}

#[tokio::test]
async fn an_untagged_index_with_a_damaged_platform_is_left_out_after_a_scrub() {
    let (mut from, medium) = (Sandbox::start().await, Medium::new());
    let platform = Image::with_layers(1, vec![content::bytes(1, 300_000)]);
    let index = content::Manifest::index(&[platform.manifest.descriptor()]);
    from.client().push_image("app", "v1", &Image::small(2)).await;
    from.client().push_image("app", &platform.digest(), &platform).await;
    from.client().put_manifest("app", &index.digest(), &index).await.expect(201);
    assert!(from.terminate().await.success());
    let hex = content::digest_of(&platform.layers[0]).replace("sha256:", "");
    let stored = from.root().join("_blobs/sha256").join(&hex[..2]).join(&hex);
    File::options().write(true).open(stored).unwrap().write_all(b"rot").unwrap();

    let archive = medium.file("a.tar");
    assert_refused(&from.run_with("export", &["--output", &archive]), &["run `zot scrub`"]);
    from.run("scrub");
    let output = from.run_with("export", &["--output", &archive, "--json"]);
    assert_eq!(output.code, Some(0), "{output:?}");
    let exported: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!((&exported[0]["tags"], &exported[0]["pinned_images"]), (&json!(1), &json!(0)));
    assert_eq!(exported[0]["left_out"][0]["content"], format!("app@{}", index.digest()));
}

#[tokio::test]
async fn an_image_that_exceeds_a_quota_does_not_stop_the_others() {
    let ((from, _), medium) = (filled().await, Medium::new());
    from.client().push_image("other", "v1", &Image::small(9)).await;
    let quotas = json!([{ "repositories": ["app"], "size": "50KB" }]);
    let to = Shape::AllInOne.start(Settings::default().set("/storage/quotas", quotas)).await;
    // A quota refuses nothing before its first count.
    let (client, seed) = (to.client(), AtomicU64::new(100));
    wait::until("the quota applies", async || {
        let bytes = content::bytes(seed.fetch_add(1, Ordering::Relaxed), 60_000);
        let upload = client.start_upload("app").await;
        client.finish_upload(&upload, &content::digest_of(&bytes), &bytes).await.status == 403
    })
    .await;
    let archive = medium.file("a.tar");
    result(&from, "export", &["--output", &archive]);
    assert_refused(&to.run("import", &[&archive]), &["could not import app:v", "quota"]);
    assert_eq!(to.client().tags("other").await, ["v1"]);
}

#[tokio::test]
#[ignore = "needs script"]
async fn a_terminal_neither_gets_an_archive_nor_is_read_as_one() {
    let script = needs::program("script");
    let registry = Sandbox::builder().prepare();
    assert_eq!(registry.run("verify").code, Some(0));
    for command in ["export", "import"] {
        let program = sandbox::command().get_program().display().to_string();
        let line = format!("'{program}' {command} '{}'", registry.config_file().display());
        let output = Command::new(&script).args(["-qec", &line, "/dev/null"]).output().unwrap();
        assert_refused(&finished(output), &["is a terminal"]);
    }
}

//! Rotates the logs of a registry with the packages' file for logrotate.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use zot_services::needs;
use zot_tests::{Sandbox, wait};

use super::{run, text};

#[tokio::test]
#[ignore = "needs logrotate"]
async fn rotated_logs_go_on_in_new_files() {
    let logrotate = needs::program("logrotate");
    let builder = Sandbox::builder();
    let directory = builder.directory();
    let logs = directory.join("logs");
    fs::create_dir(&logs).unwrap();
    let (output, audit) = (logs.join("zot.log"), logs.join("audit.log"));
    let builder = builder
        .set("/log/output", output.to_str().unwrap())
        .set("/log/audit", audit.to_str().unwrap());
    let sandbox = builder.start().await;
    let push = async || sandbox.client().post("/v2/app/blobs/uploads/").await.expect(202);
    push().await;
    let lines = |file: &Path| fs::read_to_string(file).unwrap_or_default().lines().count();
    wait::until("the push is audited", async || lines(&audit) == 1).await;
    // The log is written in the background, and an empty file is not rotated.
    wait::until("the log has lines", async || lines(&output) > 0).await;

    // In place of systemd: one unit runs, and is reloaded as its file says.
    let programs = directory.join("programs");
    fs::create_dir(&programs).unwrap();
    let systemctl = format!(
        "#!/bin/sh\ncase \"$*\" in\n'--quiet is-active zot') ;;\n'reload zot') kill -HUP {} ;;\n*) exit 3 ;;\nesac\n",
        sandbox.pid()
    );
    fs::write(programs.join("systemctl"), systemctl).unwrap();
    fs::set_permissions(programs.join("systemctl"), fs::Permissions::from_mode(0o755)).unwrap();
    // Only the package's user differs.
    let settings = text("logrotate")
        .replace("/var/log/zot", logs.to_str().unwrap())
        .replace("\tsu zot zot\n", "");
    let file = directory.join("logrotate");
    fs::write(&file, settings).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    run(Command::new(logrotate)
        .arg("--force")
        .arg("--state")
        .arg(directory.join("state"))
        .arg(&file)
        .env("PATH", path));

    // A new file exists a moment before lines go to it.
    let new_log = || fs::read_to_string(&output).unwrap_or_default();
    wait::until_logged("reopened the log files", new_log).await;
    push().await;
    wait::until("the next push is in the new file", async || lines(&audit) == 1).await;
    assert_eq!(lines(&logs.join("audit.log.1")), 1);
    assert!(lines(&logs.join("zot.log.1")) > 0);
}

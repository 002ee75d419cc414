//! Tests of the disk itself. If a simulated power cut lost nothing, it would prove nothing.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
};

use super::{Disk, Frozen, LAZY, PLAIN};

#[test]
#[ignore = "needs root"]
fn a_power_cut_keeps_what_was_synced_and_loses_the_rest() {
    for flavour in [LAZY, PLAIN] {
        let disk = Disk::new(64, flavour);
        let mut synced = File::create(disk.path().join("synced")).unwrap();
        synced.write_all(b"kept").unwrap();
        synced.sync_all().unwrap();
        fs::write(disk.path().join("forgotten"), b"lost").unwrap();
        let copy = disk.copy();
        synced.write_all(b"and what comes later").unwrap();
        synced.sync_all().unwrap();
        drop(synced);
        disk.go_on_from(&copy);
        assert_eq!(fs::read(disk.path().join("synced")).unwrap(), b"kept");
        assert!(!disk.path().join("forgotten").exists());
    }
}

#[test]
#[ignore = "needs root"]
fn a_disk_that_fails_takes_and_gives_nothing() {
    let disk = Disk::new(64, PLAIN);
    let file = disk.path().join("file");
    fs::write(&file, b"1").unwrap();
    disk.fail();
    assert!(fs::read(&file).is_err() && fs::write(&file, b"2").is_err());
    disk.mount_again();
    fs::write(&file, b"3").unwrap();
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_takes_nothing_until_it_has_space_again() {
    let disk = Disk::new(32, PLAIN);
    disk.fill(0);
    let refused = fs::write(disk.path().join("more"), [0; 65536]).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::StorageFull);
    disk.free();
    fs::write(disk.path().join("more"), [0; 65536]).unwrap();
}

#[test]
#[ignore = "needs root"]
fn a_frozen_file_refuses_those_who_have_it_open() {
    let disk = Disk::new(32, PLAIN);
    let mut open = File::create(disk.path().join("file")).unwrap();
    let frozen = Frozen::new(&disk.path().join("file"));
    assert!(open.write_all(b"1").is_err());
    drop(frozen);
    open.write_all(b"1").unwrap();
}

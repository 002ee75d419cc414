//! Only `zot-os` may use what only Linux has, so that the product builds and runs on macOS.

use super::{assert_nothing, is_product, sources};

/// The modules and items of rustix that macOS has too. Check that before adding one.
const PORTABLE: &str = "
    buffer spare_capacity
    fs Access AtFlags CWD Mode OFlags StatVfs accessat fstatvfs fsync open statvfs
    io Errno INTR pread write writev
    net sockopt set_ipv6_v6only
    param page_size
    process Pid Resource Rlimit Signal geteuid getrlimit kill_process_group setpriority_pgrp
        setrlimit test_kill_process
    system uname
    time ClockId clock_gettime";

/// Other signs of code for one system.
const SIGNS: [&str; 7] = [
    "\"/proc/",
    "\"/sys/",
    "os::linux",
    "target_os = \"linux\"",
    "OFlags::NOATIME",
    "OFlags::PATH",
    "OFlags::TMPFILE",
];

/// Returns what a source uses that may exist only on Linux. Its tests do not count.
fn unportable(source: &str) -> Vec<&str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let paths =
        code.split("rustix::").skip(1).map(|rest| rest.split([';', '(', ')']).next().unwrap());
    let names = paths.flat_map(|path| path.split(|letter| !is_in_name(letter)));
    let is_unknown =
        |name: &&str| !name.is_empty() && !PORTABLE.split_whitespace().any(|it| it == *name);
    names.filter(is_unknown).chain(SIGNS.into_iter().filter(|sign| code.contains(sign))).collect()
}

#[test]
fn only_zot_os_uses_what_only_linux_has() {
    let is_checked = |path: &str| {
        is_product(path)
            && !path.contains("/examples/")
            && !path.starts_with("proto/os/src/linux/")
            && path != "proto/os/src/lib.rs"
    };
    let mut wrong = Vec::new();
    for (path, text) in sources().into_iter().filter(|(path, _)| is_checked(path)) {
        wrong.extend(unportable(&text).iter().map(|name| format!("{path}: {name}")));
    }
    assert_nothing("not known to exist on macOS; add it to `zot_os::Os`", &wrong);
}

#[test]
fn imports_calls_and_paths_are_found() {
    let source = r#"use rustix::{fs::{open, syncfs}, io::Errno};
        fn f() { rustix::system::sysinfo(); rustix::system::uname(); read("/proc/stat"); }"#;
    assert_eq!(unportable(source), ["syncfs", "sysinfo", "\"/proc/"]);
}

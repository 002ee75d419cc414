//! The contract of [`Os`]. Each test runs against every implementation that this system has.

use std::{
    fs::{self, File},
    io::{ErrorKind, IoSlice, Read as _, Write as _},
    os::{
        fd::AsFd as _,
        unix::{
            fs::{FileExt as _, MetadataExt as _},
            net::{UnixListener, UnixStream},
        },
    },
    path::Path,
    process::Stdio,
};

use rustix::process::{Pid, Resource, getrlimit};

use crate::{Os, ProcessLimits};

macro_rules! contract {
    ($($test:ident),* $(,)?) => {
        #[cfg(target_os = "linux")]
        mod linux {
            $(#[test] fn $test() { super::$test(&crate::linux::Linux) })*
        }
        mod portable {
            $(#[test] fn $test() { super::$test(&crate::portable::Portable) })*
        }
    };
}

contract![
    what_does_not_exist_is_not_cached,
    advice_changes_no_content,
    allocation_takes_space_and_keeps_content,
    a_tree_is_synced_if_it_exists,
    a_range_of_a_file_arrives_through_a_full_socket,
    bytes_that_more_follow_arrive_in_order,
    a_closed_socket_is_an_error,
    a_socket_in_a_deep_directory_is_reached_by_a_short_path,
    memory_and_usage_are_reported,
    the_limit_on_open_files_is_never_lowered,
    a_child_gets_its_arguments_and_limits,
    a_missing_program_is_not_found,
];

const LIMITS: ProcessLimits = ProcessLimits { memory_bytes: 1 << 30, file_bytes: 4096 };

fn file_with(content: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    file
}

fn content_of(file: &File) -> Vec<u8> {
    let mut content = vec![0; file.metadata().unwrap().len() as usize];
    file.read_exact_at(&mut content, 0).unwrap();
    content
}

fn what_does_not_exist_is_not_cached(os: &dyn Os) {
    assert!(os.open_cached(&tempfile::tempdir().unwrap().path().join("missing")).is_none());
    assert!(!os.is_cached(&file_with(b"four"), 4));
}

fn advice_changes_no_content(os: &dyn Os) {
    let file = file_with(&[7; 10_000]);
    os.disable_readahead(&file);
    os.evict(&file, 0, None);
    assert_eq!(content_of(&file), [7; 10_000]);
}

fn allocation_takes_space_and_keeps_content(os: &dyn Os) {
    let (file, mut expected) = (file_with(b"kept"), b"kept".to_vec());
    expected.resize(200_001, 0);
    for size in [200_001, 2] {
        os.allocate(&file, size).unwrap();
        assert!(content_of(&file) == expected, "after allocating {size} bytes");
    }
    assert!(file.metadata().unwrap().blocks() * 512 >= 200_001);
}

fn a_tree_is_synced_if_it_exists(os: &dyn Os) {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("a")).unwrap();
    fs::write(directory.path().join("a/b"), "content").unwrap();
    os.sync_tree(directory.path()).unwrap();
    let missing = os.sync_tree(&directory.path().join("missing"));
    assert_eq!(missing.unwrap_err().kind(), ErrorKind::NotFound);
}

fn a_range_of_a_file_arrives_through_a_full_socket(os: &dyn Os) {
    let content: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
    let (file, (near, mut far)) = (file_with(&content), UnixStream::pair().unwrap());
    near.set_nonblocking(true).unwrap();
    let (mut at, end, mut received) = (5, content.len() - 7, Vec::new());
    let (mut buffer, mut was_full) = (vec![0; 100_000], false);
    while at < end {
        match os.send_file(near.as_fd(), &file, at as u64, end - at) {
            Ok(sent @ 1..) => at += sent,
            refused => {
                assert_eq!(refused.unwrap_err().kind(), ErrorKind::WouldBlock);
                was_full = true;
                let read = far.read(&mut buffer).unwrap();
                received.extend_from_slice(&buffer[..read]);
            }
        }
    }
    drop(near);
    far.read_to_end(&mut received).unwrap();
    assert!(was_full);
    assert!(received == content[5..end]);
    let (near, _far) = UnixStream::pair().unwrap();
    assert_eq!(os.send_file(near.as_fd(), &file, content.len() as u64, 1).unwrap(), 0);
}

fn bytes_that_more_follow_arrive_in_order(os: &dyn Os) {
    let (near, far) = UnixStream::pair().unwrap();
    let head = [IoSlice::new(b"one "), IoSlice::new(b"two ")];
    assert_eq!(os.send_more(near.as_fd(), &head).unwrap(), 8);
    assert_eq!(os.send_file(near.as_fd(), &file_with(b"three"), 0, 5).unwrap(), 5);
    drop(near);
    assert_eq!(std::io::read_to_string(far).unwrap(), "one two three");
}

fn a_closed_socket_is_an_error(os: &dyn Os) {
    let (near, _far) = UnixStream::pair().unwrap();
    near.shutdown(std::net::Shutdown::Write).unwrap();
    let head = os.send_more(near.as_fd(), &[IoSlice::new(b"head")]);
    let body = os.send_file(near.as_fd(), &file_with(b"body"), 0, 4);
    assert_eq!([head, body].map(|sent| sent.unwrap_err().kind()), [ErrorKind::BrokenPipe; 2]);
}

fn a_socket_in_a_deep_directory_is_reached_by_a_short_path(os: &dyn Os) {
    let directory = tempfile::tempdir().unwrap();
    let deep = directory.path().join("d".repeat(200));
    assert_eq!(os.short_path(&deep).unwrap_err().kind(), ErrorKind::NotFound);
    fs::create_dir(&deep).unwrap();
    let listener = UnixListener::bind(os.short_path(&deep).unwrap().join("socket")).unwrap();
    let short = os.short_path(&deep).unwrap();
    let address = short.join("socket");
    let _client = UnixStream::connect(&address).unwrap();
    listener.accept().unwrap();
    drop(short);
    assert!(deep.join("socket").exists());
    assert!(!address.exists());
}

fn memory_and_usage_are_reported(os: &dyn Os) {
    assert!(os.memory_bytes().unwrap() >= 64 << 20);
    let usage = os.usage();
    assert!((0.0..3600.0).contains(&usage.cpu_seconds.unwrap()), "{usage:?}");
    assert!(usage.open_files.unwrap() >= 3.0, "{usage:?}");
}

fn the_limit_on_open_files_is_never_lowered(os: &dyn Os) {
    let limit = getrlimit(Resource::Nofile);
    let [current, raised, maximum] =
        [limit.current, os.open_files_max(), limit.maximum].map(|it| it.unwrap_or(u64::MAX));
    assert!((current..=maximum).contains(&raised), "{raised} with {limit:?}");
}

fn a_child_gets_its_arguments_and_limits(os: &dyn Os) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a $name with 'quotes'");
    // The child waits for the end of its input, because the limits may arrive after its start.
    let script = r#"read -r line; ulimit -d; trap '' XFSZ; head -c 100000 /dev/zero > "$1""#;
    let mut command = os.limited_command(Path::new("sh"), LIMITS).unwrap();
    command.args(["-c", script, "sh"]).arg(&file);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let child = command.spawn().unwrap();
    os.apply_limits(Pid::from_child(&child), LIMITS).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(!output.status.success());
    // The shell of macOS may count blocks of twice the size.
    let written = fs::metadata(file).unwrap().len();
    assert!((LIMITS.file_bytes..=2 * LIMITS.file_bytes).contains(&written), "{written}");
    if cfg!(target_os = "linux") {
        assert_eq!(str::from_utf8(&output.stdout).unwrap(), "1048576\n");
    }
}

fn a_missing_program_is_not_found(os: &dyn Os) {
    for program in ["zot-no-such-program", "/no/such/program"] {
        let command = os.limited_command(Path::new(program), LIMITS);
        let status = command.and_then(|mut command| command.status());
        assert_eq!(status.unwrap_err().kind(), ErrorKind::NotFound, "{program}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn bytes_leave_a_pipe_for_a_socket_or_for_memory() {
    let pipe = crate::linux::Linux.open_pipe(1 << 20).unwrap();
    let (mut near, far) = UnixStream::pair().unwrap();
    near.write_all(b"sent, read").unwrap();
    assert_eq!(pipe.fill(far.as_fd(), 100).unwrap(), 10);
    assert_eq!(pipe.send(far.as_fd(), 6).unwrap(), 6);
    let (mut sent, mut read) = ([0; 6], Vec::with_capacity(100));
    near.read_exact(&mut sent).unwrap();
    assert_eq!(pipe.read(&mut read).unwrap(), 4);
    assert_eq!((&sent, &read[..]), (b"sent, ", &b"read"[..]));
    assert_eq!(pipe.read(&mut read).unwrap_err().kind(), ErrorKind::WouldBlock);
}

//! Network namespaces on one bridge, each with a limited bandwidth.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use zot_services::Process;

/// The address of the bridge. The clients, the bucket and the database are there.
pub(super) const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 52, 0, 1);
/// Large packets keep the kernel's work for each byte small.
const MTU: u32 = 9000;

/// A namespace with one address. It ends when this is dropped, and its processes have ended.
pub(super) struct NetworkHost {
    pub(super) address: Ipv4Addr,
    holder: Process,
}

/// Creates the bridge in the namespace of this process, which must be its own.
pub(super) fn create_bridge() -> anyhow::Result<()> {
    shell(
        Command::new("sh"),
        &format!(
            "ip link set lo up; ip link add name switch mtu {MTU} type bridge; \
             ip address add {BRIDGE}/24 dev switch; ip link set switch up"
        ),
    )
}

/// Makes a port of 127.0.0.1 reachable on the bridge, for as long as this process runs. `inspect`
/// sees the bytes that clients send.
pub(super) fn forward(port: u16, inspect: fn(&[u8])) -> anyhow::Result<()> {
    let listener = TcpListener::bind((BRIDGE, port)).context("listen on the bridge")?;
    let connect = move |near: TcpStream| -> io::Result<()> {
        let far = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        let (near_too, far_too) = (near.try_clone()?, far.try_clone()?);
        thread::spawn(move || relay(near, far, inspect));
        thread::spawn(move || relay(far_too, near_too, |_| {}));
        Ok(())
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|near| drop(connect(near))));
    Ok(())
}

fn relay(mut from: TcpStream, mut to: TcpStream, inspect: fn(&[u8])) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 256 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        inspect(&buffer[..length]);
        to.write_all(&buffer[..length])?;
    }
    to.shutdown(Shutdown::Both)
}

impl NetworkHost {
    /// Creates the host with this number, from 2 to 254.
    pub(super) fn create(number: u8, log: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sleep", "infinity"]);
        let mut holder = Process::spawn(command, log);
        let (pid, own) = (holder.pid(), fs::read_link("/proc/self/ns/net")?);
        while fs::read_link(format!("/proc/{pid}/ns/net"))? == own {
            ensure!(holder.is_running(), "cannot create a network namespace");
            thread::sleep(Duration::from_millis(2));
        }
        let [a, b, c, _] = BRIDGE.octets();
        let host = Self { address: Ipv4Addr::new(a, b, c, number), holder };
        shell(
            Command::new("sh"),
            &format!(
                "ip link add name port{number} mtu {MTU} type veth peer name eth0 mtu {MTU} netns {pid}; \
                 ip link set port{number} master switch up"
            ),
        )?;
        let address = host.address;
        shell(
            host.command(Path::new("sh")),
            &format!(
                "ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up"
            ),
        )?;
        Ok(host)
    }

    /// Returns a command that runs on this host.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.holder.pid())).arg(program);
        command
    }

    /// Limits the bytes per second that the host sends, and the bytes in flight on each connection.
    pub(super) fn limit(&self, rate: u64, window: u32) -> anyhow::Result<()> {
        // The queue drops nothing. Small send buffers keep it short instead, so that requests and
        // acknowledgements do not wait for long behind the bytes of blobs.
        let script = format!(
            "echo 4096 16384 {window} > /proc/sys/net/ipv4/tcp_wmem; \
             echo reno > /proc/sys/net/ipv4/tcp_congestion_control; \
             tc qdisc replace dev eth0 root tbf rate {rate}bps burst 256k limit 64m"
        );
        shell(self.command(Path::new("sh")), &script)
    }

    /// Returns the bytes that the host has sent.
    pub(super) fn sent_bytes(&self) -> anyhow::Result<u64> {
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", self.holder.pid()))?;
        let counters = devices.lines().find_map(|line| line.trim().strip_prefix("eth0:"));
        let sent = counters.and_then(|counters| counters.split_whitespace().nth(8)?.parse().ok());
        sent.context("read the counters of eth0")
    }
}

fn shell(mut sh: Command, script: &str) -> anyhow::Result<()> {
    let output = sh.args(["-ec", script]).output().with_context(|| format!("run `{script}`"))?;
    ensure!(output.status.success(), "`{script}`: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

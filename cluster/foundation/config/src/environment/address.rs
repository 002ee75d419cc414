//! Checks that a process can listen at an address.

use std::io::{self, ErrorKind};
use std::net::{TcpListener, ToSocketAddrs};

use crate::http::HttpConfig;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// An address at which a process cannot listen.
#[derive(Debug, thiserror::Error)]
pub enum ListenAddressError {
    /// The host name is unknown.
    #[error("`{address}` cannot be resolved")]
    Unresolved {
        /// The address.
        address: String,
        /// The resolver's error.
        #[source]
        source: io::Error,
    },
    /// The address belongs to another machine, or this user may not use the port.
    #[error("cannot listen on {address}")]
    Refused {
        /// The address.
        address: String,
        /// The system's error.
        #[source]
        source: io::Error,
    },
}

/// Tries to listen at an address. A port in use is fine, because the registry itself may be
/// running.
///
/// # Errors
/// No process of this user can listen there.
pub fn try_listening(address: &str) -> Result<(), ListenAddressError> {
    let resolved = address.to_socket_addrs().map(Iterator::collect::<Vec<_>>);
    let addresses = resolved
        .map_err(|source| ListenAddressError::Unresolved { address: address.to_owned(), source })?;
    // The listener is closed at once; a port that was listened on without a connection is free
    // again immediately.
    match TcpListener::bind(addresses.as_slice()) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrInUse => Ok(()),
        Err(source) => Err(ListenAddressError::Refused { address: address.to_owned(), source }),
    }
}

/// Reports an address at which the registry could not listen.
pub(super) fn check(http: &HttpConfig, path: &KeyPath, report: &ConfigReport) {
    let Err(error) = try_listening(&http.listen_address()) else { return };
    match &error {
        ListenAddressError::Unresolved { source, .. } => {
            report.problem(
                &path.key("address"),
                format!("`{}` cannot be resolved: {source}", http.address),
            );
        }
        ListenAddressError::Refused { source, .. }
            if source.kind() == ErrorKind::PermissionDenied =>
        {
            let message = format!(
                "{error}: ports below 1024 need the capability CAP_NET_BIND_SERVICE, which the packages' systemd units grant"
            );
            report.problem(&path.key("port"), message);
        }
        ListenAddressError::Refused { source, .. } => {
            report.problem(&path.key("address"), format!("{error}: {}", source.kind()))
        }
    }
}

/// Reports an `address:port` on which no process of this machine could listen.
pub(super) fn check_listen(address: &str, path: &KeyPath, report: &ConfigReport) {
    if let Err(error) = try_listening(address) {
        let (ListenAddressError::Unresolved { source, .. }
        | ListenAddressError::Refused { source, .. }) = &error;
        report.problem(path, format!("{error}: {source}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(address: &str, port: u16) -> Vec<String> {
        let report = ConfigReport::default();
        let http = HttpConfig { address: address.to_owned(), port, ..HttpConfig::default() };
        check(&http, &KeyPath::of("http"), &report);
        report.into_parts().0.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_address_of_this_machine_is_fine_even_in_use() {
        let running = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = running.local_addr().unwrap().port();
        assert_eq!(problems("127.0.0.1", port), Vec::<String>::new());
        assert_eq!(problems("127.0.0.1", 0), Vec::<String>::new());
    }

    #[test]
    fn an_address_of_another_machine_is_a_problem() {
        // No machine has an address of TEST-NET-1.
        let said = problems("192.0.2.1", 0);
        assert!(said[0].starts_with("http.address: cannot listen on 192.0.2.1:0: "), "{said:?}");
    }
}

//! Receives signals: SIGTERM and SIGINT stop the process, SIGHUP reloads its files.

use std::fmt;
use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal as listen};

/// A signal that stops the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownSignal {
    /// SIGTERM, sent by supervisors.
    Terminate,
    /// SIGINT, sent by Ctrl-C.
    Interrupt,
}

impl fmt::Display for ShutdownSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Terminate => "SIGTERM",
            Self::Interrupt => "SIGINT",
        })
    }
}

/// Receives shutdown signals from its creation on, so that none is lost while the process starts.
#[derive(Debug)]
pub struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl ShutdownSignals {
    /// Handles SIGTERM and SIGINT from now on. It must be called inside a runtime.
    ///
    /// # Errors
    /// The system refuses the handler.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal. The first one starts the shutdown, and a second one may shorten
    /// it.
    pub async fn received(&mut self) -> ShutdownSignal {
        tokio::select! {
            _ = self.terminate.recv() => ShutdownSignal::Terminate,
            _ = self.interrupt.recv() => ShutdownSignal::Interrupt,
        }
    }
}

/// Waits for SIGTERM or SIGINT. Signals before the first poll are lost; [`ShutdownSignals`]
/// receives those too.
///
/// # Errors
/// The system refuses the handler.
pub async fn signal() -> io::Result<ShutdownSignal> {
    Ok(ShutdownSignals::listen()?.received().await)
}

/// Receives SIGHUP, which stops a process without a handler.
#[derive(Debug)]
pub struct ReloadSignals(Signal);

impl ReloadSignals {
    /// Handles SIGHUP from now on. It must be called inside a runtime.
    ///
    /// # Errors
    /// The system refuses the handler.
    pub fn listen() -> io::Result<Self> {
        listen(SignalKind::hangup()).map(Self)
    }

    /// Waits for the next signal. Several that arrive together count once.
    pub async fn received(&mut self) {
        self.0.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    fn raise(signal: Signal) {
        kill_process(getpid(), signal).unwrap();
    }

    #[tokio::test]
    async fn consecutive_shutdown_signals_are_received_and_distinguished() {
        let mut signals = ShutdownSignals::listen().unwrap();
        raise(Signal::TERM);
        assert_eq!(signals.received().await.to_string(), "SIGTERM");
        raise(Signal::INT);
        assert_eq!(signals.received().await.to_string(), "SIGINT");
    }

    #[tokio::test]
    async fn a_hangup_is_received_and_does_not_end_the_process() {
        let mut signals = ReloadSignals::listen().unwrap();
        raise(Signal::HUP);
        signals.received().await;
        raise(Signal::HUP);
        signals.received().await;
    }
}

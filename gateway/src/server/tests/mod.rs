//! Tests of the server loop from outside: addresses, waits, timeouts and the end.

mod crowded;
mod drain;
mod expect;
mod held;
mod peers;
mod tls;
mod unsupplied;
mod waiting;

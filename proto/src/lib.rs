//! The wire format of the internal plane: the gRPC messages and services ([`v1`]), and their
//! conversions to and from the types of the contract ([`convert`]).
//!
//! This crate does no I/O. `zot-rpc` has the client and the server.
//!
//! `proto/zot/v1/*.proto` defines the messages, `v1/` is the generated code, and `convert/`
//! validates each message once.

pub mod convert;
pub mod v1;

//! Tests of the internal plane, with a client and a server that are connected.
#![cfg(test)]

mod cluster;
mod contract;
mod failures;
mod files;
mod lanes;
mod legacy_paths;
mod overload;
mod scripted;
mod secured;
mod streams;
mod wire;
mod without_lanes;

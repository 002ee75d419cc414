//! Tests of the engine through its public API.

#![cfg(test)]

mod contract;
mod layouts;
mod leases;
mod together;

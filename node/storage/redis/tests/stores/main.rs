//! Tests of the stores with real Redis servers.

#![cfg(test)]

mod metadata;
mod sessions;

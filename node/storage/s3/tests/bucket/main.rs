//! Tests of the store with a real S3 server: the suites of the port and of the contract, and
//! failures between the store and the server.

#![cfg(test)]

mod adoption;
mod calls;
mod damage;
mod faults;
mod google;
mod limits;
mod listing;
mod mock;
mod opening;
mod orphans;
mod proxy;
mod reads;
mod rules;
mod server;
mod suites;

//! Tests of clusters whose processes die, join and leave, with real gateways, nodes, S3, DynamoDB,
//! PostgreSQL and Redis.
#![cfg(test)]

mod audited_changes;
mod claims;
mod every_day;
mod failover;
mod lists;
mod members;
mod membership;
mod memory;
mod redirect;
mod removal;
mod restart;
mod segments;
mod start;
mod tags;
mod uploads;
mod without_redis;
mod worker;
mod wrong_store;

//! Tests with real engines and maintenance, on stores in memory.

mod faulty_rows;
mod fixture;
mod protection;
mod reports;
mod simulation;
mod sites;

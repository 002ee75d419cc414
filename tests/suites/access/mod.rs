//! Logins and access rules on real ports. Each file has one kind of login or one rule.

mod administrators;
mod api_keys;
mod audit;
mod canary;
mod certificates;
mod directory;
mod foreign_logins;
mod hot_images;
mod matrix;
mod namespaces;
mod passwords;
mod private_marks;
mod private_upstreams;
mod projects;
mod public_keys;
mod rate;
mod reload;
mod removed_users;
mod secrets;
mod strangers;
mod truncated_config;
mod ways;
mod web_ui;
mod workloads;

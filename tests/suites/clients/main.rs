//! Tests with real clients and the specification's conformance suite.
#![cfg(test)]

mod api_keys;
mod archives;
mod authority;
mod buildah;
mod chromium;
mod compose;
mod conformance;
mod containerd;
mod crane;
mod daemon;
mod docker;
mod docker_tls;
mod everyday_pages;
mod helm;
mod immutable_tags;
mod large;
mod layout;
mod layouts;
mod mirror_logins;
mod ollama;
mod oras;
mod pages;
mod passwords;
mod program;
mod project_pages;
mod redirect;
mod regctl;
mod robots;
mod scanners;
mod several_ways;
mod signatures;
mod skopeo;
mod tls;
mod tokens;
mod zli;

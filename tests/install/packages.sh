# shellcheck shell=bash
# Declares the Debian packages that the tests and benchmarks use.

has_python_module() { python3 -c "import importlib.util as u, sys; sys.exit(not u.find_spec('$1'))" 2>/dev/null; }

# For the build, and for installing the other tools.
package build-essential has cc strip
package perl has perl
package golang-go has go
package nodejs has node
package npm has npm
package python3-pip has_python_module pip
package python3-venv has_python_module ensurepip
package jq has jq

# For faults of disks, networks and clocks, and for measurements.
package e2fsprogs has mkfs.ext4
package mount has mount
package util-linux has unshare
package iproute2 has ip tc
package iptables has iptables
package libfaketime has_file '/usr/lib/*/faketime/libfaketimeMT.so.1'
package strace has strace

# Clients.
package buildah has buildah
package chromium has chromium
package chromium-driver has chromedriver
package containerd has ctr containerd
package curl has curl
package docker.io has docker dockerd
package docker-compose has docker-compose
package openssh-client has ssh-keygen
package openssl has openssl
package podman has podman
package runc has runc
package skopeo has skopeo
package umoci has umoci
package unzip has unzip
package zstd has zstd

# Servers.
package default-jre-headless has java
package docker-registry has docker-registry
package etcd-server has etcd
package haproxy has haproxy
package ldap-utils has ldapmodify
package nats-server has nats-server
package nginx has nginx
package patroni has patroni
package pgbouncer has pgbouncer
package postgresql has_file '/usr/lib/postgresql/*/bin/initdb'
package prometheus has prometheus
package redis-sentinel has redis-sentinel
package redis-server has redis-server
package slapd has slapd

# They read the files of deploy/.
package logrotate has logrotate
package systemd has systemd-analyze

#!/usr/bin/env bash
# Builds sigstore-oracle, with which the tests of zot-trust compare their verdicts. If that fails, those tests skip by name.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
cache="$(realpath -m "${CARGO_TARGET_DIR:-target}")/services"
mkdir -p "$cache/log"

cargo build --locked --manifest-path tests/install/sigstore-oracle/Cargo.toml --target-dir "$cache/sigstore-oracle" >"$cache/log/sigstore-oracle" 2>&1 ||
  echo "left out: sigstore-oracle (see $cache/log/sigstore-oracle)"

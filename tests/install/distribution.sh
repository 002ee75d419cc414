#!/usr/bin/env bash
# Builds Distribution 3 from its Go module, for the tests that adopt its storage. If that fails, those tests skip by name.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
cache="$(realpath -m "${CARGO_TARGET_DIR:-target}")/services"
mkdir -p "$cache/log"
export PATH="$PATH:/usr/local/go/bin"

[ -x "$cache/distribution3/registry" ] ||
  CGO_ENABLED=0 GOBIN="$cache/distribution3" go install github.com/distribution/distribution/v3/cmd/registry@v3.1.2 >"$cache/log/distribution3" 2>&1 ||
  echo "left out: Distribution 3 (see $cache/log/distribution3)"

#!/usr/bin/env bash
# Installs the vulnerability scanners that tests/suites/clients/scanners.rs runs, and builds their databases. What cannot be had here is named, and its
# tests skip by name. Nothing is done twice.
#
# Compiling the scanners takes 20 minutes of CPU time, so they come from conda-forge if micromamba is there. ZOT_TEST_FULL=1 compiles the Trivy of the
# container image, which is newer.
set -uo pipefail
cd "$(dirname "$0")/../.."
cache="$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients"
export PATH="$PATH:/usr/local/go/bin"
mkdir -p "$cache/bin" "$cache/log"

GRYPE=github.com/anchore/grype@v0.110.0
TRIVY=github.com/aquasecurity/trivy@v0.70.0
SHIPPED_TRIVY=github.com/aquasecurity/trivy@v$(sed -n 's/^ARG TRIVY_IMAGE=[^:]*:\([^@]*\)@.*/\1/p' deploy/Dockerfile)

compile_scanner() {
  GOEXPERIMENT=jsonv2 GOBIN="$cache/bin" go install "${2%@*}/cmd/$1@${2#*@}"
}

install_scanner() {
  [ -x "$cache/bin/$1" ] && return
  micromamba create -y -q -p "$cache/$1" -c conda-forge "$1=${2#*@v}" && ln -sf "../$1/bin/$1" "$cache/bin/$1" || compile_scanner "$@"
}

make_databases() {
  [ -f "$cache/vulnerabilities/trivy/metadata.json" ] && return
  local module="$cache/databases"
  mkdir -p "$module" && cp tests/install/scanners/main.go "$module/" && cd "$module" || return
  [ -f go.mod ] || go mod init databases
  go get "${GRYPE%@*}/grype/db/v6@${GRYPE#*@}" go.etcd.io/bbolt@v1.5.1 && go run . "$cache/vulnerabilities"
}

install_scanner grype "$GRYPE" >"$cache/log/grype" 2>&1
if [ "${ZOT_TEST_FULL:-}" = 1 ]; then
  rm -f "$cache/bin/trivy" && compile_scanner trivy "$SHIPPED_TRIVY"
else
  install_scanner trivy "$TRIVY"
fi >"$cache/log/trivy" 2>&1
(make_databases) >"$cache/log/vulnerabilities" 2>&1
for program in grype trivy; do [ -x "$cache/bin/$program" ] || echo "left out: $program (see $cache/log/$program)"; done
exit 0

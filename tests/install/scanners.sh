# shellcheck shell=bash disable=SC2154
# Declares the vulnerability scanners that tests/suites/clients/scanners.rs runs, and their databases. They go to target/clients.

GRYPE=github.com/anchore/grype@v0.110.0
TRIVY=github.com/aquasecurity/trivy@v0.70.0
SHIPPED_TRIVY=github.com/aquasecurity/trivy@v$(sed -n 's/^ARG TRIVY_IMAGE=[^:]*:\([^@]*\)@.*/\1/p' deploy/Dockerfile)
BBOLT=go.etcd.io/bbolt@v1.5.1

compile_scanner() { GOEXPERIMENT=jsonv2 GOBIN="$clients/bin" go install "${2%@*}/cmd/$1@${2#*@}"; }

# Compiling both scanners takes 20 minutes of CPU time, so Go is only the fallback.
download_or_compile_scanner() {
  { conda_create "$clients/$1" "$1=${2#*@v}" && ln -sf "../$1/bin/$1" "$clients/bin/$1"; } || compile_scanner "$@"
}

tool grype "$(conda_or_go)" "$GRYPE" "$clients/bin/grype"
install_grype() { download_or_compile_scanner grype "$GRYPE"; }

# A full run tests the Trivy of the container image, which conda-forge does not have yet. Once compiled, it stays in use.
if [ "${ZOT_TEST_FULL:-}" = 1 ] || [ "$(installed_version trivy)" = "$SHIPPED_TRIVY" ]; then
  tool trivy Go "$SHIPPED_TRIVY" "$clients/bin/trivy"
  install_trivy() { compile_scanner trivy "$SHIPPED_TRIVY"; }
else
  tool trivy "$(conda_or_go)" "$TRIVY" "$clients/bin/trivy"
  install_trivy() { download_or_compile_scanner trivy "$TRIVY"; }
fi

tool vulnerabilities Go "tests/install/scanners at $(hash_of tests/install/scanners/main.go) with ${GRYPE##*/} ${BBOLT##*/}" \
  "$clients/vulnerabilities/trivy/metadata.json"
install_vulnerabilities() {
  local module="$clients/databases"
  rm -rf "$clients/vulnerabilities"
  mkdir -p "$module" && cp tests/install/scanners/main.go "$module/" && cd "$module" || return
  [ -f go.mod ] || go mod init databases
  go get "${GRYPE%@*}/grype/db/v6@${GRYPE#*@}" "$BBOLT" && go run . "$clients/vulnerabilities"
}

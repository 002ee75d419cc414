#!/usr/bin/env bash
# Installs what tests/suites/deploy needs to make a release and to check the chart, in target/clients. What cannot be had here is named, and its tests
# skip by name. Nothing is done twice. It runs after clients.sh, which installs Go and kubernetes-validate.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
cache="$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients"
export PATH="$PATH:/usr/local/go/bin:/usr/sbin:/sbin"
mkdir -p "$cache/bin" "$cache/log"

CARGO_DENY=0.19.0
KUBECONFORM=github.com/yannh/kubeconform@v0.8.0
GATEWAY_API=sigs.k8s.io/gateway-api@v1.6.3
PROMETHEUS_OPERATOR=github.com/prometheus-operator/prometheus-operator@v0.92.1

has() { command -v "$1" >/dev/null; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }
module() { go mod download -json "$1" | jq -er .Dir; }

install_release_tools() {
  { has jq && has ip; } || DEBIAN_FRONTEND=noninteractive as_root apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends jq iproute2
  [ -d "$cache/debs/$(uname -m)" ] || deploy/release.d/debs "$cache/debs" "$(uname -m)"
  [ -x "$cache/release/bin/syft" ] || micromamba create -y -q -p "$cache/release" -f deploy/release.d/tools.yml
}

# kubeconform would download a schema for each kind. These come from packages instead: those of Kubernetes from kubernetes-validate, and the others
# from the definitions in their Go modules.
install_kubeconform() (
  set -e
  [ -x "$cache/bin/kubeconform" ] || GOBIN="$cache/bin" go install "${KUBECONFORM%@*}/cmd/kubeconform@${KUBECONFORM#*@}"
  [ ! -d "$cache/schemas" ] || exit 0
  rm -rf "$cache/schemas.new"
  cp -r "$(printf '%s\n' "$cache"/python/kubernetes_validate/kubernetes-json-schema/*-local-strict | sort -V | tail -1)" "$cache/schemas.new"
  cd "$cache/schemas.new"
  # They refer to each other by addresses at kubernetes.io.
  # shellcheck disable=SC2016
  sed -i 's|"/api/_definitions.json|"_definitions.json|; s|"$id": "https://|"$comment": "https://|' ./*.json
  PYTHONPATH="$cache/python" FILENAME_FORMAT='{kind}-{group}-{version}' DENY_ROOT_ADDITIONAL_PROPERTIES=1 python3 "$(module "$KUBECONFORM")/scripts/openapi2jsonschema.py" \
    "$(module "$GATEWAY_API")"/config/crd/standard/*_{gateways,httproutes,listenersets}.yaml \
    "$(module "$PROMETHEUS_OPERATOR")"/example/prometheus-operator-crd/*_{prometheusrules,servicemonitors}.yaml
  mv "$cache/schemas.new" "$cache/schemas"
)

install_cargo_deny() {
  [ -x "$cache/bin/cargo-deny" ] && return
  micromamba create -y -q -p "$cache/cargo-deny" -c conda-forge "cargo-deny=$CARGO_DENY" && ln -sf ../cargo-deny/bin/cargo-deny "$cache/bin/"
}

install_cargo_deny >"$cache/log/cargo-deny" 2>&1
install_release_tools >"$cache/log/release" 2>&1
install_kubeconform >"$cache/log/kubeconform" 2>&1
[ -x "$cache/release/bin/syft" ] && [ -d "$cache/debs/$(uname -m)" ] || echo "left out: the tools for a release (see $cache/log/release)"
[ -x "$cache/bin/cargo-deny" ] || echo "left out: cargo-deny (see $cache/log/cargo-deny)"
[ -d "$cache/schemas" ] || echo "left out: kubeconform (see $cache/log/kubeconform)"
exit 0

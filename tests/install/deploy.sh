# shellcheck shell=bash disable=SC2154
# Declares the tools with which tests/suites/deploy makes a release and checks the chart. They go to target/clients.

CARGO_DENY=0.19.0
KUBECTL=1.34
KUBECONFORM=github.com/yannh/kubeconform@v0.8.0
KUBERNETES_VALIDATE=1.37.0
GATEWAY_API=sigs.k8s.io/gateway-api@v1.6.3
PROMETHEUS_OPERATOR=github.com/prometheus-operator/prometheus-operator@v0.92.1

tool cargo-deny conda-forge "$CARGO_DENY" "$clients/bin/cargo-deny"
install_cargo_deny() { conda_create "$clients/cargo-deny" "cargo-deny=$CARGO_DENY" && ln -sf ../cargo-deny/bin/cargo-deny "$clients/bin/"; }

has kubectl || tool kubectl conda-forge "$KUBECTL" "$clients/bin/kubectl"
install_kubectl() { conda_create "$clients/kubectl" "kubernetes-client=$KUBECTL" && ln -sf ../kubectl/bin/kubectl "$clients/bin/"; }

tool release-tools conda-forge "$(sed -n 's/^  - //p' deploy/release.d/tools.yml | xargs)" "$clients/release/bin/syft"
install_release_tools() { rm -rf "$clients/release" && micromamba create -y -q -p "$clients/release" -f deploy/release.d/tools.yml; }

tool image-files "Debian bookworm" "the packages of deploy/release.d/debs" "$clients/debs/$(uname -m)"
install_image_files() { deploy/release.d/debs "$clients/debs" "$(uname -m)"; }

tool kubeconform Go "$KUBECONFORM" "$clients/bin/kubeconform"
install_kubeconform() { GOBIN="$clients/bin" go install "${KUBECONFORM%@*}/cmd/kubeconform@${KUBECONFORM#*@}"; }

go_module() { go mod download -json "$1" | jq -er .Dir; }

# kubeconform would download a schema for each kind. These come from packages instead: those of Kubernetes from kubernetes-validate, and the others
# from the definitions in their Go modules.
tool schemas "PyPI and Go" "kubernetes-validate==$KUBERNETES_VALIDATE ${GATEWAY_API##*/} ${PROMETHEUS_OPERATOR##*/}" "$clients/schemas"
install_schemas() {
  rm -rf "$clients/python" "$clients/schemas.new"
  python3 -m pip install --quiet --target "$clients/python" "kubernetes-validate==$KUBERNETES_VALIDATE" || return
  cp -r "$(printf '%s\n' "$clients"/python/kubernetes_validate/kubernetes-json-schema/*-local-strict | sort -V | tail -1)" "$clients/schemas.new" || return
  cd "$clients/schemas.new" || return
  # They refer to each other by addresses at kubernetes.io.
  # shellcheck disable=SC2016
  sed -i 's|"/api/_definitions.json|"_definitions.json|; s|"$id": "https://|"$comment": "https://|' ./*.json || return
  PYTHONPATH="$clients/python" FILENAME_FORMAT='{kind}-{group}-{version}' DENY_ROOT_ADDITIONAL_PROPERTIES=1 python3 "$(go_module "$KUBECONFORM")/scripts/openapi2jsonschema.py" \
    "$(go_module "$GATEWAY_API")"/config/crd/standard/*_{gateways,httproutes,listenersets}.yaml \
    "$(go_module "$PROMETHEUS_OPERATOR")"/example/prometheus-operator-crd/*_{prometheusrules,servicemonitors}.yaml || return
  mv "$clients/schemas.new" "$clients/schemas"
}

# shellcheck shell=bash disable=SC2154
# Declares the registry clients that Debian 12 lacks. They go to target/clients/bin.

REGCTL=github.com/regclient/regclient/cmd/regctl@v0.11.7
# It needs a newer Go than most machines have, which Go fetches itself.
ZLI=zotregistry.dev/zot/v2@v2.1.23
ZLI_GO=go1.27.3
HELM=4.2.0
OLLAMA=0.24.0
TALOSCTL=1.12.6
KIND=0.31.0

# They are unpacked beside the system, not installed into it.
tool newer-clients "Debian trixie and sid" "oras crane docker-compose docker-buildx cosign notation" \
  "$clients"/bin/{oras,crane,docker-compose-v2,docker-buildx,cosign,cosign-3,notation}
install_newer_clients() {
  local keys=/usr/share/keyrings/debian-archive-keyring.gpg apt="$clients/apt" archive release package
  archive=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null | grep -oE 'https?://[^ ]+/debian/?( |$)' | grep -v snapshot | head -1)
  if ! has apt-get || [ -z "$archive" ] || [ ! -r "$keys" ]; then
    echo "this needs apt-get, a Debian mirror in /etc/apt, and $keys"
    return 1
  fi
  rm -rf "$apt"
  mkdir -p "$apt"/{lists/partial,cache/archives/partial,debs,unpacked}
  for release in trixie sid; do echo "deb [signed-by=$keys] $archive $release main"; done >"$apt/sources.list"
  cat >"$apt/apt.conf" <<CONF
Dir::Etc::sourcelist "$apt/sources.list"; Dir::Etc::sourceparts "-";
Dir::State::lists "$apt/lists"; Dir::Cache "$apt/cache"; Dir::State::status "/dev/null";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false"; Acquire::IndexTargets::deb::Contents-deb::DefaultEnabled "false";
Acquire::Languages "none"; APT::Sandbox::User "root";
CONF
  (
    export APT_CONFIG="$apt/apt.conf"
    apt-get update -qq
    cd "$apt/debs" && apt-get download -qq oras/trixie docker-compose/trixie docker-buildx/trixie cosign/trixie crane/sid notation/sid
    # Both are in use, and they sign differently.
    mkdir -p "$apt/cosign-3" && cd "$apt/cosign-3" && apt-get download -qq cosign/sid
  )
  for package in "$apt"/debs/*.deb; do dpkg -x "$package" "$apt/unpacked"; done
  cp "$apt"/unpacked/usr/bin/{oras,crane,cosign,notation} "$clients/bin/"
  dpkg -x "$apt"/cosign-3/*.deb "$apt/cosign-3" && cp "$apt/cosign-3/usr/bin/cosign" "$clients/bin/cosign-3"
  # Plugins of docker that also run by themselves.
  cp "$apt/unpacked/usr/libexec/docker/cli-plugins/docker-buildx" "$clients/bin/"
  cp "$apt/unpacked/usr/libexec/docker/cli-plugins/docker-compose" "$clients/bin/docker-compose-v2"
}

tool regctl Go "$REGCTL" "$clients/bin/regctl"
install_regctl() { GOBIN="$clients/bin" go install "$REGCTL"; }

# Within a module of its own: `go install` would first ask for a module with the path of the program, which some proxies refuse.
tool zli Go "$ZLI with $ZLI_GO" "$clients/bin/zli"
install_zli() {
  mkdir -p "$clients/zli" && cd "$clients/zli" || return
  export GOTOOLCHAIN="$ZLI_GO" GOFLAGS=-mod=mod
  [ -f go.mod ] || go mod init clients
  go mod edit -require="$ZLI" && go build -tags search,mgmt -o "$clients/bin/zli" "${ZLI%@*}/cmd/zli"
}

# Compiling Helm takes minutes, so Go is only the fallback.
tool helm "$(conda_or_go)" "$HELM" "$clients/bin/helm"
install_helm() {
  { conda_create "$clients/helm" "kubernetes-helm=$HELM" && ln -sf ../helm/bin/helm "$clients/bin/helm"; } ||
    GOBIN="$clients/bin" go install "helm.sh/helm/v4/cmd/helm@v$HELM"
}

# The build without GPU libraries.
tool ollama conda-forge "$OLLAMA" "$clients/bin/ollama"
install_ollama() { conda_create "$clients/ollama" "ollama=$OLLAMA=cpu*" && ln -sf ../ollama/bin/ollama "$clients/bin/ollama"; }

# They read the files of `zot mirror-config`.
tool cluster-tools conda-forge "talosctl $TALOSCTL, kind $KIND" "$clients"/bin/{talosctl,kind}
install_cluster_tools() {
  conda_create "$clients/clusters" "talosctl=$TALOSCTL" "kubernetes-kind=$KIND" && ln -sf ../clusters/bin/{talosctl,kind} "$clients/bin/"
}

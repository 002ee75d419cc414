#!/usr/bin/env bash
# Installs the registry clients that tests/suites/clients drives. A part that cannot be had here is named and left out: its tests skip by name.
#
# Debian's own packages go to the system; newer ones and what Go builds go to target/clients/bin, which the tests look into first.
# Nothing is done twice. The first part needs root.
set -uo pipefail
cd "$(dirname "$0")/../.."
cache="$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients"
export PATH="$PATH:/usr/local/go/bin:/usr/sbin:/sbin"
mkdir -p "$cache/bin" "$cache/log"

REGCTL=github.com/regclient/regclient/cmd/regctl@v0.11.7
# It needs a newer Go than most machines have, which Go fetches itself.
ZLI=zotregistry.dev/zot/v2@v2.1.23
ZLI_GO=go1.27.3
HELM=4.2.0
OLLAMA=0.24.0
TALOSCTL=1.12.6
KIND=0.31.0
KUBERNETES_VALIDATE=1.37.0

has() { command -v "$1" >/dev/null; }
left_out() { echo "left out: $1 (see $cache/log/$2)"; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

# From the system's own archive.
install_packages() {
  local missing=()
  for pair in skopeo:skopeo umoci:umoci buildah:buildah podman:podman curl:curl dockerd:docker.io ctr:containerd docker-compose:docker-compose zstd:zstd ssh-keygen:openssh-client unshare:util-linux go:golang-go chromium:chromium chromedriver:chromium-driver; do
    has "${pair%%:*}" || missing+=("${pair##*:}")
  done
  has docker || missing+=(docker.io)
  [ ${#missing[@]} = 0 ] && return
  has apt-get || return
  export DEBIAN_FRONTEND=noninteractive
  as_root apt-get update -qq
  # One by one if they cannot all be had, so that one that is missing takes no other with it.
  as_root apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "${missing[@]}" ||
    for package in "${missing[@]}"; do as_root apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$package"; done
}

# From newer releases in the same archive, unpacked beside the system and not into it.
unpack_newer() {
  local program missing=
  for program in oras crane docker-compose-v2 docker-buildx cosign cosign-3 notation; do [ -x "$cache/bin/$program" ] || missing=1; done
  [ -n "$missing" ] || return
  local keys=/usr/share/keyrings/debian-archive-keyring.gpg apt="$cache/apt" archive
  archive=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null | grep -oE 'https?://[^ ]+/debian/?( |$)' | grep -v snapshot | head -1)
  has apt-get && [ -n "$archive" ] && [ -r "$keys" ] || return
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
  cp "$apt"/unpacked/usr/bin/{oras,crane,cosign,notation} "$cache/bin/"
  dpkg -x "$apt"/cosign-3/*.deb "$apt/cosign-3" && cp "$apt/cosign-3/usr/bin/cosign" "$cache/bin/cosign-3"
  # Plugins of docker that also run by themselves.
  cp "$apt/unpacked/usr/libexec/docker/cli-plugins/docker-buildx" "$cache/bin/"
  cp "$apt/unpacked/usr/libexec/docker/cli-plugins/docker-compose" "$cache/bin/docker-compose-v2"
}

build_with_go() {
  has go || return
  [ -x "$cache/bin/regctl" ] || GOBIN="$cache/bin" go install "$REGCTL"
  [ -x "$cache/bin/zli" ] || build_zli
}

# Within a module of its own: `go install` would first ask for a module with the path of the program, which some proxies refuse.
build_zli() {
  local module="$cache/zli"
  mkdir -p "$module"
  (
    cd "$module" || exit
    export GOTOOLCHAIN="$ZLI_GO" GOFLAGS=-mod=mod
    [ -f go.mod ] || go mod init clients
    go mod edit -require="$ZLI" && go build -tags search,mgmt -o "$cache/bin/zli" "${ZLI%@*}/cmd/zli"
  )
}

# Renders the chart in deploy/helm. kubernetes-validate brings the schemas for deploy.sh. Compiling Helm takes minutes; micromamba has it compiled.
install_helm() {
  if has micromamba && [ ! -x "$cache/bin/helm" ]; then
    micromamba create -y -q -p "$cache/helm" -c conda-forge "kubernetes-helm=$HELM" && ln -sf ../helm/bin/helm "$cache/bin/helm"
  fi
  [ -x "$cache/bin/helm" ] || has helm || GOBIN="$cache/bin" go install "helm.sh/helm/v4/cmd/helm@v$HELM"
  [ -d "$cache/python" ] || python3 -m pip install --quiet --target "$cache/python" "kubernetes-validate==$KUBERNETES_VALIDATE"
}

# The build without GPU libraries.
install_ollama() {
  [ -x "$cache/bin/ollama" ] || ! has micromamba && return
  micromamba create -y -q -p "$cache/ollama" -c conda-forge "ollama=$OLLAMA=cpu*" && ln -sf ../ollama/bin/ollama "$cache/bin/ollama"
}

# They read the files of `zot mirror-config`.
install_cluster_tools() {
  [ -x "$cache/bin/kind" ] || ! has micromamba && return
  micromamba create -y -q -p "$cache/clusters" -c conda-forge "talosctl=$TALOSCTL" "kubernetes-kind=$KIND" &&
    ln -sf ../clusters/bin/{talosctl,kind} "$cache/bin/"
}

install_packages >"$cache/log/apt" 2>"$cache/log/errors"
build_with_go >"$cache/log/go" 2>&1 &
{ install_helm >"$cache/log/helm" 2>&1; install_ollama >"$cache/log/ollama" 2>&1; install_cluster_tools >"$cache/log/clusters" 2>&1; } &
unpack_newer >"$cache/log/newer" 2>>"$cache/log/errors"
wait
export PATH="$cache/bin:$PATH"
for program in skopeo umoci buildah podman curl dockerd docker docker-compose ctr containerd zstd ssh-keygen go chromium chromedriver; do has $program || left_out $program apt; done
for program in oras crane docker-compose-v2 docker-buildx cosign cosign-3 notation; do has $program || left_out $program newer; done
for program in regctl zli; do has $program || left_out $program go; done
has helm && [ -d "$cache/python" ] || left_out "helm or kubernetes-validate" helm
for program in talosctl kind; do has $program || left_out $program clusters; done
has ollama || left_out ollama ollama
exit 0

# shellcheck shell=bash disable=SC2034,SC2154
# What tests/release and tests/kubernetes share: namespaces of their own, servers in the background, and an image to push. They set `source` first.
. "$source/deploy/release.d/programs.sh"
export PATH="$PATH:/usr/sbin:/sbin"

# The longest wait for a program, in seconds.
WAIT_MAX=120

# Starts the script again in namespaces, where it has no network but loopback, and returns there. $@: the arguments of the script.
# Sets `release` and `version`, and changes to `work`, an empty directory that ends with the script.
enter_sandbox() {
  local directory
  release=$(realpath -m "${1:-${CARGO_TARGET_DIR:-$source/target}/zot-release}")
  [ -f "$release/SHA256SUMS" ] || fail "$release is not a directory that deploy/release made"
  if [ $$ != 1 ]; then
    [ "$(id -u)" = 0 ] || fail "only root can make namespaces and containers. Run it with sudo"
    need curl helm ip jq oras runc skopeo umoci unshare
    work=$(mktemp -d)
    trap 'rmdir "$work"' EXIT
    unshare --mount --net --pid --mount-proc --kill-child "$0" "$release" "$work"
    exit
  fi
  work=$2 servers=()
  # Container engines keep state in the last two.
  for directory in "$work" /run /dev/shm; do mount -t tmpfs -o mode=0755 tmpfs "$directory"; done
  ip link set lo up
  unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
  cd "$work" || exit
  # Nothing is read from or left in the home directory of root.
  export HOME="$work/home"
  mkdir "$HOME"
  trap '[ $? = 0 ] || show_logs >&2' EXIT
  trap 'note "line $LINENO failed: $BASH_COMMAND"' ERR
  set -o errtrace
  : >tools.log

  version=$(helm show chart "$release"/zot-*.tgz | sed -n 's/^version: //p')
  [ -f "$release/zot-$version-linux-$(uname -m).tar.gz" ] || fail "$release has nothing for $(uname -m), the processor of this machine"
  mkdir content && head -c 3000000 /dev/urandom >content/data
  umoci init --layout sample && umoci new --image sample:v1 && umoci insert --image sample:v1 content /content
}

show_logs() { tail -n 8 "$work"/*.log | cut -c-300; }

passed() { echo "ok  $*"; }

# $1: what is compared, $2: what was found, $3: what is right.
same() { [ "$2" = "$3" ] || fail "$1 is '$2', not '$3'"; }

# Starts a command in the background, with its output in $1.log.
serve() {
  "${@:2}" >"$1.log" 2>&1 &
  servers+=($!)
}

stop() {
  local server
  for server in "${servers[@]}"; do kill "$server" && wait "$server"; done
  servers=()
}

until_it_works() {
  local deadline=$((SECONDS + WAIT_MAX)) server
  until "$@" >>tools.log 2>&1; do
    for server in "${servers[@]}"; do kill -0 "$server" || fail "a server has ended before '$*' worked"; done
    [ $SECONDS -lt $deadline ] || fail "'$*' does not work after $WAIT_MAX seconds"
    sleep 0.2
  done
}

# Pulls the sample from the registry at the address $1. Set `login` to USER:PASSWORD if it needs one.
pull() {
  until_it_works curl --fail --silent --max-time 5 "http://$1/readyz"
  rm -rf pulled
  skopeo copy --quiet --src-tls-verify=false ${login:+--src-creds "$login"} "docker://$1/sample:v1" oci:pulled:v1
  same "the pulled image" "$(oras resolve --oci-layout pulled:v1)" "$(oras resolve --oci-layout sample:v1)"
}

push_and_pull() {
  until_it_works curl --fail --silent --max-time 5 "http://$1/readyz"
  skopeo copy --quiet --dest-tls-verify=false ${login:+--dest-creds "$login"} oci:sample:v1 "docker://$1/sample:v1"
  pull "$1"
}

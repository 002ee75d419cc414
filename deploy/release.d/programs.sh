# shellcheck shell=bash disable=SC2034,SC2154
# Functions for the scripts that make, publish and test a release. They set `source` to the checkout first.
shopt -s inherit_errexit
# Neither may change the bytes of a release.
umask 022
export LC_ALL=C

# `zot` takes the role of the name that it is started under.
PROGRAMS=(zot zot-gateway zot-node)

# Gives the `zot` in the directory $1 its other names.
link_roles() {
  local program
  for program in "${PROGRAMS[@]:1}"; do ln -s zot "$1/$program"; done
}

fail() {
  echo "$0: $*" >&2
  exit 2
}

note() { echo "$0: $*" >&2; }

need() {
  local program
  for program; do
    command -v "$program" >/dev/null || fail "$program is not installed. deploy/README.md lists what a release needs"
  done
}

# Prints the name that Debian and OCI images have for the architecture $1.
architecture_of() {
  case $1 in
    x86_64) echo amd64 ;;
    aarch64) echo arm64 ;;
    "$(uname -m)") dpkg --print-architecture ;;
    *) fail "'$1' is not a supported architecture. Name x86_64 or aarch64" ;;
  esac
}

# Prints the architecture of the binary $1, from the magic number and the field e_machine of its ELF header.
processor_of() {
  [ -f "$1" ] || fail "$1 is missing"
  case $(od -An -tx1 -N20 "$1" | tr -d ' \n') in
    7f454c46*3e00) echo x86_64 ;;
    7f454c46*b700) echo aarch64 ;;
    # deploy/package also works on other architectures.
    7f454c46*"$(od -An -tx1 -j18 -N2 "$BASH" | tr -d ' ')") uname -m ;;
    *) fail "$1 is not a Linux binary for x86_64 or aarch64" ;;
  esac
}

# Runs the binary $1 with its arguments, under emulation if it is for another architecture.
start() {
  local processor
  processor=$(processor_of "$1")
  if [ "$processor" = "$(uname -m)" ]; then
    "$@"
  else
    need "qemu-$processor"
    "qemu-$processor" -L "/usr/$processor-linux-gnu" "$@"
  fi
}

# Prints "VERSION COMMIT" as the binary $1 reports them. Everything else takes them from here, so no label can differ from its binary.
version_of() {
  local reported
  reported=$(start "$1" --version)
  [[ $reported =~ \"version\":\"([^\"]+)\".*\"commit\":\"([^\"]+)\" ]] || fail "$1 --version reports no version and commit: $reported"
  echo "${BASH_REMATCH[1]} ${BASH_REMATCH[2]}"
}

# Prints the time of all files, in seconds: SOURCE_DATE_EPOCH, or the time of the commit $1, or now if git does not know it.
date_of() {
  if [ -n "${SOURCE_DATE_EPOCH:-}" ]; then
    echo "$SOURCE_DATE_EPOCH"
  else
    git -C "$source" show --no-patch --format=%ct "$1^{commit}" -- 2>/dev/null || date +%s
  fi
}

# tar, without the order, times and owners of this machine.
stable_tar() {
  tar --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner "$@"
}

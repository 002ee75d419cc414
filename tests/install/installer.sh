# shellcheck shell=bash
# Lists and installs the packages and tools that the other scripts of this directory declare with `package` and `tool`.

target=${CARGO_TARGET_DIR:-target}
shared="${XDG_CACHE_HOME:-$HOME/.cache}/zot-test-tools"
logs="$shared/log"
# If `selected` has names, everything else counts as installed.
selected=() declared=() missing_packages=() missing_tools=()
declare -A source_of version_of files_of

has() {
  local program
  for program; do command -v "$program" >/dev/null || return; done
}

has_file() { compgen -G "$1" >/dev/null; }

is_among() {
  local word
  for word in "${@:2}"; do [ "$word" != "$1" ] || return 0; done
  return 1
}

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

apt_get() { as_root env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 -qq "$@"; }

# Installs packages of conda-forge into the new environment $1.
conda_create() { rm -rf "$1" && micromamba create -y -q -p "$1" -c conda-forge "${@:2}"; }

# Prints the source of a tool that is compiled only if it cannot be downloaded.
conda_or_go() { if has micromamba; then echo conda-forge; else echo Go; fi; }

# Prints a short hash of files, as the version of something that is built from them.
hash_of() { cat "$@" | sha256sum | cut -c1-12; }

# Prints the real path of target/$1. Python and conda write it into their installations, which must outlast this checkout.
tool_directory() {
  # A directory in place of the link stays in use.
  if [ -d "$target/$1" ] && [ ! -L "$target/$1" ]; then realpath "$target/$1"; else echo "$shared/$1"; fi
}

link_tool_directories() {
  local kind
  for kind in clients services; do
    [ "$(tool_directory $kind)" = "$shared/$kind" ] || continue
    mkdir -p "$target" "$shared/$kind" && ln -sfn "$shared/$kind" "$target/$kind" || return
  done
}

is_selected() { [ ${#selected[@]} = 0 ] || is_among "$1" "${selected[@]}"; }

# Declares a Debian package: package NAME CHECK …
# CHECK is a command that succeeds if the machine has what the package provides, from whatever source.
package() {
  declared+=("$1")
  if is_selected "$1" && ! "${@:2}"; then missing_packages+=("$1"); fi
}

# Declares a tool that the function install_NAME installs (with `_` for `-`): tool NAME SOURCE VERSION FILE …
# It is missing if one of the files is, or if another version was installed.
tool() {
  declared+=("$1")
  source_of[$1]=$2 version_of[$1]=$3 files_of[$1]=$(printf '%s\n' "${@:4}")
  if is_selected "$1" && ! { has_files_of "$1" && [ "$(installed_version "$1")" = "$3" ]; }; then missing_tools+=("$1"); fi
}

has_files_of() {
  local file
  while read -r file; do [ -e "$file" ] || return; done <<<"${files_of[$1]}"
}

installed_version() { cat "$shared/versions/$1" 2>/dev/null; }

missing_sources() {
  local name
  for name in "${missing_tools[@]}"; do echo "${source_of[$name]}"; done | sort -u
}

list_missing() {
  local name
  if [ ${#missing_packages[@]} != 0 ]; then
    echo "These Debian packages are missing. apt-get would install them as root, and Debian starts the services that they contain:"
    echo "${missing_packages[*]}" | fold -sw 100 | sed 's/^/  /'
  fi
  [ ${#missing_tools[@]} != 0 ] || return 0
  echo "These tools are missing. They would be installed into $shared, without root:"
  for name in "${missing_tools[@]}"; do printf '  %-16s %-22s %s\n' "$name" "${source_of[$name]}" "${version_of[$name]}"; done
  if [[ $(missing_sources) == *conda-forge* ]] && ! has micromamba; then
    echo "Those from conda-forge need micromamba, which you have to install first: https://mamba.readthedocs.io"
  fi
}

ask_consent() {
  local reply
  [ -t 0 ] && [ -t 2 ] && read -rp "Install them? [y/N] " reply && [[ ${reply,,} == y || ${reply,,} == yes ]]
}

install_packages() {
  local name status=0
  has apt-get || { echo "this system has no apt-get: install its equivalents of ${missing_packages[*]}" && return 1; }
  apt_get update
  apt_get install -y --no-install-recommends "${missing_packages[@]}" && return
  # One by one, so that a package that is unavailable does not keep the others out.
  for name in "${missing_packages[@]}"; do apt_get install -y --no-install-recommends "$name" || status=1; done
  return $status
}

# Records the version only after a complete installation, so that an interrupted one is repeated.
install_tool() {
  local file
  rm -f "$shared/versions/$1"
  while read -r file; do rm -rf "$file"; done <<<"${files_of[$1]}"
  ("install_${1//-/_}") && has_files_of "$1" && echo "${version_of[$1]}" >"$shared/versions/$1"
}

# Installs the missing tools of the source $1, in the order of their declarations.
install_tools_from() {
  local name
  for name in "${missing_tools[@]}"; do
    [ "${source_of[$name]}" = "$1" ] || continue
    echo "Installing $name"
    install_tool "$name" </dev/null >"$logs/$name" 2>&1
  done
}

install_missing() {
  local name source failed=()
  mkdir -p "$logs" "$shared/versions" "$(tool_directory clients)/bin" || return
  # Another checkout may be installing too.
  exec 9>"$shared/lock" && flock 9 || return
  if [ ${#missing_packages[@]} != 0 ]; then
    # Asks for the password while the terminal still shows the prompt.
    [ "$(id -u)" = 0 ] || [ ! -t 0 ] || sudo -v
    echo "Installing the Debian packages"
    install_packages </dev/null >"$logs/apt" 2>&1 9>&- || failed+=("Debian packages (see $logs/apt)")
  fi
  # Downloads from one source run while the tools of another are compiled.
  while read -r source; do install_tools_from "$source" 9>&- & done < <(missing_sources)
  wait
  for name in "${missing_tools[@]}"; do
    [ "$(installed_version "$name")" = "${version_of[$name]}" ] || failed+=("$name (see $logs/$name)")
  done
  [ ${#failed[@]} != 0 ] || return 0
  printf 'tests/install/run: could not install %s\n' "${failed[@]}" >&2
  return 1
}

# shellcheck shell=bash disable=SC2154
# Makes the image of deploy/release from scratch, without a container engine. The files of each layer are in $work/PROCESSOR/LAYER.

# Prints the rest of the Dockerfile's first line that begins with $1. Both images take their settings from there, so they behave alike.
# While `variant` names a directory of deploy/, its Dockerfile counts.
dockerfile() {
  grep -m1 "^$1 " "$source/deploy/${variant:+$variant/}Dockerfile" | cut -d' ' -f2-
}

# The layer "base" for the architecture $1: the C library, CA certificates, a configuration, and a shell for the entry point and the probes of Kubernetes.
base_files() {
  local root="$work/$1/base" all="$work/$1/debian" libraries="lib/$1-linux-gnu" name package file
  mkdir -p "$all" "$root"/{etc/{ssl/certs,zot},usr/bin,var/lib/dpkg/status.d}
  for name in base-files busybox ca-certificates libc6 libgcc-s1; do
    package=("$debs/$1/$name"_*.deb)
    [ ${#package[@]} = 1 ] && [ -f "${package[0]}" ] || fail "$debs/$1 must hold one package $name. deploy/release.d/debs downloads it"
    dpkg-deb --extract "${package[0]}" "$all"
    # Scanners look here for the versions.
    dpkg-deb --field "${package[0]}" >"$root/var/lib/dpkg/status.d/$name"
  done
  [ "$(processor_of "$all/bin/busybox")" = "$1" ] || fail "the packages in $debs/$1 are for another architecture"
  (cd "$all" && cp --parents --dereference -t "$root" bin/busybox etc/{os-release,debian_version} usr/share/doc/{busybox,ca-certificates,libc6}/copyright \
    usr/share/common-licenses/{GPL-2,GPL-3,LGPL-2.1} "$libraries"/{ld-linux-*,libc.so.6,libm.so.6,libresolv.so.2,libgcc_s.so.1})
  # Programs name their loader by these paths.
  case $1 in
    x86_64) mkdir "$root/lib64" && ln -sr "$root/$libraries"/ld-linux-* "$root/lib64" ;;
    aarch64) ln -sr "$root/$libraries"/ld-linux-* "$root/lib" ;;
  esac
  # tar is for `kubectl cp`.
  for name in cat ls sh sleep tar; do ln -s busybox "$root/bin/$name"; done
  ln -s ../local/bin/zot "$root/usr/bin/zot"
  for file in "$all"/usr/share/ca-certificates/mozilla/*.crt; do awk 1 "$file"; done >"$root/etc/ssl/certs/ca-certificates.crt"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  printf '%s\n' root:x:0:0::/root:/bin/sh "zot:x:$(dockerfile USER)::/var/lib/zot:/bin/sh" >"$root/etc/passwd"
  printf '%s\n' root:x:0: "zot:x:$(dockerfile USER | cut -d: -f2):" >"$root/etc/group"
  sed -n "s|.*echo '\(.*\)' >/etc/zot/config.json|\1|p" "$source/deploy/Dockerfile" >"$root/etc/zot/config.json"
  # Any user may run the image, so any user may write here.
  install -d -m 1777 "$root"/{tmp,var/lib/zot,var/lib/registry}
}

# The layer "programs" for the architecture $1, from the directory $2. Without symbols, zot is a sixth smaller.
program_files() {
  local root="$work/$1/programs"
  install -D -m 0644 "$source/LICENSE" "$root/usr/share/doc/zot/copyright"
  install -D -m 0755 --strip --strip-program="$1-linux-gnu-strip" -t "$root/usr/local/bin" "$2/zot"
  link_roles "$root/usr/local/bin"
}

# The layer "distribution$2" for the architecture $1: the paths and defaults of that release of Distribution's image, and the commands of its usual
# health checks.
distribution_files() {
  local root="$work/$1/distribution$2" name
  install -D -m 0644 "$source/deploy/distribution/default$2.yml" "$root/etc/docker/registry/config.yml"
  install -m 0755 -t "$root" "$source/deploy/distribution/entrypoint.sh"
  ln -s docker/registry "$root/etc/distribution"
  mkdir "$root/bin"
  ln -s ../usr/local/bin/zot "$root/bin/registry"
  for name in grep nc wget; do ln -s busybox "$root/bin/$name"; done
}

sha256_of() { sha256sum <"$1" | cut -d' ' -f1; }

# Adds the layer $1 to the layout, and prints its descriptor with the digest of its tar file as `diffId`. The tags share layers, so each is compressed
# and hashed once.
layer() {
  local digest diff_id
  if [ ! -f "$1.sums" ]; then
    stable_tar -C "$1" -cf "$1.tar" .
    # Its gzip files are 3% smaller than those of gzip. Docker before 23 cannot read zstd.
    libdeflate-gzip -c "-$level" "$1.tar" >"$1.tar.gz"
    digest=$(sha256_of "$1.tar.gz")
    diff_id=$(sha256_of "$1.tar")
    echo "$digest $diff_id" >"$1.sums"
  fi
  read -r digest diff_id <"$1.sums"
  mkdir -p "$layout/blobs/sha256"
  ln -f "$1.tar.gz" "$layout/blobs/sha256/$digest"
  printf '{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip","digest":"sha256:%s","size":%d,"diffId":"sha256:%s"}\n' \
    "$digest" "$(stat --format=%s "$1.tar.gz")" "$diff_id"
}

labels() {
  jq -n --arg version "$version" --arg revision "$commit" --arg created "$created" \
    --rawfile dockerfile "$source/deploy/Dockerfile" '
    [$dockerfile | capture("org.opencontainers.image.(?<key>[a-z]+)=\"(?<value>[^\"]*)"; "g")] | from_entries
    | . + {version: $version, revision: $revision, created: $created} | with_entries(.key |= "org.opencontainers.image." + .)'
}

# Prints the configuration of the image for the architecture $1, with the layers in the file $2. `Healthcheck` is Docker's addition to the format.
image_config() {
  jq -cs --arg architecture "$1" --arg created "$created" --argjson labels "$labels" \
    --arg user "$(dockerfile USER)" --arg directory "$(dockerfile WORKDIR)" --arg volumes "$(dockerfile VOLUME)" --arg ports "$(dockerfile EXPOSE)" \
    --argjson entrypoint "$(dockerfile ENTRYPOINT)" --argjson command "$(dockerfile CMD)" --arg check "$(dockerfile HEALTHCHECK)" '
    def nanoseconds(option): $check | capture("--" + option + "=(?<count>[0-9]+)(?<unit>[smh]) ") | (.count | tonumber) * {s: 1, m: 60, h: 3600}[.unit] * 1e9;
    {
      created: $created, architecture: $architecture, os: "linux",
      config: {
        User: $user, WorkingDir: $directory, Entrypoint: $entrypoint, Cmd: $command, Labels: $labels,
        Volumes: ($volumes | split(" ") | map({(.): {}}) | add),
        Env: ["PATH=/usr/local/bin:/usr/bin:/bin"],
        ExposedPorts: ($ports | split(" ") | map({(. + "/tcp"): {}}) | add),
        Healthcheck: (if $check == "NONE" then {Test: ["NONE"]} else {
          Test: (["CMD"] + ($check | sub(".* CMD "; "") | fromjson)),
          Interval: nanoseconds("interval"), Timeout: nanoseconds("timeout"), StartPeriod: nanoseconds("start-period")
        } end)
      },
      rootfs: {type: "layers", diff_ids: map(.diffId)},
      history: map({created: $created, created_by: "deploy/release"})
    }' "$2"
}

# Prints the descriptor of the image for the architecture $1. The other arguments name its layers.
image_manifest() {
  local processor=$1 architecture name config
  architecture=$(architecture_of "$processor") && shift
  for name; do layer "$work/$processor/$name"; done >"$work/layers.json"
  image_config "$architecture" "$work/layers.json" >"$work/config.json"
  config=$(oras blob push --oci-layout --descriptor --media-type application/vnd.oci.image.config.v1+json "$layout" "$work/config.json")
  jq -cs --argjson config "$config" --argjson labels "$labels" \
    '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", config: $config, layers: map(del(.diffId)), annotations: $labels}' \
    "$work/layers.json" >"$work/manifest.json"
  oras manifest push --oci-layout --descriptor "$layout" "$work/manifest.json" |
    jq --arg architecture "$architecture" '.platform = {architecture: $architecture, os: "linux"}'
}

# Writes the OCI layout with the tag $1 as a tar file. $2: its layers, $3: its processors.
image() {
  local tag=$1 layout="$work/layout-$1" processor labels
  labels=$(labels)
  # shellcheck disable=SC2086
  for processor in $3; do image_manifest "$processor" $2; done >"$work/manifests.json"
  jq -cs --argjson labels "$labels" '{schemaVersion: 2, mediaType: "application/vnd.oci.image.index.v1+json", manifests: ., annotations: $labels}' \
    "$work/manifests.json" >"$work/index.json"
  oras manifest push --oci-layout "$layout:$tag" "$work/index.json" >/dev/null
  # oras also lists the untagged manifests, in any order. skopeo and podman would then ask which one is meant.
  jq -c '.manifests |= map(select(.annotations["org.opencontainers.image.ref.name"]))' "$layout/index.json" >"$work/index.json"
  mv "$work/index.json" "$layout/index.json"
  stable_tar --mode=u=rwX,go=rX -C "$layout" -cf "$made/zot-$tag-image.tar" blobs index.json oci-layout
}

# Writes the SBOM for the tag $1 and the processor $2: the crates that are compiled in, and Debian's packages and Trivy's modules in the layers $3.
sbom() {
  local content="$work/content-$1-$2" name
  mkdir "$content"
  for name in $3; do cp -al "$work/$2/$name/." "$content"; done
  # Cargo.lock also has the crates of tests and of other systems.
  [ -f "$work/crates-$2" ] || cargo tree --quiet --locked --manifest-path "$source/Cargo.toml" --target "$2-unknown-linux-gnu" --package=zot \
    --features multi-buffer-sha256 --edges normal,no-proc-macro --prefix none >"$work/crates-$2"
  awk 'NR == FNR { used["name = \"" $1 "\" version = \"" substr($2, 2) "\""]; next }
    FNR == 1 { print "version = 4\n" }
    ($2 " " $3) in used && $4 ~ /^source/ { print $0 "\n" }' "$work/crates-$2" RS= FS='\n' "$source/Cargo.lock" >"$content/Cargo.lock"
  SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none syft scan "dir:$content" --quiet --source-name zot --source-version "$version+$commit" \
    --override-default-catalogers dpkg-db-cataloger,rust-cargo-lock-cataloger,go-module-binary-cataloger --output cyclonedx-json |
    jq --arg created "$created" 'del(.serialNumber) | .metadata.timestamp = $created
      | .metadata.component |= (.type = "application" | .["bom-ref"] = "zot")' >"$made/zot-$1-linux-$2.cdx.json"
}

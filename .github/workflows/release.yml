# Makes, tests and publishes a release when a version is tagged: git tag v1.2.3 && git push origin v1.2.3
# It needs two secrets of the repository, from `cosign generate-key-pair`: COSIGN_KEY, the text of cosign.key, and COSIGN_PASSWORD.
#
# Only the jobs `key` and `publish` get the secrets, and only `publish` can write. They run on machines of their own, and run nothing but the runner's tools,
# this commit's scripts, and code that is pinned by commit or checksum. Build scripts of dependencies, Trivy and the release's own binaries run in `build`.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  # Finds a wrong key before an hour of compiling.
  key:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - name: Install the signing tools
        run: deploy/release.d/signing-tools "$RUNNER_TEMP/tools" >>"$GITHUB_PATH"

      - name: Check the key
        env:
          COSIGN_KEY: ${{ secrets.COSIGN_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
        run: cosign public-key --key env://COSIGN_KEY

  build:
    needs: key
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The binaries need the C library of this Debian, or a newer one. tests/release needs the privileges, for namespaces and containers.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    defaults:
      run:
        # A login shell has the tools of micromamba.
        shell: bash -leo pipefail {0}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          environment-file: deploy/release.d/tools.yml

      - name: Install the cross compiler, the emulator and the clients
        run: |
          # Debian's login shell resets PATH.
          echo "export PATH=\"\$PATH:$CARGO_HOME/bin\"" >>~/.bash_profile
          "$CARGO_HOME/bin/rustup" target add aarch64-unknown-linux-gnu
          apt-get update
          apt-get install -y --no-install-recommends gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user jq iproute2 podman runc skopeo umoci
          git config --global --add safe.directory "$GITHUB_WORKSPACE"

      - name: Take Trivy from the image that the Dockerfile names
        run: |
          # skopeo takes a digest only without a tag.
          image=$(sed -En 's/^ARG TRIVY_IMAGE=([^:@]+):[^@]+(@sha256:[0-9a-f]{64})$/\1\2/p' deploy/Dockerfile)
          test -n "$image" || { echo "TRIVY_IMAGE in deploy/Dockerfile must be NAME:TAG@sha256:DIGEST" && exit 1; }
          for pair in x86_64:amd64 aarch64:arm64; do
            skopeo copy --override-arch "${pair#*:}" "docker://$image" "oci:$RUNNER_TEMP/layout:${pair#*:}"
            umoci raw unpack --image "$RUNNER_TEMP/layout:${pair#*:}" "$RUNNER_TEMP/${pair#*:}"
            install -D -t "$RUNNER_TEMP/trivy/${pair%:*}" "$RUNNER_TEMP/${pair#*:}/usr/local/bin/trivy"
          done

      - name: Make the release
        run: |
          deploy/release --trivy "$RUNNER_TEMP/trivy" --image "ghcr.io/${GITHUB_REPOSITORY,,}"
          test -f "target/zot-release/zot-${GITHUB_REF_NAME#v}.tgz" || { echo "This commit has a later tag than $GITHUB_REF_NAME" && exit 1; }

      - name: Test it
        run: tests/release

      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: target/zot-release
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    defaults:
      run:
        # With this name, a pipeline fails if any of its commands does.
        shell: bash
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - name: Install the signing tools
        run: deploy/release.d/signing-tools "$RUNNER_TEMP/tools" >>"$GITHUB_PATH"

      # Outside the checkout, so that no file of the build can replace a script.
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: ${{ runner.temp }}/release

      - name: Sign and publish the release
        env:
          COSIGN_KEY: ${{ secrets.COSIGN_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
          GH_TOKEN: ${{ github.token }}
        run: |
          deploy/sign "$RUNNER_TEMP/release" --key env://COSIGN_KEY
          oras login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          deploy/publish "$RUNNER_TEMP/release" --key env://COSIGN_KEY | tee "$RUNNER_TEMP/published"
          candidate=$([[ $GITHUB_REF_NAME == *-* ]] && echo true || echo false)
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$candidate" --generate-notes \
            --notes "$(sed 's/^/    /' "$RUNNER_TEMP/published")" "$RUNNER_TEMP/release"/*

name: prepare
description: Prepares the container rust:*-bookworm for the tests, and restores the compiled dependencies and the test tools.

inputs:
  cache:
    description: The name of the cache of compiled dependencies. Jobs that compile the same share one.
    required: true
  tools:
    description: Whether the job uses the clients and servers of tests/install.
    default: "true"

runs:
  using: composite
  steps:
    - name: Prepare the toolchain
      shell: bash
      run: |
        rustup component add clippy rustfmt
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # The tests install zstd later. A cache that was saved with it is not found without it.
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends zstd
        mkdir -p ~/.cache/zot-build
        {
          echo "CARGO_TARGET_DIR=$HOME/.cache/zot-build"
          echo "CARGO_INCREMENTAL=0"
          echo "RUSTC_RELEASE=$(rustc --version | cut -d' ' -f2)"
        } >>"$GITHUB_ENV"

    - name: Cache the dependencies
      uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        path: |
          /usr/local/cargo/registry
          ~/.cache/zot-build
        # Without restore-keys, so that the builds of replaced dependencies do not pile up.
        key: build-${{ inputs.cache }}-${{ env.RUSTC_RELEASE }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml') }}

    - if: inputs.tools == 'true'
      uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none

    - name: Cache the test tools
      if: inputs.tools == 'true'
      uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        path: ~/.cache/zot-test-tools
        key: tools-${{ github.workflow }}-${{ hashFiles('tests/install/**', 'deploy/release.d/tools.yml', 'deploy/Dockerfile') }}
        # tests/install/run replaces only the tools whose versions changed.
        restore-keys: tools-${{ github.workflow }}-

# Runs what takes too long for every change, or draws new random cases each time. It needs no secrets.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The tests install Debian's packages, and need the privileges for namespaces, loop devices and containers.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    env:
      # The simulations and fault tests draw fresh seeds by themselves, and a failure prints its ZOT_FAULTS_SEED.
      # Setting that variable here would limit them to one seed.
      PROPTEST_RNG_SEED: ${{ github.run_id }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - uses: ./.github/actions/prepare
        with:
          cache: check

      - name: Print the seed
        run: echo "To repeat the property tests, set PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED" | tee -a "$GITHUB_STEP_SUMMARY"

      - run: .ci/run --nightly

      - name: Keep only the dependencies for the cache
        run: cargo clean --workspace --profile clusters

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - uses: ./.github/actions/prepare
        with:
          cache: fuzz
          tools: "false"

      - name: Fuzz each target for three minutes
        run: tests/fuzz/run 180

      - name: Keep the inputs that failed
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: fuzz-inputs
          path: ~/.cache/zot-build/fuzz/found

      - name: Keep only the dependencies for the cache
        run: cargo clean --workspace

  # The commands of the README as a newcomer runs them: in a clean clone, without a cache, root or any service.
  readme:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - name: Give the clone to a user without privileges
        run: |
          useradd --create-home newcomer
          cp -r . ~newcomer/zot
          chown -R newcomer: ~newcomer/zot

      - name: cargo run
        shell: bash
        run: |
          cd ~newcomer/zot
          runuser -u newcomer -- cargo run -- serve &
          until curl --fail --silent http://127.0.0.1:8080/v2/; do
            kill -0 $!
            sleep 5
          done
          kill $!

      - name: cargo test
        run: cd ~newcomer/zot && runuser -u newcomer -- cargo test

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false

      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal

      - name: Cache the dependencies
        uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
        with:
          path: |
            ~/.cargo/registry
            target
          key: build-macos-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml') }}

      - run: cargo run --locked -p zot -- --version
      - run: cargo test --locked -p zot-os

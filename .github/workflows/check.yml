# Runs the whole check for every push to main and every pull request. It needs no secrets.
name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: check, script: .ci/run}
          - {name: upgrade, script: tests/install/run --install && tests/upgrade}
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests install Debian's packages, and need the privileges for namespaces, loop devices and containers.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          # tests/upgrade builds the previous release.
          fetch-depth: 0
          persist-credentials: false

      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.name }}

      - run: ${{ matrix.script }}

      - name: Keep only the dependencies for the cache
        run: cargo clean --workspace --profile clusters

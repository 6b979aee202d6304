# Checks each pull request, and runs all tests each night. The runs for the main branch fill the
# caches that pull requests read.
name: checks

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_call:
    inputs:
      all-tests:
        description: Also run the tests of each night
        type: boolean

permissions:
  contents: read

concurrency:
  group: checks-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  # The image has neither Node.js nor a browser, and scripts/setup does not run.
  plain-cargo:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --init
    timeout-minutes: 120
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the build tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends libclang-dev
          rustup target add wasm32-wasip2
      - uses: actions/cache@v5
        with:
          key: plain-cargo-${{ hashFiles('Cargo.*', '.github/workflows/checks.yml') }}
          path: |
            /usr/local/cargo/registry
            target/debug
      - run: cargo test --workspace --locked

  # /bin/bash is the version 3.2 that every Mac has, and PATH has no tools from Homebrew. The tests
  # of processes, limits and clusters need Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    env:
      CARGO_INCREMENTAL: "0"
      RUSTUP_TOOLCHAIN: "1.100"
    defaults:
      run:
        shell: /bin/bash -eo pipefail {0}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          echo "STOCK_PATH=/usr/bin:/bin:/usr/sbin:/sbin:$HOME/.cargo/bin" >>"$GITHUB_ENV"
      - uses: actions/cache@v5
        with:
          key: macos-${{ hashFiles('Cargo.*', '.cargo/*.toml', '.github/workflows/checks.yml') }}
          path: |
            ~/.cargo/registry
            ~/.cargo/build/oprc/debug
            ~/.cache/oprc
      - run: PATH=$STOCK_PATH make build
      - run: PATH=$STOCK_PATH make demo demo-stop
      - name: Check that a cluster loses no write with a host
        run: |
          PATH=$STOCK_PATH
          make cluster
          kill -9 "$(cat .oprc-cluster/h1.pid)"
          test "$(target/oprc invoke Counter/alice value)" = 5
          make cluster-stop
      - name: Test the scripts, calls and restarts
        run: |
          PATH=$STOCK_PATH
          cargo test --workspace --locked --test e2e -- --include-ignored processes::demo_scripts::
          cargo test --workspace --locked --test e2e -- calls::turns:: calls::failed_turns:: \
            calls::deadlines:: objects::conditional_create:: processes::restart:: processes::sigkill::
      - if: failure()
        run: tail -n 50 .oprc-demo/*.log .oprc-cluster/*.log || true

  all:
    runs-on: ubuntu-24.04
    # Tests create network and user namespaces, which an ordinary container forbids.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade test builds the last release from its commit.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # The scripts install some of their tools with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - uses: actions/cache@v5
        with:
          key: all-${{ hashFiles('Cargo.*', '.github/workflows/checks.yml') }}
          path: |
            /usr/local/cargo/registry
            /usr/local/cargo/build/oprc/debug
            ~/.cache/oprc
      - if: github.event_name != 'schedule'
        run: make ci
      # With the settings of .ci/run, whose dependencies are in the cache.
      - if: github.event_name == 'schedule' || inputs.all-tests
        run: make test-all proto-check upgrade-test old-programs
        env:
          CARGO_INCREMENTAL: "0"
          CARGO_PROFILE_DEV_CODEGEN_UNITS: "1"

name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The tests make namespaces and mounts, and leave orphans to be reaped.
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: chown -R root:root . "$HOME"
      - run: .ci/run

  # The end-to-end suites need programs that conda-forge may lack for ARM64.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: chown -R root:root . "$HOME"
      - run: cargo test --workspace --no-fail-fast
      - run: tools/package/try-programs target/debug

name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    # The checks need Debian's packages, and root for network namespaces and disks of their own.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          # The released versions are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin
      # A pull request gets the steps that its changes need, and the main branch gets all.
      - run: .ci/run --install ${{ github.event_name == 'push' && '--all' || '--since origin/main' }}

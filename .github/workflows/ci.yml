name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 300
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
      # Node.js and micromamba are the two needs of the steps that `.ci/run` cannot install.
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      # A pull request gets the steps that its changes need. The main branch and a tag get all.
      - run: .ci/run --install ${{ github.event_name == 'push' && '--all' || '--since origin/main' }}

  files:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    # The program then runs with the C library of Debian 12, and with every later one.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo xtask dist --arch amd64,arm64
      - name: Check that the tag names the program's version
        run: ls "target/dist/synod-${GITHUB_REF_NAME#v}-linux-x86_64.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist

  release:
    needs: [checks, files]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --title "Synod ${GITHUB_REF_NAME#v}" --notes "" dist/*
        env:
          GH_TOKEN: ${{ github.token }}

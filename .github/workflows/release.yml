# Builds and tests the packages for every platform, and gathers them in the artifact `release`.
# It publishes nothing. scripts/check-release checks this file.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  advisories:
    name: Advisories
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo install --locked cargo-audit
      # Fails on a vulnerability. Unmaintained crates, such as bincode, are warnings.
      - run: cargo audit

  package:
    name: Package (${{ matrix.platform }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-aarch64, runner: ubuntu-24.04-arm }
          - { platform: darwin-x86_64, runner: macos-15-intel }
          - { platform: darwin-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.13"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update

      - name: Build the packages
        run: scripts/package --output "$RUNNER_TEMP/packages"
      - name: Check the tag against the version
        if: github.ref_type == 'tag'
        run: ls "$RUNNER_TEMP/packages/fermata-server-${GITHUB_REF_NAME#v}.tgz"
      - name: Install and test the packages
        run: |
          python -m pip install --requirement clients/tests/requirements-packages.txt
          FERMATA_PACKAGES=$RUNNER_TEMP/packages python -m pytest clients/tests/test_packages.py
      - name: Install the Debian package
        if: runner.os == 'Linux'
        run: |
          sudo apt-get install --yes --no-install-recommends "$RUNNER_TEMP"/packages/*.deb
          /usr/bin/fermata --version

      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.platform }}
          path: ${{ runner.temp }}/packages
          if-no-files-found: error
          retention-days: 1

  gather:
    name: Gather
    needs: [advisories, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          path: platforms
      # Every platform builds the portable packages too. The last copy of each is kept.
      - name: Verify and merge the packages
        run: |
          mkdir release
          for directory in platforms/*; do
            (cd "$directory" && sha256sum --check --strict SHA256SUMS)
            cp "$directory"/fermata* release
          done
          cd release
          sha256sum fermata* | tee SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: release
          if-no-files-found: error

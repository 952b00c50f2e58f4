# This workflow has not run yet. Its steps are in packaging/release, which also runs in a checkout.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      GO_MODULE: ${{ vars.GO_MODULE || format('github.com/{0}-go', github.repository) }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: |
            25
            17
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11"
      # For the tests on glibc 2.17 and on older JDKs.
      - uses: mamba-org/setup-micromamba@v3
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends binutils-aarch64-linux-gnu musl-tools qemu-user
      - run: JAVA25_HOME=$JAVA_HOME_25_X64 packaging/release build "$GITHUB_REF_NAME"
      - run: packaging/release test "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/dist

  # A job of its own, so that no dependency of the build runs with the permission to write.
  attach:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/dist
      - run: packaging/release attach "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}

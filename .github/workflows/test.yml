name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.94"

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          # The history decides which tests run.
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: |
            25
            17
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile default
      # Root installs the missing tools, and mounts the file systems of tests/system.
      - run: sudo --preserve-env env "PATH=$PATH" "JAVA25_HOME=$JAVA_HOME_25_X64" .ci/run

  # The other tests need Linux's tools. This job has not run on a Mac yet.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: >-
          cargo test --locked --no-fail-fast --features sim,test-hooks
          --lib --bins --test cleaner --test recovery

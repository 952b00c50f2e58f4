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
      - uses: actions/checkout@v7
        with:
          # The history decides which tests run.
          fetch-depth: 0
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: |
            25
            21
            17
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile default
      # Root installs the missing tools, and mounts the file systems of tests/system.
      - run: sudo --preserve-env env "PATH=$PATH" "JAVA21_HOME=$JAVA_HOME_21_X64" "JAVA25_HOME=$JAVA_HOME_25_X64" .ci/run

  # The other tests need Linux's tools. This job has not run on a Mac yet.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: make install PROFILE=quick "PREFIX=$RUNNER_TEMP/klog"
      - name: Self-test
        run: |
          cc -Iinclude packaging/self-test.c -o self-test -L"$RUNNER_TEMP/klog/lib" -lklog -Wl,-rpath,"$RUNNER_TEMP/klog/lib"
          ./self-test
      - name: Go
        if: ${{ !cancelled() }}
        run: |
          make go-lib GO_LIBRARY=target/quick/libklog.a
          go run -C bindings/go ./examples/append "$RUNNER_TEMP/go" | diff - bindings/go/examples/append/output.txt
      - name: Java
        if: ${{ !cancelled() }}
        run: KLOG_ARCHIVE=$PWD/target/quick/libklog.a bindings/java/new-user
      - name: Python
        if: ${{ !cancelled() }}
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          KLOG_ARCHIVE=target/quick/libklog.a "$RUNNER_TEMP/python/bin/pip" install ./bindings/python
          "$RUNNER_TEMP/python/bin/python" -I bindings/python/examples/jobs.py "$RUNNER_TEMP/jobs" | diff - bindings/c/store/jobs.out
      - name: Rust
        if: ${{ !cancelled() }}
        env:
          KLOG_PLAIN_FSYNC: "1"
        # The tests of a binary share one process.
        run: |
          ulimit -n 4096
          cargo test --locked --no-fail-fast --features sim,test-hooks --lib --bins --test cleaner --test recovery --test store

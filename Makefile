# Commands for people. Each sets up what it needs. .ci/run calls `make test`, `make gates` and a part of `make test-more`.
CARGO ?= cargo
CC ?= cc
CFLAGS ?= -O2
STRICT := -std=c99 -Wall -Wextra -pedantic -Werror
TARGET := $(or $(CARGO_TARGET_DIR),target)
QUICK := $(TARGET)/quick
SHOW := target/quickstart
PREFIX ?= /usr/local
VERSION := $(shell sed -n '/^version = /{s/.*"\(.*\)"/\1/p;q;}' Cargo.toml)
FIXTURE := tests/fixtures/kafka-4.4.0-broker.tar.gz
ifeq ($(shell uname -s),Darwin)
ORIGIN := @loader_path
else
ORIGIN := $$ORIGIN
endif

.DEFAULT_GOAL := help
.PHONY: help quickstart install install-lib dist go-lib raft-sample check test gates test-more ci-all test-long header config-docs bench interop java java-install tools clean

help: ## List these commands.
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1\t\2/p' Makefile | expand -t 20

quickstart: ## Build the library, and run the C example on a directory that a Kafka broker wrote.
	KLOG_PROFILE=quick packaging/build
	@rm -rf $(SHOW)
	@mkdir -p $(SHOW)/data
	@packaging/libraries $(QUICK)/libklog.a $(SHOW)/lib
	@gzip -dc $(FIXTURE) | tar -xf - -C $(SHOW)/data
	@$(CC) $(STRICT) $(CFLAGS) -Iinclude examples/quickstart.c -o $(SHOW)/quickstart \
		-L$(SHOW)/lib -lklog -Wl,-rpath,'$(ORIGIN)/lib'
	@$(SHOW)/quickstart $(SHOW)/data/kafka-4.4.0-broker

PROFILE := release
BUILT := $(TARGET)/$(PROFILE:dev=debug)
install install-lib dist: export KLOG_PROFILE := $(PROFILE)

install: ## Build and install libraries, headers, pkg-config and CMake files, command and its manual: PREFIX=, DESTDIR=.
	@packaging/build --both --features cluster || { packaging/build --both && \
		echo 'Installing without `klog push` and `klog pull`, which need a C++ compiler, pkg-config, and the OpenSSL and zlib headers.'; }
	ARCHIVE=$(BUILT)/libklog.a COMMAND=$(BUILT)/klog VERSION=$(VERSION) \
		PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) packaging/install

install-lib: ## Build and install only the libraries, headers, pkg-config and CMake files: PREFIX=, DESTDIR=.
	@packaging/build
	ARCHIVE=$(BUILT)/libklog.a COMMAND= VERSION=$(VERSION) PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) packaging/install

dist: ## Build release archives, jars, wheels and a Go module in target/dist: PACKAGES=, TARGETS=, GO_MODULE=, PROFILE=.
	@packaging/dist $(TARGETS)

go-lib: ## Build the static library, and put it where bindings/go looks for it. GO_LIBRARY=FILE takes a built one.
	@tests/run/go-lib "$(GO_LIBRARY)"

raft-sample: go-lib ## Run three hashicorp/raft nodes on loopback, with their logs in klog.
	@rm -rf target/raft-sample
	@go run -C examples/raft . "$(CURDIR)/target/raft-sample"

# tests/run/parts.txt lists the parts and their groups.
check: ## Check formatting, run clippy, the unit tests and the quick engine tests.
	@tests/run/parts $(or $(PARTS),format clippy unit log recovery project)

test: ## Test the engine, the store, the command and each binding. PARTS="go java" selects parts or groups.
	@tests/run/parts $(or $(PARTS),test)

gates: ## Run linters, interface gates, instruction counts and a short comparison with Kafka.
	@tests/run/parts $(or $(PARTS),gates)

test-more: ## Test against live Kafka, with all seeds, under the sanitizers, and the packages. CI runs these in turns.
	@tests/run/parts $(or $(PARTS),$(shell tests/run/turn --all))

ci-all: ## Run everything that CI ever runs: test, gates and test-more. A release needs this.
	@.ci/run --all

test-long: ## Run fuzzers, sanitizers and many more seeds. Takes hours.
	@tests/run/parts $(or $(PARTS),long)

header: ## Render klog.h and klog_store.h from src/ffi, and the list of exported functions from them.
	tests/run/cargo-test --quiet --test abi --no-run
	cp "$$(dirname "$$(ls -t $(TARGET)/debug/build/klog-*/out/klog.h | head -1)")"/klog*.h include
	awk -f packaging/map.awk packaging/klog.map include/klog.h include/klog_store.h > $(TARGET)/klog.map
	mv $(TARGET)/klog.map packaging/klog.map

config-docs: ## Generate docs/reference/configuration.md from the key table.
	KLOG_WRITE_DOCS=1 tests/run/cargo-test --quiet --test project configuration::

bench: ## Benchmark against Kafka's storage classes and raw I/O. PARTS="log jobs" selects others; PARTS=help lists them.
	@benches/run $(or $(PARTS),beside growth)

interop: tests/interop/target/klog-interop.jar ## Build the test driver for Kafka's storage classes.

tests/interop/target/klog-interop.jar: tests/interop/pom.xml $(shell find tests/interop/src -name '*.java')
	mvn --quiet --batch-mode --file tests/interop/pom.xml package
	@touch $@

java: ## Build the Java binding, and run its tests.
	@tests/run/java

java-install: ## Build the jar, and install it in the local Maven repository.
	@bindings/java/install

tools: ## Install what the tests need and the machine lacks.
	@tests/run/setup

clean: ## Remove everything that was built.
	$(CARGO) clean --quiet
	rm -rf tests/interop/target bindings/java/target bindings/java/with-kafka/target

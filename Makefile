# Everything that people and CI run. `make help` lists the targets.

SWIFT ?= swift
# Seeds of the simulation: a range, or a single number to replay one.
SEEDS ?= 1..500
SIM_FLAGS ?=
BENCH_FLAGS ?=
# Where the large tree for grep is, or will be.
CORPUS ?= corpus
TEST_FLAGS ?=
# Where `make install` puts things.
PREFIX ?= /usr/local

# One set of flags for every build, so that no target rebuilds what another has built.
BUILD_FLAGS = --explicit-target-dependency-import-check error
# Tests, too, run optimised code: simulated clusters take a fifth of the time. They need testing
# enabled in every module; what speed needs is in Package.swift.
RELEASE_FLAGS = $(BUILD_FLAGS) -c release -Xswiftc -enable-testing $(DEBUG_INFO)
# Backtraces and profiles need lines only. Describing each variable takes a fifth of the build.
DEBUG_INFO ?= -Xswiftc -gline-tables-only
RELEASED = $$($(SWIFT) build $(RELEASE_FLAGS) --show-bin-path)
FORMATTED = Package.swift $(wildcard Sources Tests Snippets bench)

.DEFAULT_GOAL := help
.PHONY: help deps bench-deps build release install quick test lint format sim check demo \
	bench bench-memory corpus \
	bench-grep bench-replicated bench-cores bench-tails bench-replication bench-disk grep-parity clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' Makefile | awk -F ':.*## ' '{ printf "  make %-17s %s\n", $$1, $$2 }'

deps: ## install the Debian packages that are missing: libraries, and tools that tests call
	@Scripts/install-packages.sh pkg-config zlib1g-dev libmsgpack-dev libssl-dev liblua5.1-0-dev \
		lua-cjson-dev ripgrep redis-tools python3-redis iproute2

bench-deps: deps
	@Scripts/install-packages.sh redis-server

build: deps ## build everything, tests too, for debugging
	$(SWIFT) build $(BUILD_FLAGS) --build-tests

release: deps ## build the optimised binary, and nothing that it does not need
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine

install: release ## put the binary, its manual page and completions below PREFIX
	Scripts/install.sh "$(RELEASED)/grepvine" "$(DESTDIR)$(PREFIX)"

quick: build ## most tests, in less than a minute
	@Scripts/test.sh $(SWIFT) test $(BUILD_FLAGS) --skip-build \
		--skip "$$(grep '^[A-Z]' Tests/thorough.txt | paste -s -d '|')" $(TEST_FLAGS)

test: deps ## all tests, of optimised code
	$(SWIFT) build $(RELEASE_FLAGS) --build-tests
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		Scripts/test.sh $(SWIFT) test $(RELEASE_FLAGS) --skip-build $(TEST_FLAGS)

lint: ## is everything formatted?
	$(SWIFT) format lint --recursive --strict $(FORMATTED)

format: ## format everything in place
	$(SWIFT) format --recursive --in-place $(FORMATTED)

sim: deps ## simulate clusters: make sim SEEDS=17 replays one seed
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine-sim
	"$(RELEASED)/grepvine-sim" --seeds $(SEEDS) $(SIM_FLAGS)

check: lint test sim ## everything that CI does

# The debug build is there much sooner, and `make quick` uses it as well.
demo: deps ## three nodes, real documents, one node killed
	@test -x .build/debug/grepvine || echo "This builds first, which takes about three minutes" \
		"on two cores; the demo itself takes half a minute."
	$(SWIFT) build $(BUILD_FLAGS) --product grepvine
	GREPVINE_BINARY="$$($(SWIFT) build $(BUILD_FLAGS) --show-bin-path)/grepvine" \
		Scripts/demo.sh

bench: bench-deps release ## one node beside redis-server, then three nodes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		Scripts/bench.sh $(BENCH_FLAGS)

corpus: ## a real tree of 450 MB for grep, in CORPUS
	bench/corpus.sh "$(CORPUS)"

bench-grep: deps corpus release ## grep --files beside ripgrep, and codesearch if it is installed
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/grep.sh "$(CORPUS)" $(BENCH_FLAGS)

bench-replicated: release ## three nodes beside Valkey and its replicas, in three minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/replicated.sh

bench-cores: release ## one process with a node for each core, in two minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/cores.sh

bench-tails: release ## the slowest requests while nodes grep, expire, repair or die, in four minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/tails.sh

bench-memory: release ## resident bytes for each key, also after overwriting, in two minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/memory.sh

bench-replication: release ## outages, packet loss and soaks of three nodes, in six minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/replication/kpi.py $(BENCH_FLAGS)

bench-disk: bench-deps release ## a node with a data directory beside redis-server, in four minutes
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/disk.sh

grep-parity: corpus release ## 200 patterns and 60 flags beside ripgrep, on the large tree
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
	GREPVINE_GREP_TREE="$(abspath $(CORPUS))/tree" \
		Scripts/test.sh $(SWIFT) test $(RELEASE_FLAGS) --filter RipgrepParityTests

clean: ## forget what was built
	$(SWIFT) package clean

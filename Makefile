# Build, test and benchmark targets for developers and CI. `make help` lists the targets.

SWIFT ?= swift
# Simulator seeds: a range, or a single seed to replay.
SEEDS ?= 1..500
SIM_FLAGS ?=
BENCH_FLAGS ?=
# Directory of the grep benchmark corpus; `make corpus` creates it.
CORPUS ?= corpus
TEST_FLAGS ?=
# The previous release's binary for the upgrade test, which otherwise builds it, and for the
# benchmarks that compare two builds.
OLD ?=
# `make fuzz`: the targets, the time for each, and how many run at once.
FUZZ_TARGETS ?= resp commands rpc http cursors gossip restore patterns c
FUZZ_SECONDS ?= 600
FUZZ_JOBS ?= 1
# Installation prefix for `make install`.
PREFIX ?= /usr/local

# Package.swift then treats warnings as errors.
export WARNINGS_AS_ERRORS = 1
# All targets use the same flags, so that they share build products.
BUILD_FLAGS = --explicit-target-dependency-import-check error
# Tests use the optimised build, in which simulations run five times faster. They need
# -enable-testing in every module. The optimisation flags are in Package.swift.
RELEASE_FLAGS = $(BUILD_FLAGS) -c release -Xswiftc -enable-testing $(DEBUG_INFO)
# Backtraces and profiles need only line tables. Full debug info takes a fifth of the build time.
DEBUG_INFO ?= -Xswiftc -gline-tables-only
RELEASED = $$($(SWIFT) build $(RELEASE_FLAGS) --show-bin-path)
# Instrumented modules have their own build directory. SwiftPM passes the sanitizers one by one, in
# any order, and the Swift compiler uses only its last -sanitize, so the last one names both.
FUZZ_FLAGS = --scratch-path .build/fuzz --sanitize address --sanitize fuzzer \
	-Xswiftc -sanitize=address,fuzzer --disable-index-store $(DEBUG_INFO)
FORMATTED = Package.swift $(wildcard Sources Plugins Tests Snippets Examples bench)

.DEFAULT_GOAL := help
.PHONY: help deps bench-deps build release install quick test lint format sim model fuzz \
	check demo dist system-test dist-test deploy-test kubernetes-test docs bench bench-client \
	bench-library bench-memory corpus bench-observability dashboard bench-grep \
	bench-replicated bench-cores bench-tails bench-replication bench-disk bench-ingest \
	bench-rebalance rebalance-test bench-security grep-parity \
	library-test portable-test \
	bench-changes bench-mcp bench-documents \
	bench-commands clean soak

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' Makefile | awk -F ':.*## ' '{ printf "  make %-19s %s\n", $$1, $$2 }'

deps: ## install missing Debian packages (libraries and test tools)
	@Scripts/install-packages.sh pkg-config zlib1g-dev libmsgpack-dev libssl-dev liblua5.1-0-dev \
		lua-cjson-dev libcurl4-openssl-dev \
		ripgrep redis-tools python3-redis python3-h11 python3-jsonschema iproute2 curl

bench-deps: deps
	@Scripts/install-packages.sh redis-server

build: deps ## build all targets and tests in debug mode
	$(SWIFT) build $(BUILD_FLAGS) --build-tests

release: deps ## build only the optimised grepvine binary
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine

install: release ## install the binary, manual page and shell completions under PREFIX
	Scripts/install.sh "$(RELEASED)/grepvine" "$(DESTDIR)$(PREFIX)"

dist: release ## build the release archive, the Debian package and their checksums in dist/
	@Scripts/install-packages.sh binutils dpkg-dev
	Scripts/dist.sh "$(RELEASED)" dist

dist-test: dist ## check the archive and the package in a minimal Debian system; needs root
	@Scripts/install-packages.sh debootstrap lintian mandoc
	Scripts/dist-test.py dist $(ONLY)

deploy-test: dist ## run the unit under systemd, and the compose file; needs root and Docker Compose
	@Scripts/install-packages.sh debootstrap iproute2 procps systemd-container podman crun netavark \
		aardvark-dns iptables
	python3 -B Scripts/deploy-test $(ONLY)

quick: build ## run most of the tests (under a minute)
	@Scripts/test.sh $(SWIFT) test $(BUILD_FLAGS) --skip-build \
		--skip "$$(grep '^[A-Z]' Tests/thorough.txt | paste -s -d '|')" $(TEST_FLAGS)

test: deps ## run all tests against the optimised build
	$(SWIFT) build $(RELEASE_FLAGS) --build-tests
ifeq ($(TEST_FLAGS),)
	Scripts/all-tests.sh "$(RELEASED)"
else
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		Scripts/test.sh $(SWIFT) test $(RELEASE_FLAGS) --skip-build $(TEST_FLAGS)
endif

portable-test: deps ## run the client's tests on poll and a pipe, compiled as strict POSIX
	$(SWIFT) build $(RELEASE_FLAGS) --build-tests
	Scripts/portable-test.sh "$(RELEASED)"

docs: deps ## build the Swift documentation with DocC into .build/documentation
	$(SWIFT) build $(BUILD_FLAGS) --target GrepvineTesting
	Scripts/docs.sh "$$($(SWIFT) build $(BUILD_FLAGS) --show-bin-path)" .build/documentation

lint: ## check source formatting
	$(SWIFT) format lint --recursive --strict $(FORMATTED)

format: ## format all Swift sources in place
	$(SWIFT) format --recursive --in-place $(FORMATTED)

sim: deps ## run the cluster simulator; make sim SEEDS=17 replays one seed
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine-sim
	"$(RELEASED)/grepvine-sim" --seeds $(SEEDS) $(SIM_FLAGS)

model: ## model-check the protocol for moving partitions with spin
	@Scripts/install-packages.sh spin gcc
	specs/model.sh

fuzz: deps ## fuzz the decoders with libFuzzer and AddressSanitizer (10 min for each target)
	GREPVINE_FUZZER=1 $(SWIFT) build $(FUZZ_FLAGS) --product grepvine-fuzz
	FUZZ_SECONDS=$(FUZZ_SECONDS) FUZZ_JOBS=$(FUZZ_JOBS) \
		Tests/Tools/fuzz.sh .build/fuzz/debug/grepvine-fuzz .build/fuzz/runs $(FUZZ_TARGETS)

SYSTEM_VENV = .build/system/venv
$(SYSTEM_VENV)/installed: Tests/System/requirements/base.txt Tests/System/requirements/pytest.txt
	@python3 -c 'import ensurepip' 2>/dev/null || Scripts/install-packages.sh python3-venv
	@python3 -m venv --clear $(SYSTEM_VENV)
	$(SYSTEM_VENV)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

# MARK is unmarked, all, or an expression of markers such as 'slow and not root'. The unmarked tests
# mostly wait, so they run in parallel.
MARK ?= $(if $(ONLY),all,unmarked)
SELECT_unmarked = -m 'not (root or browser or slow)' --numprocesses 4 --dist loadfile --timeout 600
SELECT_all = -m ''
# Each name in ONLY is a folder, or a file test_NAME.py.
SYSTEM_PATH = $(firstword $(wildcard Tests/System/$(name) Tests/System/*/test_$(name).py) \
	Tests/System/test_$(name).py)
system-test: release $(SYSTEM_VENV)/installed ## test real clusters with real clients; ONLY=mcp, MARK=slow
	@GREPVINE_BINARY="$(RELEASED)/grepvine" $(SYSTEM_VENV)/bin/python -m pytest --quiet \
		$(or $(SELECT_$(MARK)),-m '$(MARK)') $(PYTEST_FLAGS) \
		$(or $(foreach name,$(ONLY),$(SYSTEM_PATH)),Tests/System)

kubernetes-test: release ## validate deploy/kubernetes and run its pods in namespaces (needs root)
	@Scripts/install-packages.sh python3-venv bubblewrap iproute2 procps
	python3 -m venv .build/kubernetes-venv
	.build/kubernetes-venv/bin/pip install --quiet kubernetes-validate==1.37.0 redis==8.2.1
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		.build/kubernetes-venv/bin/python -B Scripts/kubernetes-test $(ONLY)

dashboard: $(SYSTEM_VENV)/installed ## generate deploy/grafana/dashboard.json from panels.py
	$(SYSTEM_VENV)/bin/pip install --quiet -r Tests/System/requirements/grafana.txt
	$(SYSTEM_VENV)/bin/python -B deploy/grafana/dashboard.py > .build/dashboard.json
	mv .build/dashboard.json deploy/grafana/dashboard.json

library-test: deps ## build and run a package that depends on a tagged clone of HEAD (7 min)
	SWIFT="$(SWIFT)" Scripts/library-test.py

# Fewer seeds than `make sim` runs, to keep CI short.
check: SEEDS = 1..200
check: lint test portable-test sim ## run the CI checks: lint, test, portable-test and sim

# The demo uses the debug build, which compiles much faster and is shared with `make quick`, unless
# only the optimised build exists.
DEMO_BUILD = $(firstword $(wildcard .build/debug/grepvine .build/release/grepvine))
DEMO_FLAGS = $(if $(findstring release,$(DEMO_BUILD)),$(RELEASE_FLAGS),$(BUILD_FLAGS))
demo: deps ## start three nodes, load and search documents, kill one node and add one
	@test -n "$(DEMO_BUILD)" || echo "Building first, which takes about four minutes" \
		"on two cores; the demo itself takes about a minute."
	$(SWIFT) build $(DEMO_FLAGS) --product grepvine
	GREPVINE_BINARY="$$($(SWIFT) build $(DEMO_FLAGS) --show-bin-path)/grepvine" \
		Scripts/demo.sh

bench: bench-deps release ## benchmark one node against redis-server, then the Swift library
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		Scripts/bench.sh $(BENCH_FLAGS)
	@$(MAKE) --no-print-directory bench-library BENCH_FLAGS=
	@$(MAKE) --no-print-directory bench-client BENCH_FLAGS=

bench-client: deps release ## compare the Swift client's direct and proxied calls (3 min); OLD=path
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/client.py $(if $(OLD),--old "$(OLD)") $(BENCH_FLAGS)

bench-library: deps release ## measure near cache, embedded node and client CPU (2 min); OLD=path
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine-bench-library
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/library.py $(if $(OLD),--old "$(OLD)") $(BENCH_FLAGS)

corpus: ## download a 450 MB grep corpus into CORPUS
	bench/corpus.sh "$(CORPUS)"

bench-grep: deps corpus release ## compare grep --files with ripgrep and (if present) codesearch
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/grep.sh "$(CORPUS)" $(BENCH_FLAGS)

bench-replicated: release ## compare three nodes with replicated Valkey (3 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/replicated.sh

bench-documents: release ## compare grep over small documents with ripgrep and ClickHouse (4 min)
	@Scripts/install-packages.sh python3-venv
	python3 -m venv .build/chdb-venv
	.build/chdb-venv/bin/pip install --quiet chdb==4.5.1 chdb-core==26.11.1
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		.build/chdb-venv/bin/python bench/documents.py $(BENCH_FLAGS)

bench-mcp: release ## compare a grep through MCP with SCAN and MGET from Valkey (2 min)
	@Scripts/install-packages.sh python3-venv
	python3 -m venv .build/mcp-bench-venv
	.build/mcp-bench-venv/bin/pip install --quiet mcp==2.4.1 'redis[hiredis]==8.2.1'
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		.build/mcp-bench-venv/bin/python bench/mcp_grep.py $(BENCH_FLAGS)

bench-commands: release ## compare the CPU time of 20 everyday commands with Valkey (4 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/commands.py $(BENCH_FLAGS)

bench-observability: release ## measure the cost of histograms and tracing (5 min); OLD=path
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/observability.py $(BENCH_FLAGS)

bench-changes: release ## measure the delay of followed greps and their cost to writers; OLD=path
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/changes.py $(BENCH_FLAGS)

bench-security: release ## measure the cost of authorisation and TLS, and compare with Valkey (4 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/security.sh

bench-ingest: release ## compare POST /v1/ingest with pipelined SETs on three nodes (2 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/ingest.py $(BENCH_FLAGS)

bench-cores: release ## measure scaling with one node per core in one process (2 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/cores.sh

bench-tails: release ## measure tail latency during grep, expiry, repair and a crash (4 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/tails.sh

bench-memory: release ## measure resident memory per key, before and after overwrites (2 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/memory.sh

bench-replication: release ## run outage, packet loss and soak tests on three nodes (6 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/replication/kpi.py $(BENCH_FLAGS)

soak: release ## check a cluster against a model for an hour, under eviction, kills and scaling
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/soak/soak.py $(BENCH_FLAGS)

bench-disk: bench-deps release ## compare persistence with redis-server (4 min)
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/disk.sh

bench-rebalance: release ## compare growing from three to four nodes with Valkey's slot migration
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/rebalance/compare.py $(BENCH_FLAGS)

rebalance-test: release ## grow, shrink and crash clusters of real processes under load
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
		bench/rebalance/scenarios.py $(BENCH_FLAGS)

grep-parity: corpus release ## check 200 patterns and 60 flags against ripgrep on the corpus
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
	GREPVINE_GREP_TREE="$(abspath $(CORPUS))/tree" \
		Scripts/test.sh $(SWIFT) test $(RELEASE_FLAGS) --filter RipgrepParityTests

clean: ## remove build products
	$(SWIFT) package clean

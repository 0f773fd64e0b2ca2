# Build, test and benchmark targets for developers and CI. `make help` lists the targets.

SWIFT ?= swift
# Simulator seeds: a range, or a single seed to replay.
SEEDS ?= 1..500
SIM_FLAGS ?=
BENCH_FLAGS ?=
# Directory of the grep benchmark corpus, which is downloaded when it is first needed.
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
.PHONY: help deps build release install quick test lint format sim model fuzz check demo \
	dist system-test docs bench dashboard grep-parity portable-test clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' Makefile | awk -F ':.*## ' '{ printf "  make %-19s %s\n", $$1, $$2 }'

deps: ## install missing Debian packages (libraries and test tools)
	@Scripts/install-packages.sh pkg-config zlib1g-dev libmsgpack-dev libssl-dev liblua5.1-0-dev \
		lua-cjson-dev libcurl4-openssl-dev \
		ripgrep redis-tools python3-redis python3-h11 python3-jsonschema iproute2 curl

build: deps ## build all targets and tests in debug mode
	$(SWIFT) build $(BUILD_FLAGS) --build-tests

release: deps ## build only the optimised grepvine binary
	$(SWIFT) build $(RELEASE_FLAGS) --product grepvine

install: release ## install the binary, manual page and shell completions under PREFIX
	Scripts/install.sh "$(RELEASED)/grepvine" "$(DESTDIR)$(PREFIX)"

dist: release ## build the release archive, the Debian package and their checksums in dist/
	@Scripts/install-packages.sh binutils dpkg-dev
	Scripts/dist.sh "$(RELEASED)" dist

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

dashboard: $(SYSTEM_VENV)/installed ## generate deploy/grafana/dashboard.json from panels.py
	$(SYSTEM_VENV)/bin/pip install --quiet -r Tests/System/requirements/grafana.txt
	$(SYSTEM_VENV)/bin/python -B deploy/grafana/dashboard.py > .build/dashboard.json
	mv .build/dashboard.json deploy/grafana/dashboard.json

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
		PYTHONPATH=Tests/System Examples/demo.py

BENCHMARKS = grep $(basename $(notdir $(wildcard bench/*.py)))
bench: CHOSEN = $(or $(ONLY),one-node library client)
bench: ## run benchmarks; ONLY=list shows their names, and OLD=path adds a second binary
	$(if $(filter-out $(BENCHMARKS),$(CHOSEN)),$(error the benchmarks are $(sort $(BENCHMARKS))))
	@$(MAKE) --no-print-directory release
	$(if $(filter library,$(CHOSEN)),$(SWIFT) build $(RELEASE_FLAGS) --product grepvine-bench-library)
	GREPVINE_BINARY="$(RELEASED)/grepvine" CORPUS="$(CORPUS)" bench/run.sh "$(CHOSEN)" $(BENCH_FLAGS)

grep-parity: release ## check 200 patterns and 60 flags against ripgrep on the corpus
	bench/corpus.sh "$(CORPUS)"
	GREPVINE_BINARY="$(RELEASED)/grepvine" \
	GREPVINE_GREP_TREE="$(abspath $(CORPUS))/tree" \
		Scripts/test.sh $(SWIFT) test $(RELEASE_FLAGS) --filter RipgrepParityTests

clean: ## remove build products
	$(SWIFT) package clean

# Build, test and benchmark targets for developers and CI. `make help` lists the targets.

SWIFT ?= swift
# Simulator seeds: a range, or a single seed to replay.
SEEDS ?= 1..500
SIM_FLAGS ?=
BENCH_FLAGS ?=
# Directory of the grep benchmark corpus, which is downloaded when it is first needed.
CORPUS ?= corpus
# The previous release's binary for the upgrade test, which otherwise builds it, and for the
# benchmarks that compare two builds.
OLD ?=
# `make fuzz`: the targets, the time for each, and how many run at once.
FUZZ_TARGETS ?= resp commands rpc http cursors gossip restore patterns decoders serializers \
	documents tables c
FUZZ_SECONDS ?= 600
FUZZ_JOBS ?= 1
# Installation prefix for `make install`.
PREFIX ?= /usr/local

# Package.swift then treats warnings as errors, and inlines the client's modules too.
export WARNINGS_AS_ERRORS = 1
export INLINE_GREPVINE_CLIENT = 1
export SWIFT
# Backtraces and profiles need only line tables. Pass DEBUG_INFO= to use a debugger.
DEBUG_INFO ?= -Xswiftc -gline-tables-only
# Compiling whole modules takes about 15 % less CPU time. INCREMENTAL=1 compiles file by file,
# which is quicker after a small edit. A separate job for a module's interface would check it twice.
WHOLE_MODULES = $(if $(INCREMENTAL),,-whole-module-optimization -num-threads 2 -disable-batch-mode \
	-no-emit-module-separately-wmo)
# All targets use one of two sets of flags, so that they share build products.
DEBUG_FLAGS = $(DEBUG_INFO) \
	$(foreach flag,$(WHOLE_MODULES) -index-ignore-system-modules -use-ld=lld,-Xswiftc $(flag))
# The thorough tests are linked with the optimised modules, which needs -enable-testing. The
# optimisation flags are in Package.swift.
RELEASE_FLAGS = $(DEBUG_INFO) -c release -Xswiftc -enable-testing
DEBUG_PRODUCTS = .build/debug
RELEASED = $(CURDIR)/.build/release
# The optimised tests and the simulator need the planted bugs, and run with exclusivity checks. This
# build has its own directory, so that it can run beside the debug build.
release-all sim: export TEST_BUILD = 1
CHECKED_FLAGS = $(RELEASE_FLAGS) -Xswiftc -use-ld=lld --scratch-path .build/checked
CHECKED = $(CURDIR)/.build/checked/release
# Instrumented modules have their own build directory. SwiftPM passes the sanitizers one by one, in
# any order, and the Swift compiler uses only its last -sanitize, so the last one names both.
FUZZ_FLAGS = --scratch-path .build/fuzz --sanitize address --sanitize fuzzer \
	-Xswiftc -sanitize=address,fuzzer --disable-index-store $(DEBUG_INFO)
RACE_FLAGS = --scratch-path .build/races --sanitize thread --disable-index-store $(DEBUG_INFO) \
	$(addprefix -Xswiftc ,$(WHOLE_MODULES))
FORMATTED = Package.swift $(wildcard Sources Plugins Tests Snippets Examples bench)

.DEFAULT_GOAL := help
.PHONY: help deps build release install release-all test thorough-test lint format sim model fuzz \
	check demo dist system-test docs bench dashboard grep-parity portable-test race-build \
	release-check macos-check lint-scripts clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' Makefile | awk -F ':.*## ' '{ printf "  make %-14s %s\n", $$1, $$2 }'

deps: ## install missing Debian packages (libraries and test tools)
	@Scripts/install-packages.sh pkg-config zlib1g-dev libmsgpack-dev libssl-dev liblua5.1-0-dev \
		lua-cjson-dev libzstd-dev liblz4-dev libcurl4-openssl-dev libjemalloc2 \
		ripgrep redis-tools python3-redis python3-h11 python3-jsonschema iproute2 curl

build: deps ## build grepvine, the simulator and the tests in debug mode
	@Scripts/build.sh "the tests" $(DEBUG_FLAGS) --product grepvinePackageTests

release: deps ## build only the optimised grepvine binary
	@Scripts/build.sh "the optimised binary" $(RELEASE_FLAGS) --product grepvine

# Also builds the simulator, the snippets and the example, and checks the imports of every target.
release-all: deps
	@Scripts/build.sh "all optimised products" $(CHECKED_FLAGS) \
		--explicit-target-dependency-import-check error

install: release ## install the binary, manual page and shell completions under PREFIX
	Scripts/install.sh .build/release/grepvine "$(DESTDIR)$(PREFIX)"

dist: release ## build the release archive, the Debian package and their checksums in dist/
	@Scripts/install-packages.sh binutils dpkg-dev libdeflate-tools
	@Scripts/install-packages.sh bolt-19 libbolt-19-dev || true
	Scripts/dist.sh .build/release dist

test: build ## test all modules and a real cluster in the debug build; ONLY=REGEX selects any tests
	@$(if $(ONLY),LONG_TESTS=1) Tests/Tools/test.sh $(DEBUG_PRODUCTS)/grepvinePackageTests.xctest \
		$(if $(ONLY),'$(ONLY)')

thorough-test: build release-all ## run all tests, also the long ones, in the optimised build; ONLY=REGEX
	@Tests/Tools/link-tests.sh $(DEBUG_PRODUCTS)/optimised-tests \
		$(foreach product,grepvine grepvine-sim,"$(CHECKED)/$(product).product/Objects.LinkFileList")
	@GREPVINE_BINARY="$(CHECKED)/grepvine" LONG_TESTS=1 \
		Tests/Tools/test.sh $(DEBUG_PRODUCTS)/optimised-tests $(if $(ONLY),'$(ONLY)')

portable-test: build ## run the client's tests on poll and a pipe, compiled as strict POSIX
	@Tests/Tools/portable-test.sh $(DEBUG_PRODUCTS)

macos-check: deps ## type-check the client's C and Swift for macOS; installs its headers from PyPI
	@Tests/Tools/macos-check.sh

docs: deps ## build the Swift documentation with DocC into .build/documentation
	@Scripts/build.sh "the libraries" $(DEBUG_FLAGS) --target GrepvineTesting
	Scripts/docs.sh "$$(realpath $(DEBUG_PRODUCTS))" .build/documentation

lint: lint-scripts ## check the formatting of Swift sources, and the scripts
	$(SWIFT) format lint --parallel --recursive --strict $(FORMATTED)

LINT_VENV = .build/lint/venv
$(LINT_VENV)/installed: Scripts/lint/requirements.txt
SYSTEM_VENV = .build/system/venv
$(SYSTEM_VENV)/installed: Tests/System/requirements/base.txt Tests/System/requirements/pytest.txt
$(LINT_VENV)/installed $(SYSTEM_VENV)/installed:
	@python3 -c 'import ensurepip' 2>/dev/null || Scripts/install-packages.sh python3-venv
	@python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile $(addprefix -r ,$^)
	@touch $@

LINTED ?= .
lint-scripts: $(LINT_VENV)/installed ## check Python with ruff and mypy, and shell scripts with shellcheck
	@Scripts/install-packages.sh shellcheck
	$(LINT_VENV)/bin/python Scripts/lint/lint.py "$(LINTED)"

format: ## format all Swift sources in place
	$(SWIFT) format --parallel --recursive --in-place $(FORMATTED)

sim: deps ## run the cluster simulator; make sim SEEDS=17 replays one seed
	@Scripts/build.sh "the simulator" $(CHECKED_FLAGS) --product grepvine-sim
	"$(CHECKED)/grepvine-sim" --seeds $(SEEDS) $(SIM_FLAGS)

model: ## model-check atomic commands, partition moves and membership leases with spin
	@Scripts/install-packages.sh spin gcc
	specs/model.sh

fuzz: deps ## fuzz the decoders with libFuzzer and AddressSanitizer (10 min for each target)
	GREPVINE_FUZZER=1 $(SWIFT) build $(FUZZ_FLAGS) --product grepvine-fuzz
	FUZZ_SECONDS=$(FUZZ_SECONDS) FUZZ_JOBS=$(FUZZ_JOBS) \
		Tests/Tools/fuzz.sh .build/fuzz/debug/grepvine-fuzz .build/fuzz/runs $(FUZZ_TARGETS)

# For Tests/System/test_races.py: the binary and the tests, with Thread Sanitizer in all modules of
# the binary.
race-build: build
	@Scripts/build.sh "grepvine with Thread Sanitizer" $(RACE_FLAGS) --product grepvine
	@LINK_FLAGS=-sanitize=thread Tests/Tools/link-tests.sh $(DEBUG_PRODUCTS)/race-tests \
		.build/races/debug/grepvine.product/Objects.LinkFileList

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

# The optimised build and the tests of real clusters often leave a core idle, so each runs beside
# work of a lower priority. Nothing asks for a finished build again.
BUILT = $(MAKE) --no-print-directory $(addprefix --old-file=,deps build release release-all)
BESIDE = nice -n 19 $(1) & $(2); status=$$?; wait $$! && exit $$status
check: deps ## run what CI runs: lint, all Swift tests, the system tests and 50 simulator seeds
	@$(call BESIDE,$(MAKE) --no-print-directory build,$(MAKE) --no-print-directory release-all)
	@$(call BESIDE,$(BUILT) lint,$(BUILT) --jobs 1 test portable-test thorough-test)
	@$(call BESIDE,"$(CHECKED)/grepvine-sim" --seeds 1..50,\
		$(BUILT) system-test RELEASED="$(CHECKED)")

release-check: deps ## run every check of a release and write its report (hours); ONLY='soak-* seeds-1'
	@set -f; Scripts/release-check.py $(ONLY)

demo: deps ## start three nodes, load and search documents, kill one node and add one
	@Scripts/build.sh "grepvine, which takes a few minutes the first time" $(DEBUG_FLAGS) \
		--product grepvine
	@GREPVINE_BINARY="$(abspath $(DEBUG_PRODUCTS))/grepvine" \
		PYTHONPATH=Tests/System Examples/demo.py

BENCHMARKS = grep $(basename $(notdir $(wildcard bench/*.py)))
bench: CHOSEN = $(or $(ONLY),routing)
bench: ## compare direct and proxied calls on five nodes; ONLY=list names other benchmarks
	$(if $(filter-out $(BENCHMARKS),$(CHOSEN)),$(error the benchmarks are $(sort $(BENCHMARKS))))
	@$(MAKE) --no-print-directory release
	$(if $(filter library soak,$(CHOSEN)),\
		$(SWIFT) build $(RELEASE_FLAGS) --product grepvine-bench-library)
	GREPVINE_BINARY="$(RELEASED)/grepvine" CORPUS="$(CORPUS)" bench/run.sh "$(CHOSEN)" $(BENCH_FLAGS)

grep-parity: ## check 200 patterns and 60 flags against ripgrep on the corpus
	bench/corpus.sh "$(CORPUS)"
	@GREPVINE_GREP_TREE="$(abspath $(CORPUS))/tree" TEST_TIMEOUT=0 \
		$(MAKE) --no-print-directory thorough-test ONLY=RipgrepParityTests

clean: ## remove build products
	$(SWIFT) package clean

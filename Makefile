# Entry point for building, testing and packaging. Run `make help` for the targets.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Caches live outside the checkout, so that a fresh clone reuses earlier builds.
export HEADRACE_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/headrace
export CARGO_TARGET_DIR ?= $(HEADRACE_CACHE)/target
export CARGO_TERM_QUIET ?= true
export UV_CACHE_DIR ?= $(HEADRACE_CACHE)/uv
export MYPY_CACHE_DIR ?= $(HEADRACE_CACHE)/mypy
export PYTHONPATH := $(CURDIR)/broker:$(CURDIR)/pulumi
export PATH := $(HEADRACE_CACHE)/venv/bin:$(HOME)/.cargo/bin:$(PATH)
PY := $(HEADRACE_CACHE)/venv/bin/python
ENGINE := broker/engine
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' $(ENGINE)/Cargo.toml | head -1)
DEB := dist/headrace_$(VERSION)_$(shell dpkg --print-architecture 2>/dev/null || echo amd64).deb
IMAGE := dist/headrace-$(VERSION)-image.tar
RPM := dist/headrace-$(VERSION)-1.$(shell uname -m).rpm
# The packages are rebuilt only when one of these files changes.
PACKAGED := $(shell git ls-files -co --exclude-standard broker packaging requirements/runtime.txt \
	tools/conda-packages tools/build-manual docs mkdocs.yml pyproject.toml CHANGELOG.md LICENSE \
	README.md 2>/dev/null)
# Without it, every process would compile its imports again.
unexport PYTHONDONTWRITEBYTECODE
CARGO := nice cargo
# Selects the development build instead of the optimized one: docs/decisions/0001.
DEVELOPMENT := --config .cargo/development.toml
# Without MAKEFLAGS, rustdoc does not warn about a jobserver that it cannot reach.
CARGO_TEST := MAKEFLAGS= RUSTC_WRAPPER="$(CURDIR)/tools/rustc-for-tests" cargo test --release --locked
# Only the command line selects tests. A variable in the environment must not narrow a run.
CRATE :=
FILTER :=
TESTS :=
PART :=
# pybridge has no tests. It selects the features with which the dependencies are already compiled.
CRATES := $(if $(CRATE),-p headrace-$(CRATE:headrace-%=%) -p headrace-pybridge,--workspace)
# Tests of nodes spend half of their time waiting. More workers would starve the nodes on slow cores.
WORKERS ?= $(shell cores=$$(nproc); echo $$((cores < 6 ? 2 * cores : 12)))
# A playbook keeps more than one core busy.
HOST_WORKERS ?= $(shell cores=$$(nproc); echo $$((cores < 4 ? 2 : cores < 12 ? cores / 2 : 6)))
PYTEST = $(PY) -m pytest -n $(WORKERS) --dist loadfile --no-loadscope-reorder --costs
LOOPBACK_TESTS := tests $(addprefix --ignore tests/,package e2e kube)
heading = @printf '\n== %s\n' "$(1)"

##@ Local cluster
.PHONY: up down setup-up machines
up: ## create three Linux hosts with Pulumi and install a cluster on them with Ansible
	@[ "$$(id -u)" = 0 ] || { echo "make up needs root; make dev starts brokers without it" >&2; exit 1; }
	@tools/setup build
	@# Plain `make`, because `make -n` would execute a line that uses the MAKE variable.
	@make --no-print-directory -j2 $(DEB) $(if $(wildcard $(DEB)),setup-up,machines)
	$(call heading,cluster)
	@$(PY) -m headrace_infra.up --package $(DEB)

setup-up:
	@tools/setup up

# On the first run, the hosts are created while the engine compiles.
machines: setup-up
	$(call heading,hosts)
	@$(PY) -m headrace_infra.up --machines-only

down: ## remove the hosts of `make up`, their network and their state
	@tools/setup infra
	@$(PY) -m headrace_infra.down

##@ Development
.PHONY: setup build build-dev dev docs fmt lock clean
setup: ## install the build dependencies
	@tools/setup build

LIBRARY := $(CARGO_TARGET_DIR)/release/lib_engine.so
define build_engine
cd $(ENGINE) && $(CARGO) build $(1) --release --locked --package headrace-pybridge
@cmp -s $(LIBRARY) broker/headrace/_engine.abi3.so || \
	install -m 0755 $(LIBRARY) broker/headrace/_engine.abi3.so
@$(PY) -m compileall -q broker/headrace
endef

build: setup ## compile the optimized engine into the Python package
	$(call heading,optimized engine)
	$(call build_engine)

build-dev: setup ## compile the development engine instead: quick to rebuild, slower to run
	$(call heading,development engine)
	$(call build_engine,$(DEVELOPMENT))

dev: build-dev ## start three local broker processes in build/dev (stop with: tools/headrace dev down)
	$(PY) -m headrace dev up --nodes 3 --dir build/dev

docs: ## build the documentation site that the console serves, and check its links
	@tools/setup docs
	$(call heading,docs)
	@rm -rf broker/headrace/console/manual
	tools/build-manual broker/headrace/console/manual

fmt: setup ## format Rust and Python
	cd $(ENGINE) && cargo fmt --all
	ruff format . && ruff check --fix --exit-zero -q .

# The build, infra and docs files use the versions in dev.txt, so they can share one environment.
LOCK := uv pip compile -q --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	--no-emit-find-links pyproject.toml
LOCK_SUBSET := $(LOCK) --no-annotate --constraint requirements/dev.txt
lock: setup ## regenerate the hash-locked requirements files from pyproject.toml
	$(LOCK) --all-extras -o requirements/dev.txt
	$(LOCK) -o requirements/runtime.txt
	for extra in build infra docs; do $(LOCK_SUBSET) --extra $$extra -o requirements/$$extra.txt; done
	$(LOCK) --no-annotate --constraint requirements/runtime.txt --extra tables \
		-o requirements/tables.txt
	printf '%s==1.5.5\n' duckdb duckdb-extension-{avro,httpfs,iceberg} | \
		$(filter-out pyproject.toml,$(LOCK)) --no-annotate - -o requirements/duckdb.txt
	echo ansible-core | $(filter-out pyproject.toml,$(LOCK:3.11=3.13)) --no-annotate - \
		--upgrade -o requirements/ansible-newest.txt

clean: ## delete build output from the checkout (keeps the shared cache)
	rm -rf build dist broker/headrace/_engine*.so broker/headrace/console/manual \
		.mypy_cache .ruff_cache .pytest_cache

##@ Tests and benchmarks
.PHONY: test test-integration test-tools setup-checks build-tests test-rust test-python test-quick
.PHONY: check tidy lint-rust lint-python lint-infra lint-clients instructions
.PHONY: test-long test-hosts test-machines test-kube compat sim fuzz bench
# Each line is a phase, so that nothing compiles or downloads beside live clusters.
PHASE := --no-print-directory --output-sync=line -o setup -o setup-checks -o test-tools
# Hides the MAKE variable, or else `make -n` would execute these lines.
submake = $(MAKE) $(PHASE)
timed = TIMEFORMAT='%0R $(1)'; { time $(2) 2>&3; } 3>&2 2>>build/test-phases
test: ## run the Rust tests and test every service on real nodes; needs no root
	@mkdir -p build && rm -f build/test-phases
	@$(call timed,Setup,tools/setup checks)
	@$(call timed,Compiling the engine,$(submake) build-dev)
	@$(call timed,Compiling the Rust tests,$(submake) build-tests)
	@$(call timed,Rust tests and docs,$(submake) -j2 test-rust docs)
	@$(call timed,Python tests,$(submake) -o build-dev -o docs test-python)
	@awk 'BEGIN {printf "\n%-48s%12s\n", "Phase", "Seconds"} {total += $$1; \
		printf "%-48s%12d\n", substr($$0, length($$1) + 2), $$1} \
		END {printf "%-48s%12d\n", "total", total}' build/test-phases

# .ci/run has time for PART=core: Kafka's Java clients, Streams and the console's forms.
CORE_TESTS := $(patsubst %,tests/clients/test_%.py,java_tools java_admin streams_groups) \
	$(patsubst %,tests/console/test_%.py,administration changes produce resend sign_in workflows)
INTEGRATION_TESTS_ := $(LOOPBACK_TESTS)
INTEGRATION_TESTS_core := $(CORE_TESTS)
INTEGRATION_TESTS_rest := $(LOOPBACK_TESTS) $(addprefix --ignore ,$(CORE_TESTS))
INTEGRATION_TESTS = $(or $(TESTS),$(INTEGRATION_TESTS_$(PART)),$(error PART must be core or rest))
test-integration: test-tools ## run the tests that need Java, Chromium, Node.js, Go, Helm or Valgrind
	@$(MAKE) $(PHASE) -j1 docs $(if $(filter core,$(PART)),,instructions) build-dev
	$(call heading,clients and tools)
	$(PY) tests/prepare.py
	@$(MAKE) $(PHASE) lint-clients
	$(call heading,pytest: integration)
	$(PYTEST) $(INTEGRATION_TESTS) -m 'integration and not long and not hosts'

setup-checks:
	@tools/setup checks

test-tools:
	@tools/setup test

check: setup-checks ## check the formatting, lints and types of Rust, Python, Ansible and scripts
	@$(MAKE) $(PHASE) -j2 lint-rust lint-python lint-infra

tidy: check lint-clients build-dev ## also check the test clients and the repository's conventions
	$(PY) -m pytest tests/tidy

lint-rust: setup-checks
	$(call heading,Rust lints)
	cd $(ENGINE) && cargo fmt --all --check
	cargo fmt --check --manifest-path tests/clients/rdkafka/Cargo.toml
	cargo fmt --check --manifest-path bench/load/Cargo.toml
	cd $(ENGINE) && $(CARGO) clippy $(DEVELOPMENT) --release --locked --all-targets \
		--features headrace-fuzz/libfuzzer -- -D warnings

lint-python: setup-checks
	$(call heading,Python lints and types)
	ruff format --check -q . && ruff check -q .
	mypy broker/headrace broker/headrace_tables pulumi/headrace_infra plugins bench examples \
		roles/*/files/*.py tools/gate.py ansible/inventory_plugins
	PYTHONPATH=broker lint-imports --no-cache

lint-infra: setup-checks
	$(call heading,Ansible and shell lints)
	yamllint --strict .
	ANSIBLE_CONFIG=ansible/ansible.cfg ansible-lint --offline -q --profile production
	$$(tools/conda shellcheck)/bin/shellcheck $$(git ls-files -co --exclude-standard | \
		xargs -r -d '\n' grep -lsE '^#!.*\b(ba)?sh\b' -- | grep -v '\.j2$$')

# Clippy has to compile librdkafka for these.
lint-clients: test-tools
	for crate in tests/clients/rdkafka bench/load; do CARGO_TARGET_DIR=$(HEADRACE_CACHE)/rdkafka \
		$(CARGO) clippy --release --locked --manifest-path $$crate/Cargo.toml -- -D warnings; done

build-tests: setup
	$(call heading,Rust test programs)
	cd $(ENGINE) && $(CARGO_TEST) $(DEVELOPMENT) $(CRATES) --no-run

test-rust: setup ## run the Rust tests and the simulation; CRATE=cluster and FILTER=NAME select some
	$(call heading,cargo test)
	cd $(ENGINE) && $(CARGO_TEST) $(DEVELOPMENT) $(CRATES) $(FILTER)

test-python: setup-checks build-dev docs ## run the Python tests of `make test`; TESTS=PATH selects some
	$(call heading,pytest)
	$(PYTEST) $(or $(TESTS),$(LOOPBACK_TESTS)) -m 'not integration and not long and not hosts'

test-quick: WORKERS = $(shell cores=$$(nproc); echo $$((cores < 8 ? cores : 8)))
test-quick: setup-checks build-dev ## run those of them that need no node
	$(call heading,pytest: quick)
	$(PYTEST) $(or $(TESTS),$(LOOPBACK_TESTS)) -m 'not (node or integration or long or hosts)'

instructions: test-tools ## compare the optimized engine's instruction counts with their baseline
	$(call heading,instruction counts)
	$(PY) bench/instructions.py

test-hosts: WORKERS = $(HOST_WORKERS)
test-hosts: build deb rpm tables ## test packages, Pulumi and Ansible on systemd hosts (needs podman and root)
	@tools/setup extras
	@tools/setup hosts
	@tools/setup repo
	$(call heading,pytest: hosts)
	$(PYTEST) $(or $(TESTS),tests/package tests/infra tests/e2e) -m 'hosts and not long'

test-machines: build deb ## install, patch and reboot a virtual machine, emulated if need be (root)
	@tools/setup extras
	@tools/setup hosts
	$(call heading,pytest: virtual machines)
	$(PY) -m pytest tests/e2e -m 'hosts and long'

test-kube: build ## test the Helm chart on a local five-node Kubernetes cluster (root)
	@tools/setup kube
	@packaging/image/build dist/headrace-image-here.tar $$(dpkg --print-architecture)
	$(call heading,pytest: kube)
	$(PY) -m pytest tests/kube
	@# Repeat two tests on IPv6-only hosts.
	HEADRACE_KUBE_IPV6=1 $(PY) -m pytest tests/kube -k 'default_values or deleted_pods'

test-long: build ## run long fault tests, randomized tests with a fresh seed and fuzzing
	@tools/setup test
	@export PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-$$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')}; \
	rerun="PROPTEST_RNG_SEED=$$PROPTEST_RNG_SEED make test-long"; \
	printf '\n== %s\n' "$$rerun"; \
	{ HEADRACE_TEST_SEARCH=1 $(PY) -m pytest tests -m '(long or random) and not hosts' && \
		cd $(ENGINE) && \
		HEADRACE_SIM_SEEDS=2000 HEADRACE_SIM_NODE_SEEDS=10000 PROPTEST_CASES=2000 \
		$(CARGO_TEST) --workspace; } || \
	{ printf '\nTo reproduce: %s\n' "$$rerun" >&2; exit 1; }
	@$(MAKE) --no-print-directory fuzz

.PHONY: gate
GATE :=
GATE_MINUTES :=
gate: setup-checks ## run the release gate; GATE="STEP ..." selects steps, GATE_MINUTES=N scales them
	@CARGO_TEST='$(CARGO_TEST)' $(PY) tools/gate.py --minutes='$(GATE_MINUTES)' $(GATE)

fuzz: setup ## fuzz the parsers and log recovery; FUZZ=TARGET selects one, FUZZ_SECONDS=60 for each
	$(call heading,fuzz (the first build takes about 5 minutes))
	@tools/fuzz

compat: build ## download third-party client test suites and run them against Headrace (slow)
	@tools/setup test
	$(PY) tests/clients/compat/run.py --oracle

sim: setup ## run the deterministic simulation; HEADRACE_SIM_SEEDS=N for more seeds
	cd $(ENGINE) && $(CARGO_TEST) --workspace --test seeds

# The script of each benchmark, and what tools/setup installs for it. See bench/README.md.
WHAT := kafka
bench_kafka := run.py test
bench_proxy := proxy.py bench
bench_transforms := functions.py test
bench_mirror := mirror.py test
bench_tiering := tiering.py test
bench_tables := iceberg.py checks
bench_console := console.py extras
bench_flames := flames.py test
$(if $(bench_$(WHAT)),,$(error no benchmark WHAT=$(WHAT); `make help` lists them))
bench: build ## compare with Apache Kafka; or WHAT=proxy, transforms, mirror, tiering, tables, console, flames
	@tools/setup $(word 2,$(bench_$(WHAT)))
	$(PY) bench/$(word 1,$(bench_$(WHAT))) $(BENCH)

##@ Packages
.PHONY: wheel deb rpm repo airgap image dev-image chart
WHEEL_ARCHS ?= amd64 arm64
wheel: setup ## build dist/headrace-VERSION-*.whl for amd64 and arm64, or for WHEEL_ARCHS
	@[ "$(WHEEL_ARCHS)" = "$$(dpkg --print-architecture)" ] || tools/setup cross
	@for arch in $(WHEEL_ARCHS); do MATURIN_STRIP=true packaging/wheel dist $$arch; done

deb: $(DEB) ## build and lint dist/headrace_VERSION_ARCH.deb
	@tools/setup package
	@lintian --fail-on error --allow-root --suppress-tags bad-distribution-in-changes-file $(DEB)

rpm: $(RPM) ## build and lint dist/headrace-VERSION-1.ARCH.rpm

$(DEB): build/stage.done
	$(call heading,deb)
	@packaging/deb/build build/stage

$(RPM): build/stage.done
	@tools/setup package
	$(call heading,rpm)
	@packaging/rpm/build build/stage

repo: deb rpm tables ## build signed apt and yum repositories and their setup script in dist/repo
	@tools/setup repo
	@packaging/repo/build dist/repo $(URL)

airgap: deb rpm tables ## build dist/headrace-airgap-VERSION-ARCH.tar.gz, an offline installer with Ansible
	@packaging/airgap/build

image: ## build dist/headrace-VERSION-image.tar, an OCI image for amd64 and arm64
	@tools/setup image
	@packaging/image/build $(IMAGE) $(WHEEL_ARCHS)
	@ls -sh $(IMAGE)

dev-image: ## build dist/headrace-dev-VERSION-image[-arm64].tar for each of WHEEL_ARCHS
	@tools/setup image
	@for arch in $(WHEEL_ARCHS); do name=dist/headrace-dev-$(VERSION)-image-$$arch; \
		packaging/image/build --dev $${name%-amd64}.tar $$arch; done

chart: setup ## package the Helm chart as dist/headrace-VERSION.tgz
	@tools/setup chart
	@mkdir -p dist
	@$$(tools/conda helm)/bin/helm package packaging/chart/headrace -d dist

.PHONY: tables
tables: setup ## build the wheel, deb and rpm of the optional package headrace-tables in dist/
	@tools/setup package
	@packaging/tables/build dist

.PHONY: collection
collection: ## build the Ansible collection headrace.cluster and the headrace-infra wheel in dist/
	@tools/setup infra
	@packaging/collection/build dist collection
	@packaging/collection/build dist infra

.PHONY: release
release: wheel repo airgap image dev-image chart collection tables ## build every artifact and its checksum
	$(call heading,release)
	@packaging/release finish $(VERSION)

# Keep the stamp file outside the staging directory, whose entire content is packaged.
build/stage.done: $(PACKAGED)
	@MAKEFLAGS= make --no-print-directory build
	@tools/setup deb
	$(call heading,package contents)
	@rm -rf build/stage && mkdir -p build && MAKEFLAGS= packaging/stage build/stage.new
	@mv build/stage.new build/stage && touch $@

.PHONY: help
help: ## list the targets
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} \
		/^[a-zA-Z_-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

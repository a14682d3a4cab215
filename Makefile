# The one door to everything here: `make help` lists it.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Caches live outside the checkout, so that a fresh clone builds on what the last one compiled.
export HEADRACE_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/headrace
export CARGO_TARGET_DIR ?= $(HEADRACE_CACHE)/target
export CARGO_TERM_QUIET ?= true
export UV_CACHE_DIR ?= $(HEADRACE_CACHE)/uv
export MYPY_CACHE_DIR ?= $(HEADRACE_CACHE)/mypy
export PYTHONPATH := $(CURDIR)/broker:$(CURDIR)/pulumi
# Once, however many makes call each other: the engine's Python binding is compiled anew for another PATH.
OWN_PATH := $(HEADRACE_CACHE)/venv/bin:$(HOME)/.cargo/bin:
export PATH := $(OWN_PATH)$(subst $(OWN_PATH),,$(PATH))
PY := $(HEADRACE_CACHE)/venv/bin/python
ENGINE := broker/engine
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' $(ENGINE)/Cargo.toml | head -1)
DEB := dist/headrace_$(VERSION)_$(shell dpkg --print-architecture 2>/dev/null || echo amd64).deb
IMAGE := dist/headrace-$(VERSION)-image.tar
RPM := dist/headrace-$(VERSION)-1.$(shell uname -m).rpm
# What ends up in the package: when none of it has changed, the package is not built again.
PACKAGED := $(shell git ls-files -co --exclude-standard broker packaging requirements/runtime.txt \
	pyproject.toml CHANGELOG.md LICENSE README.md 2>/dev/null)
# What compiles leaves the cores to what waits for them, such as nodes under test.
CARGO := nice cargo
# One selection of packages for all that is compiled: Cargo derives from it which features the crates
# of others get, and compiles everything again for another set.
AS_TESTED := --workspace --bench instructions
say = @printf '\n== %s\n' "$(1)"

##@ The main job
.PHONY: up down
up: ## three Linux hosts by Pulumi, installed, tuned and bootstrapped by Ansible
	@tools/setup hosts
	@# Where Pulumi has to be compiled, that goes on beside the broker.
	@# Not $$(MAKE), which would be run by `make -n` as well.
	@pulumi/engine/ensure >/dev/null & make --no-print-directory deb && wait
	@$(PY) -m headrace_infra.up --package $(DEB)

down: ## remove the hosts of `make up`, their network and their state
	@$(PY) -m headrace_infra.down

##@ Work on the code
.PHONY: setup build dev fmt lock clean
setup: ## install what building needs (says what)
	@tools/setup build

build: setup ## compile the engine and put it beside the Python package
	$(call say,engine)
	cd $(ENGINE) && $(CARGO) build --release --locked $(AS_TESTED) --lib
	@cmp -s $(CARGO_TARGET_DIR)/release/lib_engine.so broker/headrace/_engine.abi3.so || \
		install -m 0755 $(CARGO_TARGET_DIR)/release/lib_engine.so broker/headrace/_engine.abi3.so

dev: build ## a three-node cluster of plain processes in ./build/dev (end it with: headrace dev down)
	$(PY) -m headrace dev up --nodes 3 --dir build/dev

fmt: setup ## format Rust and Python
	cd $(ENGINE) && cargo fmt --all
	ruff format . && ruff check --fix --exit-zero -q .

lock: setup ## compile the requirements files from pyproject.toml, with hashes
	uv pip compile -q --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
		--no-emit-find-links pyproject.toml -o requirements/runtime.txt
	uv pip compile -q --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
		--no-emit-find-links --extra infra --extra test pyproject.toml -o requirements/dev.txt

clean: ## delete what builds left in the checkout (not the caches)
	rm -rf build dist broker/headrace/_engine*.so .mypy_cache .ruff_cache .pytest_cache

##@ Check it
.PHONY: test test-long test-tools tidy test-rust test-python test-hosts test-kube compat sim flames
.PHONY: bench bench-proxy bench-console bench-transforms
# The nodes of test-python wait most of the time: the compiler works meanwhile.
test: build test-tools ## what must hold before a change lands (see also test-hosts)
	@$(MAKE) --no-print-directory -j2 --output-sync=line test-python tidy test-rust

test-tools: setup
	@tools/setup test

tidy: build test-tools ## formatters, linters, types, and the rules of the house
	$(call say,tidy)
	cd $(ENGINE) && cargo fmt --all --check
	cargo fmt --check --manifest-path tests/clients/rdkafka/Cargo.toml
	cargo fmt --check --manifest-path bench/load/Cargo.toml
	ruff format --check -q . && ruff check -q .
	mypy broker/headrace pulumi/headrace_infra bench roles/headrace_tls/files
	yamllint --strict .
	ANSIBLE_CONFIG=ansible/ansible.cfg ansible-lint --offline -q --profile production
	shellcheck $$(git ls-files -co --exclude-standard | xargs -r -d '\n' grep -lsE \
		'^#!.*\b(ba)?sh\b' -- | grep -v '\.j2$$')
	$(PY) -m pytest tests/tidy
	cd $(ENGINE) && $(CARGO) clippy --release --locked --all-targets -- -D warnings
	CARGO_TARGET_DIR=$(HEADRACE_CACHE)/rdkafka $(CARGO) clippy --release --locked \
		--manifest-path tests/clients/rdkafka/Cargo.toml -- -D warnings
	CARGO_TARGET_DIR=$(HEADRACE_CACHE)/rdkafka $(CARGO) clippy --release --locked \
		--manifest-path bench/load/Cargo.toml -- -D warnings

test-rust: build test-tools ## cargo tests, the simulation's everyday seeds, instructions of fixed workloads
	$(call say,cargo test)
	cd $(ENGINE) && $(CARGO) test --release --locked --workspace
	$(call say,instructions)
	$(PY) bench/instructions.py

test-python: build test-tools ## unit, HTTP, client and cluster tests on loopback processes
	$(call say,pytest)
	$(PY) -m pytest tests/infra -m 'not long and not hosts'
	@# By itself: what drives the browser keeps an event loop running.
	$(PY) -m pytest tests/console -m 'not long'
	$(PY) -m pytest tests $(addprefix --ignore tests/,infra console tidy package e2e kube) \
		-m 'not long' -n 3 --maxschedchunk 1

test-hosts: deb rpm ## packages, Pulumi, Ansible and the main job, on real hosts (podman, root)
	@tools/setup hosts
	@tools/setup repo
	$(call say,pytest: hosts)
	$(PY) -m pytest tests/package tests/infra tests/e2e -m 'not long'

test-kube: build ## the chart on a real Kubernetes of five hosts, made here (root, 20 minutes)
	@tools/setup kube
	@packaging/image/build dist/headrace-image-here.tar $$(dpkg --print-architecture)
	$(call say,pytest: kube)
	$(PY) -m pytest tests/kube
	@# Once more on hosts that have no IPv4.
	HEADRACE_KUBE_IPV6=1 $(PY) -m pytest tests/kube -k 'without_a_value or deleted_pods'

test-long: build ## longer fault tests, and random tests from a new seed, many more (about an hour)
	@tools/setup test
	@export PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-$$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')}; \
	again="PROPTEST_RNG_SEED=$$PROPTEST_RNG_SEED make test-long"; \
	printf '\n== %s\n' "$$again"; \
	{ $(PY) -m pytest tests -m 'long or random' && cd $(ENGINE) && \
		HEADRACE_SIM_SEEDS=2000 PROPTEST_CASES=2000 cargo test --release --locked --workspace; } || \
	{ printf '\nTo repeat it: %s\n' "$$again" >&2; exit 1; }

compat: build ## test suites of other projects' clients, fetched and run against our nodes (long)
	@tools/setup test
	$(PY) tests/clients/compat/run.py --oracle

sim: setup ## the deterministic simulation; HEADRACE_SIM_SEEDS=N for more seeds
	cd $(ENGINE) && $(CARGO) test --release --locked --workspace --test seeds

bench: build ## the same load on Headrace and on Apache Kafka in one run; prints ratios
	@tools/setup test
	$(PY) bench/run.py $(BENCH)

bench-proxy: build ## the HTTP proxy beside a native client, as ratios
	@tools/setup bench
	$(PY) bench/proxy.py $(BENCH)

bench-transforms: build ## data transforms beside a consumer and a producer on Apache Kafka, as ratios
	@tools/setup test
	$(PY) bench/functions.py $(BENCH)

bench-console: build ## the web console over 100,000 partitions, beside an empty cluster
	$(PY) bench/console.py $(BENCH)

flames: build ## where a node's CPU time goes under a load, as a flame graph (perf); FLAMES=--help
	@tools/setup test
	$(PY) bench/flames.py $(FLAMES)

##@ Packages
.PHONY: deb rpm repo airgap image chart
deb: $(DEB) ## dist/headrace_VERSION_ARCH.deb, linted
rpm: $(RPM) ## dist/headrace-VERSION-1.ARCH.rpm, linted

$(DEB): build/stage.done
	$(call say,deb)
	@packaging/deb/build build/stage

$(RPM): build/stage.done
	$(call say,rpm)
	@packaging/rpm/build build/stage

repo: deb rpm ## dist/repo: signed apt and yum repositories, and the script that adds them to a host
	@tools/setup repo
	@packaging/repo/build dist/repo $(URL)

airgap: deb rpm ## dist/headrace-airgap-….tar.gz: an installation without the internet, Ansible included
	@packaging/airgap/build

image: setup ## dist/headrace-VERSION-image.tar: a container image for amd64 and arm64, as an OCI archive
	@tools/setup image
	@packaging/image/build $(IMAGE)
	@ls -sh $(IMAGE)

chart: setup ## dist/headrace-VERSION.tgz: the Helm chart
	@tools/setup chart
	@mkdir -p dist
	@$$(tools/go-programs tools/helm)/helm package packaging/chart/headrace -d dist

# The stamp lies beside the staging folder: what is in there ends up on hosts.
build/stage.done: $(PACKAGED)
	@tools/setup package
	$(call say,stage)
	@rm -rf build/stage && mkdir -p build && packaging/stage build/stage.new
	@mv build/stage.new build/stage && touch $@

.PHONY: help
help: ## this list
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} \
		/^[a-zA-Z_-]+:.*## / {printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Entry points for developers and CI. The checks are implemented in xtask/.

.DEFAULT_GOAL := help
.PHONY: help setup prepare build package sdks manual demo demo-stop check test test-full ci-parts coverage long bench test-hsm advisories fmt

TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
DEMO_DIR := $(TARGET_DIR)/demo
# Some shells export a variable GROUP, so only the command line may set it.
GROUP :=
# The build cache (docs/internals/testing.md). `make test TALLY_CACHE=` runs without it.
export TALLY_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/tigertally

# Given the whole workspace and any one test program, such as the small `leftovers`, cargo chooses the features of the
# tests. The demo, xtask and the tests can then share compiled dependencies.
BUILD := cargo build --locked --workspace --test leftovers
# `cargo xtask` does the same, but compiles its dependencies a second time, with other features.
XTASK := xtask/scripts/with-test-compiler $(BUILD) --bin xtask && $(TARGET_DIR)/debug/xtask
# Prints what the README says about the time and disk space of this target.
ANNOUNCE = grep -o '`make $@` takes .*' README.md

help: ## List these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install the system packages of all tests and long runs (apt-get; sudo when not root)
	@xtask/scripts/setup all
	@xtask/scripts/cache restore

# What the gate needs, so that nothing is found missing after a long build. Each group installs the rest.
prepare:
	@xtask/scripts/setup gate
	@xtask/scripts/cache restore

build: ## Build tallyd, hsmd, tally-helper, tally, tally-collect, tally-recover and the PKCS#11 module, optimised
	cargo build --locked --release -p tallyd -p hsmd -p tally-helper -p tally -p tally-collect -p tally-recover -p tally-pkcs11

package: ## Build the Debian package, the SDKs and an SBOM, in target/package; SIGN=KEY signs their checksums
	python3 deploy/package.py $(if $(SIGN),--sign "$$SIGN")

sdks: ## Build only the SDKs for Python, TypeScript and Go, in target/package; needs no Rust compiler
	python3 deploy/package.py --only sdks

manual: ## Build the manual as a website with search, in target/manual/book
	cargo xtask manual

demo: demo-stop ## Build and run the demo; its cluster keeps running so that you can explore the console
	@xtask/scripts/setup
	@xtask/scripts/cache restore
	@$(ANNOUNCE)
	$(BUILD) --config .cargo/demo.toml --bin tallyd --bin hsmd --bin tally-helper --bin tally --bin tally-collect --bin tally-recover
	$(TARGET_DIR)/debug/tally demo --keep $(DEMO_DIR)

demo-stop: ## Stop the demo's cluster, and delete it
	@if [ -d $(DEMO_DIR) ]; then $(TARGET_DIR)/debug/tally dev down --dir $(DEMO_DIR) >/dev/null; rm -rf $(DEMO_DIR); \
		echo "The demo's cluster is stopped and deleted."; fi

check: setup ## Quick check: format, tidy, and clippy and tests of the edited crates (or of CRATES="a b")
	$(XTASK) check $(CRATES)

test: prepare ## Run the checks and the fast tests, or one group of slower tests with GROUP=name
	@$(if $(GROUP),true,$(ANNOUNCE))
	$(XTASK) $(if $(GROUP),group $(GROUP),gate)

test-full: prepare ## Run the checks, the fast tests and all groups
	$(XTASK) full

# The second half of .ci/run.
ci-parts: prepare
	$(XTASK) ci --used-seconds $(USED_SECONDS)

coverage: setup ## Measure the line coverage of `make test-full` (needs llvm-cov; docs/internals/testing.md)
	xtask/scripts/coverage

long: prepare ## Run the long test suites, or only one with RUN=storm (docs/internals/testing.md)
	$(XTASK) long $(RUN)

bench: setup ## Run the benchmarks (needs a quiet machine)
	python3 xtask/scripts/bench

advisories: ## Check the dependencies against the RustSec advisory database (needs github.com)
	cargo xtask advisories

test-hsm: setup ## Also run the HSM tests against Kryoptic, a second PKCS#11 module (the first build takes minutes)
	@xtask/scripts/setup-kryoptic
	cargo build --locked -p hsmd
	cargo build --locked --manifest-path softhsm-tests/kryoptic/Cargo.toml --target-dir $(TARGET_DIR)/kryoptic
	TALLY_KRYOPTIC_MODULE=$(abspath $(TARGET_DIR))/kryoptic/debug/libkryoptic_pkcs11.so \
		cargo test --locked -p tally-softhsm-tests --features kryoptic

fmt: ## Format the sources
	cargo fmt --all

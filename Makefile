# Entry points for developers and CI. The checks are implemented in xtask/.

.DEFAULT_GOAL := help
.PHONY: help setup build package sdks manual demo demo-stop check test coverage long bench test-hsm advisories fmt

TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
DEMO_DIR := $(TARGET_DIR)/demo
# The build cache (docs/internals/testing.md). `make test TALLY_CACHE=` runs without it.
export TALLY_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/tigertally

help: ## List these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install the system packages that the tests need (apt-get; sudo when not root)
	@xtask/scripts/setup
	@xtask/scripts/cache restore

build: ## Build tallyd, hsmd, tally, tally-collect, tally-recover and the PKCS#11 module, optimised
	cargo build --locked --release -p tallyd -p hsmd -p tally -p tally-collect -p tally-recover -p tally-pkcs11

package: ## Build the Debian package, the SDKs and an SBOM, in target/package; SIGN=KEY signs their checksums
	python3 deploy/package.py $(if $(SIGN),--sign "$$SIGN")

sdks: ## Build only the SDKs for Python, TypeScript and Go, in target/package; needs no Rust compiler
	python3 deploy/package.py --only sdks

manual: ## Build the manual as a website with search, in target/manual/book
	cargo xtask manual

demo: demo-stop ## Build and run the demo; its cluster keeps running so that you can explore the console
	@xtask/scripts/setup demo
	@xtask/scripts/cache restore
	cargo build --locked --config .cargo/demo.toml -p tallyd -p hsmd -p tally -p tally-collect -p tally-recover
	$(TARGET_DIR)/debug/tally demo --keep $(DEMO_DIR)

demo-stop: ## Stop the demo's cluster, and delete it
	@if [ -d $(DEMO_DIR) ]; then $(TARGET_DIR)/debug/tally dev down --dir $(DEMO_DIR) >/dev/null; rm -rf $(DEMO_DIR); fi

check: setup ## Quick check: format, tidy, and clippy and tests of the edited crates (or of CRATES="a b")
	cargo xtask check $(CRATES)

test: setup ## Run every check and test except the long test suites
	cargo xtask ci

coverage: setup ## Measure the line coverage of `make test` (needs llvm-cov; docs/internals/testing.md)
	xtask/scripts/coverage

long: setup ## Run the long test suites, or only one with RUN=storm (docs/internals/testing.md)
	cargo xtask long $(RUN)

bench: setup ## Run the benchmarks (needs a quiet machine)
	python3 xtask/scripts/bench

advisories: ## Check the dependencies against the RustSec advisory database (needs github.com)
	cargo xtask advisories

test-hsm: setup ## Also run the HSM tests against Kryoptic, a second PKCS#11 module (the first build takes minutes)
	@xtask/scripts/setup-kryoptic
	cargo build --locked --manifest-path softhsm-tests/kryoptic/Cargo.toml --target-dir $(TARGET_DIR)/kryoptic
	TALLY_KRYOPTIC_MODULE=$(abspath $(TARGET_DIR))/kryoptic/debug/libkryoptic_pkcs11.so \
		cargo test --locked -p tally-softhsm-tests --features kryoptic

fmt: ## Format the sources
	cargo fmt --all

# Everything a newcomer or a build machine needs. The gate itself is in xtask/.

.DEFAULT_GOAL := help
.PHONY: help setup build package demo demo-stop test test-hsm fmt

TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
DEMO_DIR := $(TARGET_DIR)/demo

help: ## List these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install SoftHSM 2, g++, cvc5, nats-server, PostgreSQL, Chromium, Node.js and Python's venv if they are missing (apt-get; sudo when not root)
	@scripts/setup

build: ## Build tallyd, hsmd, tally and tally-recover, optimised
	cargo build --locked --release -p tallyd -p hsmd -p tally -p tally-recover

package: ## Build the Debian package, the wheel, the npm file and a bill of materials, in target/package
	python3 scripts/package.py

demo: setup demo-stop ## Build and run the whole tour; its cluster keeps running, for a look at its console
	cargo build --locked -p tallyd -p hsmd -p tally -p tally-recover
	$(TARGET_DIR)/debug/tally demo --keep $(DEMO_DIR)

demo-stop: ## Stop the demo's cluster, and delete it
	@if [ -d $(DEMO_DIR) ]; then $(TARGET_DIR)/debug/tally dev down --dir $(DEMO_DIR) >/dev/null; rm -rf $(DEMO_DIR); fi

test: setup ## Run every check and test, as continuous integration does
	cargo xtask ci

test-hsm: setup ## Run the HSM suite on a second PKCS#11 module too, Kryoptic (the first time it is built: minutes)
	@scripts/setup-kryoptic
	cargo build --locked --manifest-path tools/kryoptic-module/Cargo.toml --target-dir $(TARGET_DIR)/kryoptic
	TALLY_KRYOPTIC_MODULE=$(abspath $(TARGET_DIR))/kryoptic/debug/libkryoptic_pkcs11.so \
		cargo test --locked -p tally-softhsm-tests --features kryoptic

fmt: ## Format the sources
	cargo fmt --all

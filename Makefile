# `make help` lists the targets. Any user can run them: only apt and the lab are called through `sudo -n`.
SHELL := /bin/bash
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# The data directory and listen address of `make run`.
DATA ?= data
LISTEN ?= 127.0.0.1:3000
# Runs only the tests whose name contains this text.
export FILTER
# Runs only these parts of `make soak`, such as restores,tls.
export PART
# Runs a fraction of the tests, such as 1/4.
export SHARD
# The number of hosts that `make lab-up` starts.
HOSTS ?= 3
LAB := $(shell [ "$$(id -u)" = 0 ] || echo sudo -n) env LAB_DIR=$(or $(LAB_DIR),/var/lib/quorate-lab) end2end/lab/lab.sh

.PHONY: help run demo demo-down screenshots test check test-unit test-crate mutants soak soak-install release-check bench build dist lint audit lab-up lab-down clean
.PHONY: soak-parts release image github-run github-draft

help: ## List the targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 14

run: build ## Build and start a console on LISTEN (default 127.0.0.1:3000) with its data in DATA (default ./data)
	exec target/debug/quorate serve --data-dir $(DATA) --listen $(LISTEN)

demo: ## Start a console with a 3-member cluster, sample keys, a snapshot and 4 spare hosts (DEMO_CHECK=1: verify, then remove)
	exec end2end/demo/demo.sh $(if $(DEMO_CHECK),check,up)

demo-down: ## Remove the demo's hosts and data
	end2end/demo/demo.sh down

screenshots: ## Follow docs/tutorial.md on a new demo, save the images in docs/images, and remove the demo
	exec end2end/demo/demo.sh screenshots

test: ## Run `make check`, and the smoke tests on SSH hosts and in a browser
	exec end2end/setup/test.sh test "$$FILTER"

check: ## Check formatting, lint, and run the tests that need no hosts
	exec end2end/setup/test.sh check "$$FILTER"

test-unit: ## Run the tests that need neither hosts nor root
	exec end2end/setup/test.sh test-unit "$$FILTER"

test-crate: ## Build and run only the tests of one crate that need no hosts (CRATE=core; KIND=unit or integration)
	exec end2end/setup/test-crate.sh "$$CRATE" "$$FILTER"

mutants: ## Check that the tests notice changes to the safety rules (FILTER=claims selects some)
	exec end2end/setup/mutants.sh "$$FILTER"

soak: ## Run all other lab and browser tests, and the long tests (PART=restores selects one part, FILTER=text some tests)
	exec end2end/setup/test.sh soak "$$FILTER"

soak-parts: ## Print the parts of `make soak` as a JSON array
	@. end2end/setup/lib.sh && . end2end/setup/soak.sh && printf -v parts '"%s",' "$${SOAK_PARTS[@]}" && echo "[$${parts%,}]"

soak-install: ## Test `cargo install --git` on the last commit
	exec end2end/setup/test.sh soak-install

release: ## Prepare, check, tag and record the release VERSION; run it again to continue
	exec end2end/release/release.sh "$$VERSION"

release-check: ## Audit the dependencies, build the packages, and run the package and browser tests on them
	exec end2end/setup/test.sh release-check "$$FILTER"

bench: ## Run all benchmarks, or one with BENCH=name (such as outage; CASES selects its cases), and save the results in target/bench
	exec end2end/bench/bench.sh $(BENCH)

build: ## Build the frontend and the quorate binary (BUILD=release: optimized build)
	end2end/setup/build.sh $(BUILD)

dist: ## Build a release tarball, .deb and .rpm with checksums in target/dist
	end2end/setup/tools.sh nfpm
	end2end/setup/build.sh release
	rm -rf target/dist
	server/package/package.sh target/release/quorate

image: ## Build the container image from the tarball of `make dist` with Docker, and save it in target/dist
	server/package/image.sh

lint: ## Run rustfmt, shellcheck, actionlint, ESLint, tsc and clippy without building
	end2end/setup/lint.sh

audit: ## Check dependency licenses, sources, bans and (if reachable) security advisories
	end2end/setup/audit.sh

lab-up: ## Start HOSTS (default 3) lab hosts for manual testing
	end2end/setup/packages.sh lab
	$(LAB) up $(HOSTS)

lab-down: ## Remove all lab hosts regardless of their owner, and keep the cache
	$(LAB) down --take

clean: ## Remove all build output
	cargo clean
	rm -rf end2end/node_modules

# Only for the workflows in .github.
github-run:
	exec .github/run.sh "$$TARGET"

github-draft:
	.github/draft-release.sh "$$TAG"

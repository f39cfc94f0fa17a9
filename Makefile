# Run `make` without a target to list the targets.

SHELL := /bin/bash
.DEFAULT_GOAL := help

# The cache directory for Kubernetes, tools and base images. It is kept between builds and ignored by git.
export KINDLING_CACHE ?= $(CURDIR)/.cache
# `make image` accepts the options of image/bake (see its --help). make already passes on the variables that are set; an `export`
# here would turn the unset ones into empty strings.
export DISTRO ?= ubuntu

DEMO := build/demo
# Either build can remove a local cluster.
ANY_KINDLING = $(or $(KINDLING),$(firstword $(wildcard target/debug/kindling target/release/kindling) target/debug/kindling))

MAIN_TARGETS := demo demo-down build image ova package test test-ci test-release suite lint clean help-all
list_targets = awk -F ':.*\#\# ' '/^($(1)):.*\#\# /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: help
help: ## List the main targets
	@$(call list_targets,$(subst $() ,|,$(MAIN_TARGETS)))

.PHONY: demo
# DRIVER=qemu|machines selects the driver; the default is QEMU if KVM works.
demo: ## Start a local two-node cluster behind a VIP (root)
	tools/demo $(or $(DRIVER),auto)

.PHONY: demo-down
demo-down: ## Stop and remove the demo cluster
	$(ANY_KINDLING) down --cluster $(DEMO)/cluster.toml --state $(DEMO)/state

.PHONY: demo-ha
demo-ha: ## Start the reference topology in nspawn containers: three control plane nodes, two load balancers, one worker (root)
	tools/demo ha

.PHONY: demo-ha-down
demo-ha-down: ## Stop and remove the HA demo cluster
	$(ANY_KINDLING) down --cluster $(DEMO)-ha/cluster.toml --state $(DEMO)-ha/state

.PHONY: build
build: ## Build kindling and the node agent in target/release
	image/build

.PHONY: tools
tools: ## Check that the Rust toolchain is installed
	@image/cargo --version

.PHONY: test-build
# The demo and the tests share one debug binary, which serves both as the workstation's and as the image's agent.
test-build:
	image/build debug

.PHONY: image
image: build ## Bake the node image into build/image/DISTRO (root)
	image/bake

.PHONY: ova
ova: image ## Also package the image for vSphere (root)
	image/ova

.PHONY: package
# The package has the docs too, so its version is that of HEAD.
package: export KINDLING_COMMIT :=
package: build ## Build the Debian package in build/package
	tools/package

.PHONY: release release-build release-boot release-sign release-publish
release: $(if $(PACKAGE),,package) ## Build, boot and sign the files of a release in build/release; needs RELEASE_KEY= and the options of image (root)
	tools/release build boot sign
# The release workflow runs the stages in separate jobs.
release-build:
	tools/release build
release-boot:
	tools/release boot
release-sign:
	tools/release sign
release-publish:
	tools/release publish

# tests/suites.toml lists what the tiers run.
.PHONY: test
test: ## Run the Rust tests, a bake and an HA cluster (root)
	tests/run test

.PHONY: test-ci
test-ci: ## Also run lint, an upgrade and compatibility checks (root)
	tests/run ci

.PHONY: test-release
test-release: ## Check a release; takes hours, and resumes (root)
	tests/run release $(SUITES)

.PHONY: test-soak
test-soak: ## Run the further combinations, or SUITES="NAME ...", with release binaries; takes nine hours, and resumes (root)
	tests/run soak $(SUITES)

.PHONY: test-quick
test-quick: ## Run lint and the Rust tests, including those in network namespaces; needs no container, VM or image (root)
	tests/run quick

.PHONY: suite
suite: test-image ## Run SUITES="NAME ..." from tests/SUITES.md (root)
	tests/suite $(SUITES)

.PHONY: conformance
conformance: $(if $(filter qemu,$(DRIVER)),test-image,test-tree) ## Run the Kubernetes conformance suite on two workers; FOCUS=REGEX runs a subset, DRIVER=qemu uses VMs (root)
	tests/conformance/run

.PHONY: check-kvm
check-kvm: ## Fail unless QEMU can use KVM
	@. tests/lib/kvm.sh; kvm_works || { echo "KVM is not usable: /dev/kvm must be readable and writable, and the CPU needs vmx or svm" >&2; exit 1; }

.PHONY: matrix
matrix: test-build ## Bootstrap each supported Kubernetes minor version, or VERSIONS="v1.36.3 ...", and restore a snapshot (root)
	tests/system/run tests/system/test_versions.py

.PHONY: chaos
chaos: test-build ## Bootstrap N=3 clusters in nspawn containers under random faults, with random seeds starting at SEED=1 (root)
	N=$(or $(N),3) SEED=$(or $(SEED),1) tests/system/run tests/system/test_chaos.py

.PHONY: life
life: test-build ## Run STEPS=15 random operations on a hardened cluster for each of SEEDS="1 2 3", checked against a model (root)
	SEEDS="$(or $(SEEDS),1 2 3)" tests/system/run tests/system/test_life.py -k $(if $(REPLAY),replay,seed)

.PHONY: fuzz
fuzz: ## Fuzz every parser for one minute: READERS="cluster pem" SECONDS_EACH=60
	tests/fuzz/run $(READERS)

.PHONY: bench
bench: build ## Run the benchmarks, compared with a plain kubeadm script: WHAT="demo image simulation node_api status deploy apply day_two commands formation hardening vip" RUNS=3
	AGENT=$(or $(AGENT),target/release/kindling-node) tools/test-image
	tools/bench

.PHONY: docs
docs: ## Build the manual as a site in build/docs, and check its links
	tools/docs

.PHONY: lint
lint: ## Run the static checks
	tools/lint

.PHONY: clean
clean: ## Remove build outputs and local clusters; keep the cache
	@for state in build/*/state; do \
		[ -d "$$state" ] || continue; \
		for kindling in target/release/kindling target/debug/kindling; do [ ! -x "$$kindling" ] || break; done; \
		[ -x "$$kindling" ] || { echo "$$state may belong to a running cluster, and there is no kindling binary to stop it: run make build, or remove that directory" >&2; exit 1; }; \
		"$$kindling" down --cluster "$${state%/state}/cluster.toml" --state "$$state" || exit 1; \
	done
	rm -rf build target

.PHONY: help-all
help-all: ## List every target, and the options of `make image`
	@$(call list_targets,[a-z0-9-]+)
	@echo
	@echo "  Options for 'make image', for example: make image DISTRO=debian SSH_KEY=~/.ssh/id_ed25519.pub"
	@image/bake --help | grep -E '^  [A-Z0-9_]+=|^ {20}'

# The image that the tests and the demo boot; tools/test-image lists its options.
.PHONY: test-image
test-image: test-build
	tools/test-image

# The test image without the disk, which only QEMU needs.
.PHONY: test-tree
test-tree: test-build
	TREE_ONLY=1 tools/test-image

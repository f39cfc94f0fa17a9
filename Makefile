# Run `make` without a target to list the targets.

SHELL := /bin/bash
.DEFAULT_GOAL := help

# The cache directory for Kubernetes, tools and base images. It is kept between builds and ignored by git.
export KINDLING_CACHE ?= $(CURDIR)/.cache
# `make image` accepts the options of image/bake (see its --help). make already passes on the variables that are set; an `export`
# here would turn the unset ones into empty strings.
export DISTRO ?= ubuntu

KINDLING := target/release/kindling
DEMO := build/demo

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@echo
	@echo "  Options for 'make image', for example: make image DISTRO=debian SSH_KEY=~/.ssh/id_ed25519.pub"
	@image/bake --help | grep -E '^  [A-Z0-9_]+=|^ {20}'


.PHONY: demo
demo: tools ## Start a cluster of one control plane node and one worker behind a VIP; DRIVER=qemu|machines (default: QEMU if KVM works)
	tools/demo $(or $(DRIVER),auto)

.PHONY: demo-down
demo-down: ## Stop and remove the demo cluster
	$(KINDLING) down --cluster $(DEMO)/cluster.toml --state $(DEMO)/state

.PHONY: demo-ha
demo-ha: tools ## Start the reference topology in nspawn containers: three control plane nodes, two load balancers, one worker (root)
	tools/demo ha

.PHONY: demo-ha-down
demo-ha-down: ## Stop and remove the HA demo cluster
	$(KINDLING) down --cluster $(DEMO)-ha/cluster.toml --state $(DEMO)-ha/state

.PHONY: build
build: ## Build target/release/kindling, and kindling-node for the image (without the workstation commands)
	image/build

.PHONY: tools
tools: ## Check that the Rust toolchain is installed
	@image/cargo --version

# The demo compiles one release binary, which serves both as the workstation's and as the image's agent.
.PHONY: demo-build
demo-build:
	image/build workstation

# Tests use the release build of the node binary, and the debug build of the workstation binary, whose release link takes minutes.
.PHONY: test-build node-build
test-build: node-build
	image/cargo build --locked
node-build:
	image/build node
suite e2e e2e-ha e2e-faults e2e-lifecycle e2e-apply e2e-addons e2e-security e2e-networks e2e-operator e2e-image e2e-upgrade e2e-released conformance matrix chaos life: export KINDLING = $(CURDIR)/target/debug/kindling

.PHONY: image
image: build ## Bake the node image: build/image/DISTRO/kindling.{qcow2,raw}
	image/bake

.PHONY: ova
ova: image ## Package the image for vSphere: build/image/DISTRO/kindling.{ova,ovf,vmdk}
	image/ova

.PHONY: package
package: build ## Build the Debian package: build/package/kindling_ARCHITECTURE.deb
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

# tests/suites.toml lists what the tiers and the e2e targets run.
.PHONY: test-quick
test-quick: ## Run lint and the Rust tests, which need no container, VM or image (root)
	tests/run quick

.PHONY: test
test: ## Also test the image, its disk in QEMU, and clusters in nspawn containers (root)
	tests/run test

.PHONY: test-release
test-release: ## Run every suite; continues after a failure, and resumes after an interruption (root; takes days without KVM)
	tests/run release

.PHONY: suite
suite: test-build test-image ## Run the suites in SUITES="NAME ..."; tests/suite --list prints the names (root)
	tests/suite $(SUITES)

.PHONY: e2e
e2e: test-build test-image ## Test a cluster in QEMU, booted from the baked disk: two VMs, or one without KVM
	tests/suite --group $@

.PHONY: e2e-ha
e2e-ha: test-build test-image ## Test three control plane nodes in QEMU, booted from the baked disk one at a time
	tests/suite --group $@

.PHONY: e2e-faults
e2e-faults: test-build test-image ## Test in QEMU that nodes report a full disk and a wrong clock, and become Ready after the fix
	tests/suite --group $@

.PHONY: e2e-upgrade
e2e-upgrade: test-build ## Upgrade a cluster in QEMU to the next minor version, through two automatic rollbacks (root)
	tests/suite --group $@

.PHONY: e2e-released
e2e-released: test-build ## Upgrade a cluster of each released commit to the current image, and roll it back (root)
	tests/suite --group $@

.PHONY: conformance
conformance: test-build $(if $(filter qemu,$(DRIVER)),test-image,test-tree) ## Run the Kubernetes conformance suite on two workers; FOCUS=REGEX runs a subset, DRIVER=qemu uses VMs (root)
	tests/conformance/run

.PHONY: check-kvm
check-kvm: ## Fail unless QEMU can use KVM
	@. tests/lib/kvm.sh; kvm_works || { echo "KVM is not usable: /dev/kvm must be readable and writable, and the CPU needs vmx or svm" >&2; exit 1; }

.PHONY: e2e-lifecycle
e2e-lifecycle: test-build test-tree ## Test power cuts during bootstrap, lost disks, rebuilt etcd nodes and the seeds of another cluster (root)
	tests/suite --group $@

.PHONY: e2e-apply
e2e-apply: test-build test-tree ## Test configuration changes, their automatic revert, added nodes and rolling reboots (root)
	tests/suite --group $@

.PHONY: e2e-security
e2e-security: test-build test-tree ## Test the hardened profile, key rotation, component files, manifests and kube-proxy's settings (root)
	tests/suite --group $@

.PHONY: e2e-networks
e2e-networks: test-build test-tree ## Test a dual-stack cluster with a second subnet and a DHCP worker (root)
	tests/suite --group $@

.PHONY: e2e-install
e2e-install: package ## Install from git and from the package, then bake and boot without the checkout; test a Debian release (root)
	tests/suite --group $@

.PHONY: e2e-addons
e2e-addons: test-build ## Compile the optional add-ons, and test each by its effect; network policies with a worker in QEMU (root)
	tests/suite --group $@

.PHONY: e2e-operator
e2e-operator: test-build test-tree ## Test the slow day-2 operations: libvirt, adding nodes, certificate renewal, etcd restore and upgrades (root)
	tests/suite --group $@

.PHONY: e2e-image
e2e-image: test-build test-image ## Test the disk in QEMU (dm-verity, day-2 operations, update, rollback, Secure Boot, Docker) and the bake (reproducibility, options, packages)
	tests/suite --group $@

.PHONY: matrix
matrix: test-build ## Test each supported Kubernetes minor version in nspawn containers (power cut, control plane node loss, certificate renewal) and print a table (root)
	tests/cluster/matrix $(VERSIONS)

.PHONY: chaos
chaos: test-build test-tree ## Bootstrap N=3 clusters in nspawn containers under random faults, with random seeds starting at SEED=1 (root)
	tests/cluster/chaos $(or $(N),3) $(or $(SEED),1)

.PHONY: life
life: test-build test-tree ## Run STEPS=15 random operations on a hardened cluster for each of SEEDS="1 2 3", checked against a model (root)
	tests/cluster/life $(SEEDS)

.PHONY: e2e-formation
e2e-formation: test-build test-tree ## Test cluster bootstrap in nspawn containers with a network partition at each step, late nodes and replaced disks (root)
	tests/cluster/formation $(PROOFS)

.PHONY: fuzz
fuzz: ## Fuzz every parser for one minute: READERS="cluster pem" SECONDS_EACH=60
	tests/fuzz/run $(READERS)

.PHONY: bench
bench: build test-image ## Run the benchmarks, compared with a plain kubeadm script: WHAT="demo image simulation node_api apply day_two formation hardening vip" RUNS=3
	tools/bench

.PHONY: lint
lint: ## Run rustfmt, clippy, shellcheck, ruff, mypy and actionlint, and check dependency licences and advisories; changes no files
	tools/lint

.PHONY: clean
clean: ## Remove the build outputs and the local clusters that use them; KINDLING_CACHE is kept
	@for state in build/*/state; do \
		[ -d "$$state" ] || continue; \
		for kindling in target/release/kindling target/debug/kindling; do [ ! -x "$$kindling" ] || break; done; \
		[ -x "$$kindling" ] || { echo "$$state may belong to a running cluster, and there is no kindling binary to stop it: run make build, or remove that directory" >&2; exit 1; }; \
		"$$kindling" down --cluster "$${state%/state}/cluster.toml" --state "$$state" || exit 1; \
	done
	rm -rf build target

# The image that the tests and the demo boot; tools/test-image lists its options.
.PHONY: test-image
test-image: node-build
	tools/test-image

# The test image without the disk, which only QEMU needs.
.PHONY: test-tree
test-tree: node-build
	TREE_ONLY=1 tools/test-image

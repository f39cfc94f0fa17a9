# The front door. `make` alone lists what there is.

SHELL := /bin/bash
.DEFAULT_GOAL := help

# Kept between builds and outside git: Kubernetes, tools, base images. Another folder may be named.
export KINDLING_CACHE ?= $(CURDIR)/.cache
# Options of `make image` are those of image/bake, see its --help: make hands on what it is given, and an `export` here would
# make an empty text of what nobody gave.
export DISTRO ?= ubuntu

KINDLING := target/release/kindling
DEMO := build/demo

.PHONY: help
help: ## This list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@echo
	@echo "  Options of 'make image', such as: make image DISTRO=debian SSH_KEY=~/.ssh/id_ed25519.pub"
	@image/bake --help | grep -E '^  [A-Z_]+=|^ {20}'


.PHONY: demo
demo: demo-build ## A control plane and a worker behind a VIP, from nothing to Ready; DRIVER=qemu|machines (default: QEMU where KVM works)
	tools/demo $(or $(DRIVER),auto)

.PHONY: demo-down
demo-down: ## Stop the demo's machines and remove them
	$(KINDLING) down --cluster $(DEMO)/cluster.toml --state $(DEMO)/state

.PHONY: demo-ha
demo-ha: demo-build ## The lecture's topology in machines: three control planes, two load balancers, a worker (root)
	tools/demo-ha

.PHONY: demo-ha-down
demo-ha-down: ## Stop the HA demo's machines and remove them
	$(KINDLING) down --cluster $(DEMO)-ha/cluster.toml --state $(DEMO)-ha/state

.PHONY: build
build: ## The kindling binary, target/release/kindling, and the image's, without the operator's commands
	image/build

.PHONY: tools
tools: ## Check that the Rust toolchain is installed
	@image/cargo --version

# The demo compiles one release binary, which serves both as the workstation's and as the image's agent.
.PHONY: demo-build
demo-build:
	image/build workstation
demo demo-ha: export AGENT ?= $(CURDIR)/$(KINDLING)

# What tests run: the image's binary as it is shipped, the operator's as cargo builds it for tests, as linking it takes minutes.
.PHONY: test-build node-build
test-build: node-build
	image/cargo build --locked
node-build:
	image/build node
e2e e2e-ha e2e-faults e2e-operator e2e-image e2e-upgrade e2e-released conformance matrix chaos: export KINDLING = $(CURDIR)/target/debug/kindling

.PHONY: image
image: build ## The node image: build/image/DISTRO/kindling.{qcow2,raw}
	image/bake

.PHONY: ova
ova: image ## The image for vSphere: build/image/DISTRO/kindling.{ova,ovf,vmdk}
	image/ova

.PHONY: test
test: ## Unit tests, the sealed disk in QEMU, keepalived, haproxy and etcd in namespaces, real clusters in machines
	tests/run

.PHONY: test-quick
test-quick: ## The part of it that needs no machine and no image, and lint: minutes
	tests/run quick

.PHONY: e2e
e2e: test-build test-image ## The real cluster once more, in QEMU, from the baked disk: two machines, one where there is no KVM
	tests/cluster/e2e qemu

.PHONY: e2e-ha
e2e-ha: test-build test-image ## Three control planes in QEMU, from the baked disk, powered on one after the other
	tests/cluster/e2e qemu ha

.PHONY: e2e-faults
e2e-faults: test-build test-image ## A full disk and a wrong clock in QEMU: the nodes say so, and are Ready once it is mended
	tests/cluster/e2e qemu faults

.PHONY: e2e-upgrade
e2e-upgrade: test-build ## Upgrade a cluster in QEMU to the next minor version, through two automatic rollbacks (root)
	tests/cluster/upgrade qemu

.PHONY: e2e-released
e2e-released: test-build ## Upgrade a cluster of each released commit to today's image, and roll it back (root)
	tests/released/upgrade faf0e18
	tests/released/upgrade 121c2fb

.PHONY: conformance
conformance: test-build $(if $(filter qemu,$(DRIVER)),test-image,test-tree) ## The Kubernetes conformance suite on two workers; FOCUS=REGEX runs a subset, DRIVER=qemu uses VMs (root)
	tests/conformance/run

.PHONY: check-kvm
check-kvm: ## Fail unless QEMU can use KVM
	@. tests/lib/kvm.sh; kvm_works || { echo "KVM is not usable: /dev/kvm must be readable and writable, and the CPU needs vmx or svm" >&2; exit 1; }

.PHONY: e2e-operator
e2e-operator: test-build test-tree ## What takes long of the operator's day: libvirt, later nodes, certificates that are renewed, a cluster that is restored, one that is upgraded (root)
	tests/hypervisor/libvirt
	tests/cluster/ha later
	tests/cluster/ha direct form certs restore
	tests/cluster/ha external-etcd form restore
	tests/cluster/ha single form copies
	tests/cluster/upgrade
	tests/cluster/upgrade external-etcd form upgrade
	tests/cluster/upgrade single form begun_anew
	tests/cluster/upgrade stacked form troubles
	tests/cluster/upgrade stacked form cut_upgrade
	PLANES=1 tests/cluster/upgrade external-etcd form cut_upgrade etcd_falls_back
	WORKERS=2 tests/cluster/upgrade single form long_pause

.PHONY: e2e-image
e2e-image: test-build test-image ## The disk in QEMU: sealed, updated, rolled back, under Secure Boot, with docker; baked twice to the same bytes, with an operator's options, from packages
	tests/disk/verity another-card
	tests/disk/initrd-failure
	tests/disk/update
	tests/disk/update control-plane
	tests/cluster/upgrade qemu
	tests/disk/secure-boot
	tests/image/twice
	tests/kubernetes/check-same
	tests/image/options
	tests/image/apt
	TEST_IMAGE=build/image/apt tests/cluster/e2e machines load-balancer
	tests/cluster/e2e qemu docker

.PHONY: matrix
matrix: test-build ## Every supported minor of Kubernetes in machines, through a power cut, a lost control plane, renewed certificates: a table (root)
	tests/cluster/matrix $(VERSIONS)

.PHONY: chaos
chaos: test-build test-tree ## N=3 formations with random faults, of the seeds SEED=1, ...; in machines (root)
	tests/cluster/chaos $(or $(N),3) $(or $(SEED),1)

.PHONY: e2e-formation
e2e-formation: test-build test-tree ## The network cut at each step of a formation, machines that come late or with other disks; in machines (root)
	tests/cluster/formation $(PROOFS)

.PHONY: fuzz
fuzz: ## Damaged and hostile texts for every reader, a minute each: READERS="cluster pem" SECONDS_EACH=60
	tests/fuzz/run $(READERS)

.PHONY: bench
bench: build test-image ## The figures, beside plain kubeadm by script: WHAT="demo image simulation formation vip" RUNS=3
	tools/bench

.PHONY: lint
lint: ## rustfmt, clippy, shellcheck, ruff, mypy, actionlint, the dependencies' licences and advisories; changes nothing
	tools/lint

.PHONY: clean
clean: ## Remove what was built, and clusters that run of it; what is kept in KINDLING_CACHE stays
	@for state in build/*/state; do \
		[ -d "$$state" ] || continue; \
		for kindling in target/release/kindling target/debug/kindling; do [ ! -x "$$kindling" ] || break; done; \
		[ -x "$$kindling" ] || { echo "$$state may be of a running cluster, which needs kindling to be removed: make build, or remove that folder" >&2; exit 1; }; \
		"$$kindling" down --cluster "$${state%/state}/cluster.toml" --state "$$state" || exit 1; \
	done
	rm -rf build target

# The image that the tests and the demo boot; tools/test-image lists its options.
.PHONY: test-image
test-image: node-build
	tools/test-image

# Without its disk, which only QEMU needs.
.PHONY: test-tree
test-tree: node-build
	TREE_ONLY=1 tools/test-image

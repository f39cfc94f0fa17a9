# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154  # shared with build and programs.sh
# Kubernetes binaries from conda-forge, pinned by build and SHA-256 in conda/. Everything else is compiled from Go modules.
# build sources this file after programs.sh; it replaces source_key and fetch_source.

conda_pins=$here/conda/kubernetes-$version
# These two come from the default Kubernetes version, which a test host has already compiled. The images get the tags that
# kubeadm requests. etcd is always the exact version, because upgrades and restores depend on it.
conda_coredns=coredns-v1.14.6
conda_pause_source=v1.37.4

source_key() {
	local module
	check_go
	cat "$here/conda.sh" "$conda_pins"
	# Only the installed kubeadm knows which etcd it needs.
	for module in "$here"/modules/etcd-* "$conda_coredns"; do program_key "${module##*/}"; done
	companions_key
}

# conda_install PREFIX: installs the pinned packages and verifies their checksums.
conda_install() {
	local specs spec wanted actual
	[ "$(uname -m)" = x86_64 ] ||
		die "${conda_pins##*/} is pinned for x86_64 only, and this host is $(uname -m); set KUBERNETES_SOURCE=release"
	command -v micromamba >/dev/null ||
		die "${conda_pins##*/} comes from conda-forge, but micromamba is not in PATH; install micromamba, or set KUBERNETES_SOURCE=release"
	mapfile -t specs < <(awk '!/^#/ { print $1 }' "$conda_pins")
	say "installing from conda-forge: ${specs[*]}"
	# The only dependency, libgcc, is unused: the binaries need at most glibc.
	https_proxy=${PROXY:-${https_proxy-}} http_proxy=${PROXY:-${http_proxy-}} \
		timeout 30m micromamba create --quiet --yes --no-deps --prefix "$1" --override-channels -c conda-forge "${specs[@]}" 9>&- ||
		die "micromamba cannot install ${specs[*]}; check access to conda-forge, or set KUBERNETES_SOURCE=release"
	while read -r spec wanted; do
		actual=$(python3 -c 'import json, sys; print(json.load(sys.stdin)["sha256"])' <"$1/conda-meta/${spec//=/-}.json")
		[ "$actual" = "$wanted" ] || die "$spec has SHA-256 $actual, but $conda_pins requires $wanted; check your conda-forge mirror"
	done < <(grep -v '^#' "$conda_pins")
}

# image_tag KUBEADM NAME: prints the tag of an image that this kubeadm requests.
image_tag() { "$1" config images list --kubernetes-version "$version" | sed -n "s,.*/$2:,,p"; }

# fetch_source WORK OUT: puts all binaries in WORK/programs and the node's binaries in OUT/bin; sets `epoch`.
fetch_source() {
	local kept etcd pause source kubeadm=$1/programs/kubeadm
	mkdir -p "$1/programs" "$cache/programs"
	# Cached with the compiled versions, where the agent's tests look for binaries to compare their flag tables with.
	kept=$cache/programs/kubernetes-$version-$(sha256sum <"$conda_pins" | cut -c1-12)
	if [ ! -d "$kept" ]; then
		conda_install "$1/conda"
		mkdir "$1/kept"
		cp "$1"/conda/bin/{kubeadm,kubelet,kubectl,kube-apiserver,kube-controller-manager,kube-scheduler,kube-proxy} "$1/kept/"
		mv -T "$1/kept" "$kept"
	fi
	cp -al "$kept/." "$1/programs/"
	epoch=$(date -d "$("$kubeadm" version -o json | sed -n 's/.*"buildDate": "\(.*\)".*/\1/p')" +%s)
	etcd=$(image_tag "$kubeadm" etcd)
	etcd=v${etcd%-*}
	pause=$(image_tag "$kubeadm" pause)
	[ -d "$here/modules/etcd-$etcd" ] || die "Kubernetes $version needs etcd $etcd; run tests/kubernetes/pin etcd $etcd"

	source=$(module_folder k8s.io/kubernetes "$conda_pause_source") ||
		die "cannot download k8s.io/kubernetes $conda_pause_source for pause.c; check access to the Go module proxy"
	gcc -Os -Wall -static -s -ffile-prefix-map="$source"=. -DVERSION="$pause" -o "$1/programs/pause" "$source/build/pause/linux/pause.c"
	# In a process group that build can kill, and without build's lock.
	set -m
	(compile_companions "$1/programs" "etcd-$etcd" "$conda_coredns") 9>&- &
	lanes+=($!)
	set +m
	wait $! || die "compilation failed; the cause is above"
	lanes=()
	copy_node_programs "$1" "$2"
}

# shellcheck shell=bash
# The exceptions among the pinned programs. The function takes a name in modules/, such as kubernetes-v1.38.0.

# Prints the module version that is compiled. A release candidate stands in for a release that the module proxy lacks, and
# reports the release's version, because the cluster file accepts no pre-release.
module_version() {
	case $1 in
	kubernetes-v1.38.0) echo v1.38.0-rc.0 ;;
	*) echo "v${1##*-v}" ;;
	esac
}

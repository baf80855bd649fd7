# shellcheck shell=bash
# The programs that the scenario needs. `.ci/run` does not install them, because only this run uses them.
tools=${checkout:?}/target/tools/kubelets
export PATH=$tools/bin:$PATH:/usr/sbin:/sbin

debian_packages=(
  containerd runc containernetworking-plugins iptables conntrack # the hosts
  iproute2 procps mount util-linux hostname openssl              # the sandbox
  busybox-static binutils ca-certificates jq                     # the images
  python3 python3-yaml                                           # the scenario
)
kubernetes_version=1.34.3
conda_packages=(kubernetes-{server,node,client}"=$kubernetes_version" kubernetes-helm coredns etcd grpcurl)
conda_programs=(kube-{apiserver,controller-manager,scheduler,proxy} kubelet kubectl helm coredns etcd grpcurl)

fail() {
  echo "error: $*" >&2
  exit 1
}

check_machine() {
  local directory
  [ -c /dev/fuse ] || fail "the volumes need /dev/fuse"
  [ -d /sys/fs/cgroup/memory ] || fail "the sandbox needs cgroup v1; boot with systemd.unified_cgroup_hierarchy=0"
  command -v dpkg-query > /dev/null || fail "this run needs Debian 12, or a system with the same packages"
  mkdir -p "$checkout/target/tools"
  for directory in "$checkout" "$checkout/target/" "$checkout/target/tools/"; do
    [ "$(stat -c %m "$directory")" = / ] || fail "the sandbox sees only the root file system; move $directory there"
  done
}

install_debian_packages() {
  local package missing=()
  for package in "${debian_packages[@]}"; do
    [[ $(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>&1) == installed ]] || missing+=("$package")
  done
  ((${#missing[@]} > 0)) || return 0
  # Without --no-remove, Debian's containerd would replace that of Docker.
  { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-remove --no-install-recommends "${missing[@]}"; } ||
    fail "cannot install these Debian packages: ${missing[*]}"
}

install_conda_packages() {
  local program missing=() verb=create
  for program in "${conda_programs[@]}"; do
    [ -x "$tools/bin/$program" ] || missing+=("$program")
  done
  ((${#missing[@]} > 0)) || return 0
  [ ! -d "$tools/conda-meta" ] || verb=install
  micromamba "$verb" --yes --quiet --prefix "$tools" --channel conda-forge "${conda_packages[@]}" ||
    fail "$tools/bin lacks ${missing[*]}; put them there (Kubernetes $kubernetes_version), or install micromamba"
}

import { onPath } from './tool-checks.ts';
import type { Tool } from './tool.ts';

const CONTAINERS = 'integration/deploy/containers.slow';

/** The tools that test the files in deploy/. */
export const DEPLOYMENT: readonly Tool[] = [
  {
    name: 'slurm',
    check: 'ip -V && strace -V && unshare --net "$CORPGRID_SLURM/usr/sbin/slurmd-wlm" -V',
    files: ['integration/deploy/slurm.slow'],
    needs: ['namespaces', 'micromamba'],
    variable: ['CORPGRID_SLURM', '.'],
    recipe: { apt: 'slurm-wlm-basic-plugins libreadline8 strace', unpack: 'slurmctld slurmd slurm-client munge' },
  },
  {
    name: 'bubblewrap-0.8',
    check: '"${CORPGRID_OLD_BUBBLEWRAP:?}" --version | grep -F " 0.8."',
    files: [/CORPGRID_OLD_BUBBLEWRAP/],
    variable: ['CORPGRID_OLD_BUBBLEWRAP', 'usr/bin/bwrap'],
    recipe: { unpack: 'bubblewrap/bookworm' },
  },
  {
    name: 'gvisor',
    check: 'test "$(id -u)" = 0 && "${CORPGRID_RUNSC:?}" --version',
    files: [/CORPGRID_RUNSC/],
    variable: ['CORPGRID_RUNSC', 'trixie/usr/bin/runsc'],
    recipe: { apt: 'mmdebstrap', script: '$SUDO mmdebstrap --variant=extract --include=runsc trixie trixie' },
  },
  {
    name: 'podman',
    check: `${onPath('runc catatonit iptables debootstrap')}; unshare --net "\${CORPGRID_PODMAN:-/usr/bin/podman}" --version`,
    files: [CONTAINERS],
    needs: ['namespaces', 'debootstrap', 'garage'],
    variable: ['CORPGRID_PODMAN', 'usr/bin/podman'],
    recipe: {
      apt: 'conmon golang-github-containers-common libdevmapper1.02.1 libgpgme11 libsubid4 runc catatonit netavark aardvark-dns iptables',
      unpack: 'podman',
    },
  },
  {
    name: 'compose',
    check: '"${CORPGRID_COMPOSE:-docker-compose}" version',
    files: [CONTAINERS],
    variable: ['CORPGRID_COMPOSE', 'bin/docker-compose'],
    recipe: { conda: 'docker-compose=5.5.1' },
  },
  {
    name: 'docker',
    check: '"${CORPGRID_DOCKER:?}/sbin/dockerd" --version',
    files: [/CORPGRID_DOCKER\b/],
    variable: ['CORPGRID_DOCKER', 'usr'],
    needs: ['podman'],
    recipe: { unpack: 'docker.io containerd tini' },
  },
  // Pods with user namespaces need containerd 2 and runc 1.2, which neither Debian 13 nor conda-forge has.
  {
    name: 'containerd',
    check: 'cd "${CORPGRID_CONTAINERD:?}" && bin/containerd --version && bin/runc --version',
    files: [/CORPGRID_CONTAINERD/],
    needs: ['podman'],
    variable: ['CORPGRID_CONTAINERD', '.'],
    recipe: {
      apt: 'gcc libseccomp-dev pkgconf',
      conda: 'go-nocgo=1.26.3',
      unpack: 'containernetworking-plugins',
      script: `unset GOROOT; export GOBIN="$PWD/bin" PATH="$PWD/bin:$PATH" CC=gcc CGO_ENABLED=1
        build() { go install -tags seccomp,no_btrfs -gcflags 'all=-N -l -dwarf=false' -ldflags -s "$@"; }
        build github.com/opencontainers/runc@v1.3.0
        # Go installs a module with exclude directives only as a dependency of another.
        mkdir module && cd module && go mod init tools
        go mod edit -require github.com/containerd/containerd/v2@v2.1.5
        for name in containerd containerd-shim-runc-v2 ctr; do build -mod=mod github.com/containerd/containerd/v2/cmd/$name; done`,
    },
  },
  {
    name: 'kubernetes',
    check: 'cd "${CORPGRID_KUBERNETES:?}" && ls etcd kube-apiserver kube-controller-manager kubectl helm',
    files: [/CORPGRID_KUBERNETES/],
    needs: ['jq', 'curl'],
    variable: ['CORPGRID_KUBERNETES', 'bin'],
    recipe: { conda: 'kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16' },
  },
  {
    name: 'prometheus',
    check: '"${CORPGRID_PROMETHEUS:-prometheus}" --version',
    files: [/CORPGRID_PROMETHEUS/],
    variable: ['CORPGRID_PROMETHEUS', 'usr/bin/prometheus'],
    recipe: { unpack: 'prometheus' },
  },
];

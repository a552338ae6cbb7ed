# shellcheck shell=bash
# layers.sh - container runtimes, Kubernetes and images as read-only overlay layers. Sourced by lab.sh.
# A layer is built once in the cache. Hosts share it, so they install and copy nothing.

KUBERNETES=1.34.3
KUBERNETES_PROGRAMS=(kubelet kubeadm kubectl kube-apiserver kube-controller-manager kube-scheduler)
KUBERNETES_UPSTREAM=${KUBERNETES_UPSTREAM:-https://dl.k8s.io}
# Of kubernetes-server-linux-amd64.tar.gz, as published in Kubernetes' CHANGELOG-1.34.md.
KUBERNETES_SHA512=6dacc62cf3def4873c680bd308fa88eb0ee857e4ca4e19723921172f7e6d4f7f774ea7742d59fa051807856896affb4fe86e55fc2612e2c3f729e5e10cde3200
IMAGE_ETCD=3.6.18

kubernetes_from_conda() { # kubernetes_from_conda PREFIX
  command -v micromamba >/dev/null &&
    micromamba create --quiet --yes --no-deps --root-prefix "$work/mamba" --prefix "$1" --override-channels --channel conda-forge \
      kubernetes-{server,node,client}="$KUBERNETES" >&2
}

kubernetes_from_upstream() { # kubernetes_from_upstream PREFIX
  local archive=$work/kubernetes.tar.gz url=$KUBERNETES_UPSTREAM/v$KUBERNETES/kubernetes-server-linux-amd64.tar.gz
  curl -fsSL --connect-timeout 30 -o "$archive" "$url" || return
  sha512sum --status -c <<<"$KUBERNETES_SHA512  $archive" || die "$url does not match its pinned checksum"

  mkdir -p "$1"
  tar -C "$1" --strip-components=2 --no-same-owner -xzf "$archive" "${KUBERNETES_PROGRAMS[@]/#/kubernetes/server/bin/}"
}

fetch_kubernetes() { # fetch_kubernetes DIR
  local program missing=() prefix=$work/kubernetes
  for program in "${KUBERNETES_PROGRAMS[@]}"; do [[ -x $1/$program ]] || missing+=("$program"); done
  ((${#missing[@]})) || return 0

  say "fetching Kubernetes $KUBERNETES"
  kubernetes_from_conda "$prefix" || kubernetes_from_upstream "$prefix" ||
    die "cannot get Kubernetes $KUBERNETES: allow access to $KUBERNETES_UPSTREAM, or put these programs in $1: ${missing[*]}"
  install -D -t "$1" "${missing[@]/#/$prefix/bin/}"
}

in_layer() { # in_layer SCRIPT: run it on the base image, without a network, and keep its changes in the new layer
  mkdir -p "$work"/{layer,overlay,root}
  # shellcheck disable=SC2016
  unshare --mount --net --pid --fork sh -ec '
    mount -t overlay layer -o "lowerdir=$1,upperdir=$2/layer,workdir=$2/overlay" "$2/root"
    mount -t proc proc "$2/root/proc"
    mount -t tmpfs run "$2/root/run"
    mkdir "$2/root/run/input"
    mount --bind -o ro "$2/input" "$2/root/run/input"
    exec chroot "$2/root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin /bin/bash -ec "$3"' _ "$BASE" "$work" "$1" >"$work/log" 2>&1 ||
    die "cannot build the layer: $(tail -20 "$work/log")"
}

layer_packages() {
  local debs=''
  fetch_packages "$BASE" "$@"
  cp -l "$debs"/*.deb "$work/input/"
  in_layer 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
    cp /run/input/*.deb /var/cache/apt/archives/
    DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends install /var/cache/apt/archives/*.deb
    rm /usr/sbin/policy-rc.d /var/cache/apt/archives/*.deb'
}

etcd_image() { # etcd_image FILE NAME; also leaves etcdctl and etcdutl in /opt/lab, outside PATH, for the tests
  tar -C "$work" --strip-components=1 --no-same-owner -xzf "$CACHE/mirror/v$IMAGE_ETCD"/*.tar.gz
  install -D -t "$work/layer/opt/lab" "$work"/{etcdctl,etcdutl}
  python3 "$HERE/image.py" "$1" "$2" "$work"/{etcd,etcdctl,etcdutl}
}

layer_docker() {
  # Debian 12 has Compose 1, and Debian 13 has Compose 2.
  if [[ $SUITE = bookworm ]]; then layer_packages docker.io docker-compose; else layer_packages docker.io docker-cli docker-compose busybox-static; fi
  etcd_image "$work/layer/opt/lab/etcd.tar" localhost/etcd:lab
}

layer_podman() {
  layer_packages podman runc
  etcd_image "$work/layer/opt/lab/etcd.tar" localhost/etcd:lab
}

# The images get the names that kubeadm expects, and are imported here, so that hosts share them too.
layer_kubernetes() {
  local bin=$CACHE/kubernetes-$KUBERNETES image name
  fetch_kubernetes "$bin"
  layer_packages containerd runc catatonit jq inotify-tools
  ln "$bin"/{kubelet,kubeadm,kubectl} "$work/layer/usr/bin/"
  for image in $("$bin/kubeadm" config images list --kubernetes-version "v$KUBERNETES"); do
    name=${image##*/} name=${name%:*}
    case $name in
      etcd) etcd_image "$work/input/$name.tar" "$image" ;;
      pause) python3 "$HERE/image.py" "$work/input/$name.tar" "$image" "$work/layer/usr/bin/catatonit" --argument=-P ;;
      kube-apiserver | kube-controller-manager | kube-scheduler) python3 "$HERE/image.py" "$work/input/$name.tar" "$image" "$bin/$name" ;;
    esac
  done
  # shellcheck disable=SC2016
  in_layer 'printf "version = 2\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n" >/run/containerd.toml
    containerd --config /run/containerd.toml &
    for _ in $(seq 600); do [[ -S /run/containerd/containerd.sock ]] || sleep 0.1; done
    for image in /run/input/*.tar; do ctr -n k8s.io images import --snapshotter native "$image"; done
    kill $!; wait'
}

build_layer() { # build_layer NAME: set LAYER to its directory
  [[ $1 =~ ^(kubernetes|docker|podman)$ ]] || die "unknown layer '$1'; expected kubernetes, docker or podman"
  # A changed recipe gives a new directory, so running hosts keep theirs.
  LAYER=$CACHE/layer-$1-$({
    echo "${BASE##*/} $KUBERNETES $IMAGE_ETCD"
    declare -f "layer_$1" layer_packages etcd_image
    cat "$HERE/image.py"
  } | sha256sum | cut -c1-8)
  [[ ! -d $LAYER ]] || return 0
  [[ -e $BASE.ok ]] || die "the base image is missing; run 'lab.sh setup'"
  [[ $(dpkg --print-architecture) = amd64 ]] || die "the layer $1 needs an amd64 machine"
  (
    flock 7
    [[ ! -d $LAYER ]] || exit 0
    add_current_releases
    say "building the layer $1"
    umask 022
    work=$(mktemp -d "$CACHE/new-layer.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    mkdir "$work/input"
    "layer_$1"
    mv "$work/layer" "$LAYER"
  ) 7>"$CACHE/layer-$1.lock"
}

attach_layer() { # attach_layer I..: the hosts keep their files and SSH keys
  local i
  lock
  for i in "$@"; do
    power_cut "$i"
    umount "$HOSTS/$i/root"
    echo "$LAYER" >"$HOSTS/$i/layer"
    boot "$i" 9>&-
  done
  unlock
  for i in "$@"; do wait_ssh "$i"; done
}

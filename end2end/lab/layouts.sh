#!/bin/bash
# layouts.sh - builds an etcd cluster on fresh lab hosts without the console, the way packages and Ansible roles do.
# The script creates the certificates here, then copies itself to each host and sets up that member there.
set -euo pipefail

VERSION=3.5.16
CLIENT=/root/client # on each host: this script, the certificates and an `etcdctl` that uses them

usage() {
  cat >&2 <<END
usage: layouts.sh LAYOUT[+VARIANT..] HOST..     (host numbers; the member on lab<I> is named node<I>)
layouts:
  debian       Debian's package; variables in /etc/default/etcd
  rpm          variables in /etc/etcd/etcd.conf; started by bash -c; listens on 0.0.0.0
  env-tls      variables in /etc/etcd/etcd.conf; started by bash -c; /usr/local/bin; mutual TLS; slow elections
  env-root     unquoted variables in /etc/etcd.env; runs as root; mutual TLS with files named after the host
  flags        flags in ExecStart; runs as root; mutual TLS
  yaml         /etc/etcd/etcd.conf.yaml; no listener on loopback
  yaml-tls     YAML in /etc/etcd/etcd.conf; TLS without client certificates; data in /data/etcd
  host-names   YAML; advertises host names that only the hosts can resolve
  any-address  YAML; listens on 0.0.0.0 and advertises it to clients
variants:
  fast         default election timing
  no-loopback  127.0.0.1 is neither a listener nor a name in the certificates
  wal-dir      the WAL is in /srv/fast/wal
  data-link    the data directory is a symbolic link
  data-mount   the data directory is a mount point
  secure-path  sudo's PATH lacks /usr/local/bin
  v3.X.Y       this etcd release instead of $VERSION; the debian layout has only 3.4.23
  login        authentication is enabled; $CLIENT/password has the password of root
END
  exit 2
}

has() { [[ +$spec+ = *+$1+* ]]; }

choose_layout() {
  local variant
  style=yaml file=/etc/etcd/etcd.conf unit_dir=/etc/systemd/system bin=/usr/bin user=etcd restart=on-failure
  data=/var/lib/etcd workdir='' tls_dir='' shell='' loopback=127.0.0.1 quote=''
  layout=${spec%%+*}
  case $layout in
    debian) style=env file=/etc/default/etcd quote='"' data=/var/lib/etcd/default ;;
    rpm) style=env quote='"' shell=1 workdir=/var/lib/etcd data=/var/lib/etcd/default.etcd unit_dir=/usr/lib/systemd/system loopback='' ;;
    env-tls) style=env quote='"' shell=1 workdir=/var/lib/etcd bin=/usr/local/bin tls_dir=/etc/etcd/tls ;;
    env-root) style=env file=/etc/etcd.env bin=/usr/local/bin user=root restart=always tls_dir=/etc/ssl/etcd ;;
    flags) style=flags bin=/usr/local/bin user=root tls_dir=/etc/etcd ;;
    yaml) file=/etc/etcd/etcd.conf.yaml loopback='' ;;
    yaml-tls) tls_dir=/etc/etcd data=/data/etcd workdir=/data/etcd ;;
    host-names) quote="'" unit_dir=/usr/lib/systemd/system restart=always loopback=localhost ;;
    any-address) quote="'" unit_dir=/usr/lib/systemd/system restart=always loopback='' ;;
    *) usage ;;
  esac
  for variant in $(tr + ' ' <<<"${spec#"$layout"}"); do
    [[ $variant =~ ^(fast|no-loopback|wal-dir|data-link|data-mount|secure-path|login|v3\.[0-9.]+)$ ]] || usage
    [[ $variant != v3.* ]] || VERSION=${variant#v}
  done
  ! has no-loopback || loopback=''
  scheme=http${tls_dir:+s}
}

# ---------------------------------------------------------------- on a host ($me is its number)

peer_host() { if [[ $layout = host-names ]]; then echo "lab$1"; else echo "10.77.0.1$1"; fi; }

# Fills the array `settings` with NAME=VALUE, by etcd's flag names.
choose_settings() {
  local i side peers='' bind=10.77.0.1$me advertise
  advertise=$(peer_host "$me")
  for i in "${hosts[@]}"; do peers+=",node$i=$scheme://$(peer_host "$i"):2380"; done
  [[ $layout != rpm ]] || bind=0.0.0.0
  [[ $layout != any-address ]] || bind=0.0.0.0 advertise=0.0.0.0
  settings=(
    "name=node$me"
    "data-dir=$data"
    "listen-peer-urls=$scheme://$bind:2380"
    "listen-client-urls=$scheme://$bind:2379${loopback:+,$scheme://$loopback:2379}"
    "initial-advertise-peer-urls=$scheme://$(peer_host "$me"):2380"
    "advertise-client-urls=$scheme://$advertise:2379"
    "initial-cluster=${peers#,}"
    "initial-cluster-token=lab-$layout"
    "initial-cluster-state=new"
  )
  [[ $layout != env-tls ]] || settings+=(auto-compaction-retention=1)
  [[ $layout != env-tls ]] || has fast || settings+=(election-timeout=5000 heartbeat-interval=1000)
  [[ $layout != yaml-tls ]] || settings+=(auto-compaction-mode=periodic auto-compaction-retention=24h)
  ! has wal-dir || settings+=(wal-dir=/srv/fast/wal)
  [[ $tls_dir && $style != yaml ]] || return 0
  for side in '' peer-; do
    settings+=("${side}cert-file=$pair.pem" "${side}key-file=$pair.key" "${side}trusted-ca-file=$tls_dir/ca.pem" "${side}client-cert-auth=true")
  done
}

print_configuration() {
  local setting name side
  for setting in "${settings[@]}"; do
    name=${setting%%=*}
    case $style in
      env) name=${name//-/_}; echo "ETCD_${name^^}=$quote${setting#*=}$quote" ;;
      yaml) echo "$name: $quote${setting#*=}$quote" ;;
    esac
  done
  [[ $tls_dir && $style = yaml ]] || return 0
  for side in client peer; do
    printf '%s\n' "$side-transport-security:" "  cert-file: $pair.pem" "  key-file: $pair.key" "  trusted-ca-file: $tls_dir/ca.pem"
  done
}

print_unit() {
  local command=$bin/etcd
  [[ $style != yaml ]] || command+=" --config-file $file"
  [[ $style != flags ]] || command+=$(printf ' \\\n  --%s' "${settings[@]}")
  [[ -z $shell ]] || command="/bin/bash -c \"GOMAXPROCS=\$(nproc) $command\""
  printf '%s\n' '[Unit]' 'Description=etcd' 'After=network.target' '' '[Service]' 'Type=notify' "User=$user" "Group=$user"
  [[ -z $workdir ]] || echo "WorkingDirectory=$workdir"
  [[ $style != env ]] || echo "EnvironmentFile=-$file"
  printf '%s\n' "ExecStart=$command" "Restart=$restart" 'LimitNOFILE=65536' '' '[Install]' 'WantedBy=multi-user.target'
}

install_etcd() {
  if [[ $layout = debian ]]; then
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq install "etcd-server=$VERSION*" "etcd-client=$VERSION*"
    # The package has started a single-member cluster.
    systemctl stop etcd
    rm -rf "$data"
  else
    curl -fsS "$mirror/v$VERSION/etcd-v$VERSION-linux-$(dpkg --print-architecture).tar.gz" |
      tar -xzf - -C "$bin" --strip-components=1 --no-same-owner
    id "$user" &>/dev/null || useradd --system --no-create-home "$user"
    print_unit >"$unit_dir/etcd.service"
  fi
}

owned_directory() { install -d -o "$user" -g "$user" -m "$@"; }

create_directories() {
  owned_directory 755 /etc/etcd ${tls_dir:+"$tls_dir"}
  [[ $layout != rpm ]] || owned_directory 755 "$workdir"
  ! has wal-dir || owned_directory 700 /srv/fast
  if has data-link; then
    mkdir -p /srv/large/etcd "$(dirname "$data")"
    ln -s /srv/large/etcd "$data"
  elif has data-mount; then
    mkdir -p /srv/disk/lost+found "$data"
    echo "/srv/disk $data none bind" >>/etc/fstab
    mount "$data"
  fi
  owned_directory 700 "$data/"
}

set_up_member() {
  local tls=''
  pair=$tls_dir/own
  [[ $layout != env-root ]] || pair=$tls_dir/member-lab$me
  choose_settings
  install_etcd
  create_directories
  if [[ $tls_dir ]]; then
    install -m 644 "$CLIENT/ca.pem" "$tls_dir/ca.pem"
    install -m 644 "$CLIENT/lab$me.pem" "$pair.pem"
    install -m 600 -o "$user" "$CLIENT/lab$me.key" "$pair.key"
    tls="--cacert=$CLIENT/ca.pem --cert=$CLIENT/client.pem --key=$CLIENT/client.key"
  fi
  [[ $style = flags ]] || print_configuration >"$file"
  [[ $quote != "'" ]] || chown "$user:$user" "$file"
  ! has secure-path || echo 'Defaults secure_path=/sbin:/bin:/usr/sbin:/usr/bin' >/etc/sudoers.d/path
  # The copy outlives an uninstall and the removal of this member.
  cp "$bin/etcdctl" "$CLIENT/etcdctl.bin"
  cat >"$CLIENT/etcdctl" <<END
#!/bin/sh
[ ! -e $CLIENT/password ] || export ETCDCTL_USER="root:\$(cat $CLIENT/password)"
# The dial timeout covers the login, which goes through Raft. The default of 2 s is too short for an election.
exec $CLIENT/etcdctl.bin --dial-timeout=15s --endpoints="\${ENDPOINTS:-$scheme://10.77.0.1$me:2379}" $tls "\$@"
END
  chmod +x "$CLIENT/etcdctl"
  systemctl daemon-reload
  systemctl enable --quiet --now etcd
  "$CLIENT/etcdctl" --command-timeout=30s endpoint health
}

# ---------------------------------------------------------------- on this machine

certificate() { # certificate NAME [EXTENSION]: NAME.pem and NAME.key; every name but `ca` is signed by the CA
  local signed=()
  [[ $1 = ca ]] || signed=(-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext 'extendedKeyUsage=serverAuth,clientAuth')
  openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 90 -subj "/CN=$1" -out "$1.pem" -keyout "$1.key" \
    "${signed[@]}" ${2:+-addext "$2"} 2>/dev/null
}

build_cluster() {
  local here lab i failed=0 jobs=() password
  here=$(cd "$(dirname "$0")" && pwd) lab=$here/lab.sh
  mirror=$("$lab" env | sed -n 's/^LAB_MIRROR=//p')
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  cd "$work"
  cp "$here/layouts.sh" .
  if [[ $tls_dir ]]; then
    certificate ca
    certificate client
    for i in "${hosts[@]}"; do certificate "lab$i" "subjectAltName=DNS:lab$i,IP:10.77.0.1$i${loopback:+,IP:127.0.0.1}"; done
  fi
  # The members start together, because each waits for a quorum.
  for i in "${hosts[@]}"; do
    tar -cf - . | "$lab" ssh "$i" "mkdir -p $CLIENT && tar -xf - -C $CLIENT && $CLIENT/layouts.sh --member $i $mirror $spec ${hosts[*]}" 2>&1 |
      sed "s/^/lab$i: /" >&2 &
    jobs+=($!)
  done
  for i in "${jobs[@]}"; do wait "$i" || failed=1; done
  ((!failed)) || exit 1
  has login || return 0
  password=$(openssl rand -hex 12)
  "$lab" ssh "${hosts[0]}" "cd $CLIENT && ./etcdctl user add root:$password && ./etcdctl user grant-role root root && ./etcdctl auth enable" >&2
  for i in "${hosts[@]}"; do "$lab" ssh "$i" "printf %s $password >$CLIENT/password"; done
}

action=build_cluster
if [[ ${1:-} = --member ]]; then action=set_up_member me=$2 mirror=$3; shift 3; fi
[[ $# -ge 2 ]] || usage
spec=$1 hosts=("${@:2}")
choose_layout
"$action"

# shellcheck shell=bash
# The directory $PKI holds current.crt and current.key (the CA), next.crt and next.key (the CA to rotate to), and
# member-NAME.crt and member-NAME.key (certificates issued elsewhere). Quorate does not export the keys that it stores.
(umask 077; mkdir -p "$PKI")
need() { for f; do [ -s "$PKI/$f" ] || { echo "$PKI/$f is missing: put it there, or set PKI to its directory" >&2; exit 1; }; done; }
new_pair() { # FILE DAYS SUBJECT OPTION...
  (umask 077; openssl req -config /dev/null -x509 -newkey "${KEY_TYPE:-ec}" -pkeyopt "${KEY_OPTION:-ec_paramgen_curve:P-256}" -nodes \
    -keyout "$1.key" -out "$1.crt" -days "$2" -subj "$3" "${@:4}")
}
new_ca() {
  [ -s "$PKI/$1.crt" ] || new_pair "$PKI/$1" 3653 "/CN=etcd CA $(date -u +%Y%m%d-%H%M%S) $1" \
    -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign
}
issue() { # CA FILE SUBJECT OPTION...
  need "$1.crt" "$1.key"
  new_pair "$2" "${LIFETIME_DAYS:-365}" "$3" -CA "$PKI/$1.crt" -CAkey "$PKI/$1.key" -addext basicConstraints=critical,CA:FALSE \
    -addext keyUsage=critical,digitalSignature "${@:4}"
  cat "$PKI/$1.crt" >>"$2.crt"
}

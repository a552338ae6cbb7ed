# shellcheck shell=bash
# soak.sh - the parts of `make soak`. Sourced by test.sh.

# A Rust test belongs to the first part that matches the start of one of its modules, so no test is in two parts or in none.
SOAK_MODULES=(
  'clients=lab::clients'
  'alerts=culprits|alerts|notifications|findings'
  'diagnosis=incidents::(dead_ends|silence|divergence)'
  'incidents=incidents'
  'restores=restore|rescue|new_addresses|drills|undo'
  'backups=point_in_time|snapshot|console_loss'
  'containers=static_pods|container'
  'layouts=matrix|several_clusters|shared_hosts|listeners|urls|adopt|playbook|soak_drift'
  'power=power_cuts|crash|soak_campaign|engine'
  'hosts=selinux|distance|reboots|firewalls|\w*host|dnf|packages|rotate_ssh_key'
  'tls=\w*tls|certificates|authentication|secured|secrets'
  'upgrades=upgrade|release_lines'
  'ssh=connect|files|install_key|jobs|jump|probes|releases|shells|tunnels|trust|ssh_keys'
  'install=install|download|claims|forget|unit|read_only'
  'membership=member|join|cleanup|moves'
)
SOAK_PARTS=("${SOAK_MODULES[@]%%=*}" other lives pages browser)

soak_filterset() {
  local entry own earlier='none()'
  for entry in "${SOAK_MODULES[@]}"; do
    own="test(/(^|::)(${entry#*=})\w*::/)"
    [[ ${entry%%=*} != "$1" ]] || { echo "$own - ($earlier)"; return; }
    earlier+=" + $own"
  done
  echo "not ($earlier)"
}

# Runs one part, and keeps its output and its report in a new directory.
soak_part() {
  local report status=0
  report=target/soak/$(date -u +%Y%m%dT%H%M%S)-$1-$(git describe --always --dirty)
  mkdir -p "$report"

  if [[ $1 = browser || $1 = lives || $1 = pages ]]; then
    # A life needs a fourth host, to which it moves a member.
    if [[ $1 = lives ]]; then browser_hosts 4; else browser_hosts 3; fi
    browser_tests "${1/browser/soak}" 2>&1 | tee -i "$report/output.log" || status=$?
    cp -r target/playwright/. "$report"
    mv target/playwright/report.json "target/playwright/report-$1.json"
  else
    rust_tests soak -E "$(soak_filterset "$1")" 2>&1 | tee -i "$report/output.log" || status=$?
    cp target/nextest/soak/junit.xml "$report"
    mv target/nextest/soak "target/nextest/soak-$1"
  fi

  say "the report of the part '$1' is in $report"
  return "$status"
}

# The servers, runtimes and images of the other parts take minutes to install.
needs_soak_tools() { [[ ! $PART, =~ ^((pages|ssh),)+$ ]]; }

is_selected_part() { [[ -z $PART || ,$PART, = *,$1,* ]]; }

run_soak_parts() {
  local part
  for part in "${SOAK_PARTS[@]}"; do
    ! is_selected_part "$part" || KEEP_GOING=1 phase "$part" soak_part "$part"
  done
}

PART=${PART:-}
for name in ${PART//,/ }; do
  [[ " ${SOAK_PARTS[*]} " = *" $name "* ]] || die "unknown PART '$name'; the parts are: ${SOAK_PARTS[*]}"
done

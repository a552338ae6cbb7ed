#!/bin/sh
# The sampler of the units and containers that a member needs, but that a boot would not start.
# shellcheck disable=SC2154 # See common.sh.
disabled() { key disabled && printf %s "$1"; }
sample_autostart() {
  if [ -n "$unit" ]; then
    starts "$unit" || disabled "$unit"
  else
    case $engine in
      *podman)
        starts podman-restart.service || disabled podman-restart.service
        # In older releases, that unit starts only the containers with the policy `always`.
        systemctl cat podman-restart.service | grep -qE '^ExecStart=.*(unless-stopped|should-start-on-boot)' ||
          { key unless_stopped && "$engine" ps --filter restart-policy=unless-stopped --filter "name=(^|[-_])$container([-_][0-9]+)?\$" --format '{{.Names}}'; }
        ;;
      *docker) starts docker.service || starts snap.docker.dockerd.service || disabled docker.service ;;
    esac
  fi
  if [ "$unit" = kubelet.service ]; then
    for runtime in containerd.service crio.service; do
      ! systemctl is-active --quiet "$runtime" || starts "$runtime" || is_wanted "$runtime" || disabled "$runtime"
    done
  fi
}

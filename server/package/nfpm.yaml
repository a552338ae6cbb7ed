# The .deb and the .rpm. package.sh sets the variables and stages the source files.
name: quorate
version: ${VERSION}
release: "1"
arch: ${ARCH}
section: admin
maintainer: Quorate maintainers
license: Apache-2.0
description: |-
  Web admin console for etcd
  Installs, monitors, backs up and recovers etcd clusters over SSH.

contents:
  - { src: files/quorate, dst: /usr/bin/quorate }
  - { src: packaged.service, dst: /usr/lib/systemd/system/quorate.service }
  - { dst: /etc/quorate, type: dir, packager: rpm }
  - { dst: /usr/share/quorate, type: dir, packager: rpm }
  - { src: files/quorate.toml, dst: /etc/quorate/quorate.toml, type: config|noreplace }
  - { src: files/man1/*, dst: /usr/share/man/man1/ }
  - { src: files/completions/quorate.bash, dst: /usr/share/bash-completion/completions/quorate }
  - { src: files/completions/quorate.fish, dst: /usr/share/fish/vendor_completions.d/quorate.fish }
  - { src: files/completions/_quorate, dst: /usr/share/zsh/vendor-completions/_quorate, packager: deb }
  - { src: files/completions/_quorate, dst: /usr/share/zsh/site-functions/_quorate, packager: rpm }
  - { src: files/prometheus-rules.yml, dst: /usr/share/quorate/prometheus-rules.yml }
  - { src: files/CHANGELOG.md, dst: /usr/share/doc/quorate/CHANGELOG.md }
  - { src: files/LICENSE, dst: /usr/share/doc/quorate/copyright, packager: deb }
  - { src: files/LICENSE, dst: /usr/share/licenses/quorate/LICENSE, type: license, packager: rpm }

scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh

overrides:
  deb:
    depends:
      - libc6 (>= ${GLIBC})
      - libgcc-s1
      - ca-certificates
      - curl
      - init-system-helpers
      - openssh-client
      - passwd
      - procps # /bin/kill, for ExecReload
      - systemd
  rpm:
    depends:
      - glibc >= ${GLIBC}
      - libgcc
      - ca-certificates
      - hostname
      - openssh-clients
      - shadow-utils
      - systemd
      # By path: Amazon Linux 2023 has curl-minimal, which conflicts with curl, and minimal images have only util-linux-core.
      - /usr/bin/curl
      - /usr/bin/setsid

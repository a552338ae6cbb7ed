# The console's image. The build context is a directory with the binary `quorate`; see docs/installation.md.
# Podman keeps HEALTHCHECK only with `--format docker`.
ARG BASE=debian:13-slim
FROM $BASE

# ssh needs a passwd entry for its user. The ID is fixed, so that a new image can read an existing volume.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends ca-certificates curl openssh-client \
 && rm -rf /var/lib/apt/lists/* \
 && groupadd --gid 10001 quorate \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/quorate --shell /usr/sbin/nologin quorate \
 && install -d -o quorate -g quorate -m 0700 /var/lib/quorate

COPY quorate /usr/local/bin/quorate
# Fails the build if the binary needs a later glibc than the base image has.
RUN quorate --version

ENV QUORATE_LISTEN=0.0.0.0:8443 QUORATE_TLS_SELF_SIGNED=true
USER 10001:10001
VOLUME /var/lib/quorate
EXPOSE 8443
HEALTHCHECK --interval=30s --timeout=10s --start-period=60s CMD ["quorate", "healthcheck"]
ENTRYPOINT ["quorate"]
CMD ["serve"]

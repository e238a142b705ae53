# The deb and the rpm. tools/release.sh runs nfpm in a directory with these files.
name: streamhouse
arch: ${ARCH}
version: ${VERSION}
release: 1
section: net
maintainer: StreamHouse maintainers
homepage: https://github.com/streamhouse/streamhouse
license: Apache-2.0
description: |-
  Durable log service
  Kafka-like topics, replicated by Raft, with their history in S3.
  One program is both the node and the tool to use a cluster.
recommends: [ca-certificates]
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
rpm:
  # The default is the name of the machine.
  buildhost: localhost
scripts:
  postinstall: packages/postinstall.sh
  preremove: packages/preremove.sh
  postremove: packages/postremove.sh
# The data directory is none of these, so that no removal touches it. systemd makes it.
contents:
  - {src: streamhouse, dst: /usr/bin/streamhouse}
  - {src: streamhouse.service, dst: /usr/lib/systemd/system/streamhouse.service}
  - {dst: /etc/streamhouse, type: dir}
  - {src: packages/node.yaml, dst: /etc/streamhouse/node.yaml, type: config|noreplace}
  - {src: packages/environment, dst: /etc/streamhouse/environment, type: config|noreplace, file_info: {mode: 0600}}
  - {src: share/man/man1/*, dst: /usr/share/man/man1/}
  - {src: share/bash-completion/completions/streamhouse, dst: /usr/share/bash-completion/completions/streamhouse}
  - {src: share/fish/vendor_completions.d/streamhouse.fish, dst: /usr/share/fish/vendor_completions.d/streamhouse.fish}
  - {src: share/zsh/site-functions/_streamhouse, dst: /usr/share/zsh/vendor-completions/_streamhouse, packager: deb}
  - {src: share/zsh/site-functions/_streamhouse, dst: /usr/share/zsh/site-functions/_streamhouse, packager: rpm}
  - {dst: /usr/share/doc/streamhouse, type: dir}
  - {src: LICENSE, dst: /usr/share/doc/streamhouse/copyright}
  - {src: changelog.gz, dst: /usr/share/doc/streamhouse/changelog.gz}
  - {src: NOTICES, dst: /usr/share/doc/streamhouse/NOTICES}

# What is in the Debian package; deploy/package/build makes it.
name: atoll
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: database
priority: optional
maintainer: The Atoll authors <atoll@localhost>
description: |
  multi-tenant, disk-first database that speaks the Redis protocol
  Each tenant is a namespace with its own keys, databases, tokens and limits, kept
  in one replicated state with an admin HTTP API.
homepage: https://github.com/atolldb/atoll
license: Apache-2.0
depends:
  - adduser
recommends:
  - redis-tools
# Files from the checkout have the modes of its umask, so theirs are stated.
contents:
  - src: ${BUILD}/atoll
    dst: /usr/bin/atoll
    expand: true
  - src: ${BUILD}/man/*.1.gz
    dst: /usr/share/man/man1/
    expand: true
  - src: ${BUILD}/completion/atoll.bash
    dst: /usr/share/bash-completion/completions/atoll
    expand: true
  - src: ${BUILD}/completion/atoll.zsh
    dst: /usr/share/zsh/vendor-completions/_atoll
    expand: true
  - src: ${BUILD}/completion/atoll.fish
    dst: /usr/share/fish/vendor_completions.d/atoll.fish
    expand: true
  - src: deploy/systemd/*.service
    dst: /lib/systemd/system/
    file_info: {mode: 0644}
  - src: deploy/package/atoll.sysusers
    dst: /usr/lib/sysusers.d/atoll.conf
    file_info: {mode: 0644}
  - src: deploy/package/server.yaml
    dst: /etc/atoll/server.yaml
    file_info: {mode: 0644}
    type: config|noreplace
  - src: deploy/package/meta.yaml
    dst: /etc/atoll/meta.yaml
    file_info: {mode: 0644}
    type: config|noreplace
  - src: deploy/package/data.yaml
    dst: /etc/atoll/data.yaml
    file_info: {mode: 0644}
    type: config|noreplace
  - src: ${BUILD}/doc
    dst: /usr/share/doc/atoll
    type: tree
    expand: true
  - src: LICENSE
    dst: /usr/share/doc/atoll/copyright
    file_info: {mode: 0644}
scripts:
  postinstall: deploy/package/postinst
  preremove: deploy/package/prerm
  postremove: deploy/package/postrm

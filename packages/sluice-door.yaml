# The package of the door.
name: sluice-door
arch: ${ARCH}
version: ${VERSION}
section: net
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  let boxes of Sluice use a private bucket
  An HTTPS server in front of a folder or an S3 bucket, for boxes that have no
  credentials for it, or that belong to somebody else.
recommends:
  - ca-certificates # for a store with a public certificate
  - sluice # for `sluice init -door`
rpm: {buildhost: localhost} # any machine builds the same bytes
# About its service, which only runs once somebody has given it settings.
scripts: {postinstall: bin/packages/installed, preremove: bin/packages/removed}
contents:
  - {src: "${TREE}/usr", dst: /usr, type: tree, expand: true}
  # What somebody has changed there stays.
  - {src: "${TREE}/etc/sluice-door/door.conf", dst: /etc/sluice-door/door.conf, type: config|noreplace, expand: true}

# The package of the command. To install or remove it changes nothing that a box runs, which has its own copy of all
# that, in /opt/sluice.
name: sluice
arch: ${ARCH}
version: ${VERSION}
section: admin
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  keep Linux boxes at the build their operator promoted
  The command of an operator, and of the owner of a box. It promotes signed
  releases. Each box that follows them installs a release, or puts back the
  build it had and says why.
recommends: [ca-certificates] # for a store with a public certificate
rpm: {buildhost: localhost} # any machine builds the same bytes
# About its services, which only run once somebody has given them settings or an invitation.
scripts: {postinstall: bin/packages/installed, preremove: bin/packages/removed}
contents:
  - {src: "${TREE}/usr", dst: /usr, type: tree, expand: true}
  # What somebody has changed there stays.
  - {src: "${TREE}/etc/sluice-notify/notify.conf", dst: /etc/sluice-notify/notify.conf, type: config|noreplace, expand: true}

# Sluice. `sudo make demo` shows it, `sudo make test` proves it.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
# sudo's PATH lacks Go's default folder.
GO ?= $(or $(shell command -v go),/usr/local/go/bin/go)
# The version and the time of this commit. Who gives VERSION needs no warning that there is none.
COMMIT := $(shell packages/version $(if $(VERSION),2>/dev/null))
VERSION ?= $(word 1,$(COMMIT))
MAINTAINER := The Sluice Authors <sluice@example.com>
PLATFORM := $(shell $(GO) env GOOS 2>/dev/null)-$(shell $(GO) env GOARCH 2>/dev/null)
# Only the operator's command runs elsewhere than on Linux.
COMMANDS := $(if $(filter linux-%,$(PLATFORM)),./cmd/...,./cmd/sluice)
DESTDIR ?=
PREFIX ?= /usr/local
FUZZTIME ?= 10m
PROGRAMS := fetch verify stage apply recover upkeep
# Where the programs go, and which command packs the bundle: that of this machine, if they are for another.
OUT ?= bin
SLUICE ?= $(OUT)/sluice
BUNDLE := sluice_$(VERSION)_$(PLATFORM).tar.zst
# The bundles that `make install` installs. An operator may have boxes of several platforms.
BUNDLES ?= $(OUT)/$(BUNDLE)
# A box whose clock is before this date has no clock.
SOURCE_DATE_EPOCH ?= $(word 2,$(COMMIT))
LDFLAGS := -s -w -X sluice/internal/program.Version=$(VERSION) -X sluice/internal/program.Date=$(SOURCE_DATE_EPOCH)
export CGO_ENABLED := 0
# The platform linux-arm means ARMv7 with a floating-point unit, as Debian's armhf does.
export GOARM := 7
# For packages/install.
export GO VERSION SOURCE_DATE_EPOCH MAINTAINER DESTDIR PREFIX OUT SLUICE BUNDLES

.PHONY: build pipeline packages check test exhaustive powercut vm demo released reproduce lint vuln fuzz bench install clean need-root

build: ## the programs, into bin/
	$(GO) build -trimpath -buildvcs=false -ldflags "$(LDFLAGS)" -o $(OUT)/ $(COMMANDS)

pipeline: build ## the component sluice, as a bundle in bin/
	rm -rf $(OUT)/pipeline $(OUT)/sluice_*_$(PLATFORM).tar.zst
	install -D -t $(OUT)/pipeline/bin $(PROGRAMS:%=$(OUT)/%) $(OUT)/sluice
	install -D -t $(OUT)/pipeline/libexec $(OUT)/enter
	install -D -m 0644 -t $(OUT)/pipeline/units units/sluice-*
	for d in sysusers.d tmpfiles.d; do install -D -m 0644 -t $(OUT)/pipeline/$$d units/$$d/*; done
	for p in docs/man/*; do install -D -m 0644 $$p $(OUT)/pipeline/share/man/man$${p##*.}/$${p##*/}; done
	sed 's/"@VERSION@"/"$(VERSION)", "platform": "$(PLATFORM)"/' units/manifest.json >$(OUT)/pipeline/manifest.json
	$(SLUICE) bundle $(OUT)/pipeline -o $(OUT)/$(BUNDLE)

packages: ## for each of ARCHES, into bin/packages/: .deb and .rpm, or an archive of the command for macOS
	test/run packages

check: ## what needs neither root nor a box, in under a minute
	test/run check

test: need-root ## every test, with a sample of the largest tables; installs what is missing
	test/run test

exhaustive: need-root ## the same, with every row of those tables
	test/run exhaustive

powercut: need-root ## the power cut at every point of every roll, on ext4 and xfs
	test/run powercut

vm: need-root ## the packages under Debian's kernel in qemu, for amd64 and arm64, with a power cut; 32-bit ARM under qemu-arm
	test/run vm

demo: need-root ## a throwaway box that rolls itself
	test/run demo

released: ## renew what the tests keep of each release in test/released
	test/run released

reproduce: ## two builds of this commit, from a clone and from a tarball, are the same bytes
	test/run reproduce

lint: ## gofmt, vet, staticcheck, shellcheck
	test/run lint

vuln: ## known vulnerabilities of what is linked
	test/run vuln

fuzz: ## every decoder, FUZZTIME each
	FUZZTIME=$(FUZZTIME) test/run fuzz

bench: need-root ## all examples on a real box; then docs/benchmarks.md, with peers in the same run
	test/run bench

install: pipeline ## the command and the door, as their packages have them, below DESTDIR/usr/local
	packages/install sluice sluice-door sluice-console

clean:
	rm -rf bin

need-root:
	@if [ "$$(id -u)" != 0 ]; then echo "needs root: sudo make $(or $(MAKECMDGOALS),test)" >&2; exit 2; fi

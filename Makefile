# Start with `make demo` and `make test`. `make build` puts the binary at target/oprc.

.DEFAULT_GOAL := help
.PHONY: help setup build guests demo demo-stop board cluster cluster-stop test test-all fuzz simulate soak upgrade-test old-programs lint fmt dist image bench bench-compare bench-conduit docs cli-reference fixture formats deny openapi-check proto-check ci

help:
	@echo 'make demo           install missing tools, build, start a server, deploy and call a counter'
	@echo 'make demo-stop      stop that server'
	@echo 'make cluster        the same with three hosts, a router and a gateway (OPRC_HOSTS=4 adds one)'
	@echo 'make cluster-stop   stop that cluster'
	@echo 'make board          run the main example, a kanban board with sign-in, until Ctrl-C'
	@echo 'make test           build, and run the quick suite: unit, crate, end-to-end and three cluster tests'
	@echo 'make test-all       run all tests: also browsers, guest languages, S3, the guide, more clusters, fuzzing'
	@echo 'make fuzz           give random input to every parser of outside bytes, for a minute each'
	@echo 'make simulate       run 10,000 simulated clusters with random faults'
	@echo 'make soak           run all kinds of work in one cluster for an hour, among random faults (OPRC_SOAK_SECONDS=300)'
	@echo 'make upgrade-test   upgrade a cluster of each release under that load, go back, and finalise'
	@echo 'make old-programs   run the tutorials and examples of the last release with this source'
	@echo 'make build          build target/oprc'
	@echo 'make dist           build a release in target/dist: archive, npm packages, wheels, crate, content of the container image'
	@echo 'make image          build the container image oprc with Docker or podman, also on macOS'
	@echo 'make guests         build the guest examples into target/guests/'
	@echo 'make bench          print the processor time of each stage of a call, beside the least that it can be'
	@echo 'make bench-compare  compare oprc with etcd, workerd, Restate, Rivet and PostgreSQL, if they are installed'
	@echo 'make bench-conduit  compare the queries of the example conduit with PostgreSQL (ARGS=20000 users)'
	@echo 'make lint           check the format, lints and types of all languages'
	@echo 'make fmt            format all languages'
	@echo 'make docs           build the documentation site, with the API references of the SDKs, in target/site'
	@echo 'make cli-reference  generate docs/reference/cli.md'
	@echo 'make fixture        write the fixture of this version, which later builds must be able to use'
	@echo 'make formats        generate the lists in formats/: all that oprc stores, sends and accepts'
	@echo 'make deny           check licences, sources and known vulnerabilities of dependencies'
	@echo 'make openapi-check  validate the OpenAPI documents, and send the requests that they describe'
	@echo 'make proto-check    lint the gRPC interface, and compare it with the last release'
	@echo 'make ci             run the checks before a merge: lints, quick and merge suite, one share of the long suite'

setup:
	@scripts/setup

build: setup
	@scripts/build

guests: setup
	@scripts/guests

demo:
	@scripts/demo

demo-stop:
	@scripts/demo stop

board:
	@scripts/board

cluster:
	@scripts/cluster

cluster-stop:
	@scripts/cluster stop

test:
	@scripts/test

test-all:
	@scripts/test --all

fuzz: setup
	@scripts/fuzz

simulate: setup
	@scripts/simulate --runs 10000

soak:
	@scripts/soak

upgrade-test:
	@scripts/upgrade-test

old-programs:
	@scripts/old-programs

lint: setup
	@scripts/lint

fmt:
	@scripts/lint --format

dist: setup
	@scripts/dist

image:
	@scripts/image

bench: ARGS = ladder
bench bench-compare: setup guests
	@scripts/build --config scripts/optimised.toml --bin floor --bin oprc-bench
	@tests/bench/compare $(ARGS)

bench-conduit: setup
	@scripts/build --config scripts/optimised.toml
	@tests/bench/conduit/run $(ARGS)

docs:
	@scripts/docs

cli-reference:
	@OPRC_UPDATE_REFERENCE=1 scripts/test --bins reference_page

fixture: setup
	@scripts/write-fixture

formats:
	@OPRC_UPDATE_FORMATS=1 scripts/test --bins formats_tests::
	@OPRC_UPDATE_FORMATS=1 scripts/test --test architecture formats::

deny: setup
	@scripts/deny

openapi-check: setup
	@scripts/openapi-check

proto-check:
	@scripts/proto-check

ci:
	@.ci/run

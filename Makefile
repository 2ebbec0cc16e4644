# `make help` lists the targets. `make verify` only checks, and `make fix` changes files. .ci/run lists what CI runs.
.PHONY: help debug-build demo demo-locks demo-store demo-sites experiments docs build package release test-package test-release test-crates fix
.PHONY: check test test-core test-changed coverage test-integrations test-quic test-clients soak soak-tests soak-consensus soak-models soak-store soak-troubles fuzz
.PHONY: verify check-format check-clippy check-features check-docs check-api check-examples check-python check-loads check-portable check-fuzz check-bench check-dependencies check-workflows
.PHONY: test-agent test-disks test-essential test-machine test-suites test-packaging previous-release
.PHONY: soak-year bench bench-figures reconcile predict results results-store

export CARGO ?= cargo
# Without MAKEFLAGS, cargo does not look for the job server of make.
TEST = env -u MAKEFLAGS -u MFLAGS $(CARGO) test --locked --no-fail-fast

# The compiler's allocator takes huge pages only if it is asked, and they spare it many page faults.
ifneq ($(wildcard /sys/kernel/mm/transparent_hugepage),)
COMPILING = debug-build build test test-core test-changed test-quic previous-release
$(COMPILING) check-%: export MALLOC_CONF ?= thp:always,metadata_thp:always
endif

# With the features of the tests, `make test` finds the dependencies built.
debug-build:
	@test -e target/debug/tidings || echo "The first build takes about five minutes on two cores."
	$(CARGO) build --locked -p tidings-agent -p tidings-features --features tidings-features/agent

demo: debug-build           ## builds target/debug/tidings, and runs five agents: a key spreads, a node dies and returns
	./target/debug/tidings demo

help:                       ## lists these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-18s %s\n", $$1, $$2 }' Makefile
	@./bench/run --names | awk -F '  +' '{ printf "%-18s %s\n", "bench-" $$1, $$2 }'

demo-locks: debug-build     ## three voters and three contenders: a lock outlives the leader and passes on
	./target/debug/tidings demo --locks

demo-store: debug-build     ## four members of the store: one is killed, writes go on, and it catches up
	./target/debug/tidings demo --store

demo-sites: debug-build     ## three sites: one is killed, a query fails over, and kept keys stay readable
	./target/debug/tidings demo --sites

experiments: debug-build    ## the classic failures of gossip in the simulator, each without and with its remedy
	@for name in long-partition amplification gc-pauses hot-key clock-skew seed-nodes; do \
		echo; echo "$$ tidings sim run $$name"; ./target/debug/tidings sim run $$name || exit; \
	done
	@echo; echo "For more, run ./target/debug/tidings sim run, and read docs/concepts/how-gossip-works.md."

docs:                       ## the manual as a book with search: target/book/index.html (needs micromamba)
	tools=$$(./.ci/install mdbook mdbook=0.5.2) && ./.ci/book "$$tools/bin/mdbook"

build:                      ## the optimised binary: target/release/tidings
	$(CARGO) build --release --locked -p tidings-agent

package:                    ## a static binary, a Debian package and an image archive in target/packages
	./packaging/build

release:                    ## all files of a release, for x86_64 and aarch64, in target/releases
	./release/build

test-release:               ## checks those files, and runs the four demos with each program (needs qemu-user)
	./release/test

test-package: package       ## installs the package on three fresh Debian hosts (needs root)
	./packaging/test

test-crates:                ## the archives for crates.io, and the tutorial from an empty folder
	$(CARGO) package --locked -p tidings-proto -p tidings-files -p tidings-consensus -p tidings-store -p tidings
	./release/tutorial

check:                      ## formatting, layers and links, in seconds and without a build of the product
	$(TEST) --package tidings-tidy -- --quiet
	@if $(CARGO) fmt --version > /dev/null 2>&1 || [ -n "$$CI" ]; then $(MAKE) --no-print-directory check-format; \
		else echo "skipped: the check of the formatting needs rustfmt"; fi

test: check                 ## the tests of all crates, with few seeds and small sizes; THOROUGH=1 for those of CI
	./.ci/test
	cd .ci && CARGO_TERM_QUIET=true python3 -m unittest --quiet testing.test_selecting testing.test_features testing.test_running

test-core: check            ## only the tests of the gossip protocol and its simulator, in a fraction of that time
	./.ci/test --core

test-changed: check         ## only the tests that your uncommitted changes can affect, or those since BASE=COMMIT
	./.ci/test --since $(or $(BASE),HEAD)

coverage:                   ## which lines the tests reach, in target/coverage/html; ONLY="-p tidings-sim" for a part
	./.ci/coverage $(ONLY)

test-integrations: test-disks test-quic test-suites test-packaging ## all tests with real disks and the programs of others (needs root)

test-agent:
	$(CARGO) build --locked --profile test --workspace --bin tidings --example membership # as `make test` has built it

test-disks:
	$(TEST) --workspace --lib -- --ignored disk::tests::room # mounts a tmpfs and a loop device

test-essential: test-agent  ## only the suites that CI runs for each change (needs root)
	./tests/run --essential

test-suites: test-agent
	./tests/run

test-machine: $(if $(TIDINGS_BIN),,test-agent) ## systemd, power cuts and Docker in a virtual machine (needs root, but no KVM)
	./tests/run machine/systemd machine/power machine/docker

test-packaging: test-agent
	./packaging/test-names
	./packaging/test-build

previous-release:
	./tests/run --build

test-clients: test-integrations

# With the whole workspace, only quinn is added to what `make test` has built.
WITH_QUIC = --workspace --features tidings-quic/quinn

test-quic:                  ## the example of a transport over QUIC
	$(TEST) $(WITH_QUIC) --test quic

verify: check-format check-python check-clippy check-features check-docs check-api check-examples check-loads check-dependencies check-workflows ## checks formatting, lints, docs, licences and the API; changes no source

check-format:
	$(CARGO) fmt --all --check

check-python:
	./.ci/python

# With tidings-features, these runs share one check of the core.
LIBRARY = -p tidings -p tidings-features --locked

check-features:
	for feature in consensus disk encryption serde sites store testing; do \
		$(CARGO) clippy $(LIBRARY) --no-default-features --features $$feature -- -D warnings || exit; \
	done

check-clippy:
	$(CARGO) clippy -p tidings --locked --no-default-features -- -D warnings
	$(CARGO) clippy $(LIBRARY) --all-targets -- -D warnings # with the API as users see it
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	$(CARGO) clippy $(WITH_QUIC) --example quic --test quic --locked -- -D warnings

check-docs:
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(LIBRARY) -p tidings-proto --no-deps --features consensus,serde,sites,store,testing

check-api:                  ## the rules for the public API, and that it has what the previous release offered
	./release/api
	./release/promised.py

check-examples:             ## compiles the examples of the previous release
	./release/examples.py

check-loads:                ## compiles the programs that the benchmarks give to rustc
	for program in consensus/load store/load sessions/preload discovery/main; do \
		rustc --edition 2024 --emit=metadata --out-dir target/check-loads bench/$$program.rs || exit; \
	done

# These are projects of their own. With the dev profile of the workspace, they reuse many of its dependencies.
SAME_PROFILE = debug=false incremental=false codegen-units=1 debug-assertions=false package.\"*\".overflow-checks=false package.tokio.opt-level=1
CHECK_PROJECT = $(CARGO) check --locked --target-dir target $(SAME_PROFILE:%=--config=profile.dev.%) --manifest-path

check-fuzz:                 ## compiles the fuzz targets
	$(CHECK_PROJECT) fuzz/Cargo.toml --no-default-features

check-bench:                ## compiles the crates in bench/
	./bench/state/fetch
	for crate in core engine service simulator state; do $(CHECK_PROJECT) bench/$$crate/Cargo.toml --all-features || exit; done

check-dependencies:         ## the licences, sources and advisories of the dependencies, by deny.toml
	./.ci/dependencies

check-workflows:
	tools=$$(./.ci/install actionlint actionlint=1.7.12) && "$$tools/bin/actionlint"

check-portable:             ## `cargo check` for macOS and Windows
	./.ci/portable

fix:                        ## formats and applies what clippy can
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

bench:                      ## compares real clusters of Serf and Tidings, in three to four hours (needs root, serf, nft)
	./bench/run full --only "$(ONLY)"

bench-figures: $(if $(TIDINGS_BIN),,build) ## measures all figures that the README and the manual cite, in about an hour (needs root)
	./bench/run-figures $(ONLY)

# `bench/run --names` lists the names, and `make help` does too.
bench-%:
	./bench/run --record $*

reconcile: build            ## measures each method of sync with 10^6 keys
	./target/release/tidings sim reconcile --page --keys 1000000 > bench/experiments/reconcile.md

predict: build              ## how long a key takes to reach 50 real agents, compared with `tidings plan`
	./bench/predict.py > bench/prediction.md

soak: soak-tests soak-models soak-store soak-consensus soak-troubles soak-year ## all long runs

soak-tests:                 ## the full counts: 10,000 nodes, 10^6 schedules, 100 kills
	SOAK=1 $(CARGO) test --workspace --locked -- --nocapture --test-threads 1 $$(./.ci/costly)

fuzz:                       ## runs each fuzz target under libFuzzer for SECONDS=60; ONLY="node entry" selects some
	./fuzz/run $(or $(SECONDS),60) $(ONLY)

soak-models:                ## checks the design of ordered commands and of majorities with Spin, which it installs
	./models/run

soak-consensus: $(if $(TIDINGS_BIN),,build) ## real voters are replaced twice over; Nomad and OpenTofu lose their leader (needs root)
	TIDINGS_BIN=$(or $(TIDINGS_BIN),target/release/tidings) ./tests/locks/run replacing nomad opentofu

soak-store: $(if $(TIDINGS_BIN),,build) ## fifteen minutes of faults for five agents with a store (needs root); SECONDS=60 for less
	TIDINGS_BIN=$(or $(TIDINGS_BIN),target/release/tidings) ./tests/store/run faults $(if $(SECONDS),--seconds $(SECONDS))

soak-troubles: $(if $(TIDINGS_BIN),,build) ## the verdict, the alerts and the advice in each kind of trouble (needs root); ONLY="NAME..." selects some
	TIDINGS_BIN=$(or $(TIDINGS_BIN),target/release/tidings) ./tests/monitoring/run troubles $(ONLY)

soak-year: $(if $(TIDINGS_BIN),,build) ## the playbook takes a cluster through new hosts, secrets, authorities and restores (needs root)
	TIDINGS_BIN=$(or $(TIDINGS_BIN),target/release/tidings) ./tests/run guides/ansible-faults guides/year

results-store:              ## what hints, read repair and Merkle repair each contribute
	$(CARGO) test --workspace --locked --test scenarios -- --ignored write_the_page

results: build              ## regenerates bench/experiments for all papers and questions
	./target/release/tidings sim results --out bench/experiments

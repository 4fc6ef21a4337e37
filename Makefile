# What a person needs: run, test, bench, lint, demo. Everything else is cargo.
# `make setup` is part of each of them: it installs the system packages that are missing and
# puts RocksDB into a cache outside the clone.

CARGO ?= cargo
SHELL := /bin/bash

# The program that is measured: by default the one of the Debian package. With PROGRAM=path, that file is taken as it is.
PROGRAM ?= target/package/unpacked/usr/bin/portolan
# Runs the process tests whose names follow, one at a time. `make test` or `make test-hosts` runs each of them too, in a shorter form.
LONG = .ci/nextest run --workspace --locked --test all --profile long --no-capture
# The same against the measured program, with the limits on time that `make test` only prints.
MEASURED = PORTOLAN_BENCHMARK=1 PORTOLAN_TEST_BINARY="$(abspath $(PROGRAM))" $(LONG)
# Runs a test that simulates many hosts or members, with their code optimized.
SIMULATED = $(CARGO) test --locked --config benches/simulations.toml
# The parts of `make machines`. tests/hosts/traffic explains them; the last two need machines of their own.
PARTS ?= refusal switch backup rate port mtu reboot removal upgrade tutorial
TRAFFIC_PARTS = $(filter-out upgrade tutorial,$(PARTS))

.PHONY: run package release test-release image test test-hosts bench lint fmt docs site demo crash failpoints burst schedule partition resize rolling encryption
.PHONY: anywhere databases failover-speed large-snapshot slow-machines datacenters kubernetes etcd-parity zookeeper-parity routines machines timing screenshots backup-speed volume-speed files-speed compose-parity balance-speed compose-speed update-speed pressure containers network-speed network-steps network-parity network-scale pool simulate fuzz jepsen jepsen-planted power setup build clean help

help: ## these lines
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 10

setup: ## system packages, RocksDB archive, .cargo/config.toml
	@.ci/setup

build: setup ## the release program, target/release/portolan
	$(CARGO) build --release --locked

.PHONY: client client-macos
client: ## the program for laptops, without the server: target/client/portolan
	$(CARGO) build --locked --profile client -p portolan-cli-client
	cd "$${CARGO_TARGET_DIR:-target}/client" && install portolan-client portolan

# The setting skips the build script of ring, whose C code needs Apple's headers.
client-macos: ## `cargo check` of the client for macOS, after `rustup target add aarch64-apple-darwin`
	$(CARGO) check --locked -p portolan-cli-client --target aarch64-apple-darwin \
		--config 'target.aarch64-apple-darwin.ring_core_0_17_14_.rustc-link-lib=[]'

package: build ## Debian packages in target/package
	.ci/package

.PHONY: program performance
ifeq ($(origin PROGRAM),file)
program: build
	packages=$$(.ci/package) && dpkg-deb --extract "$$(head -n 1 <<<"$$packages")" target/package/unpacked
else
program: setup
	@test -f "$(PROGRAM)" -a -x "$(PROGRAM)" || { echo "PROGRAM=$(PROGRAM): there is no such program" >&2; exit 1; }
endif

release: setup ## deb, rpm and tar for amd64 and arm64 and for older systems, in target/dist: PROFILE
	.ci/release

test-release: setup ## the files of `make release` on Debian 11 and 13, with rpm, and for arm64 under qemu, as root: SYSTEMS
	tests/hosts/engines get
	tests/hosts/release $(SYSTEMS)

image: build ## a container image for `docker load`, in target/package
	.ci/image

# With the examples, cargo chooses the features that the tests have, so `make test` goes on with this build.
run: setup ## one server with temporary data on loopback: HTTP 8500, DNS 8600
	@.ci/dependencies --cached
	.ci/progress $(CARGO) build --locked --workspace --bin portolan --examples
	target/debug/portolan agent --dev

test: setup ## the linters, and all tests that need no root
	.ci/test

test-hosts: setup ## the other tests, as root: network namespaces, Docker Engines, virtual machines
	.ci/test hosts

lint: setup ## shellcheck, formatting, clippy and documentation, changing nothing
	.ci/shellcheck
	.ci/dependencies
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	RUSTDOCFLAGS=-Dwarnings $(CARGO) doc --workspace --no-deps --locked

fmt: ## formats the code
	$(CARGO) fmt --all

docs: setup ## the generated parts of the pages below docs/
	UPDATE_DOCS=1 $(CARGO) test --workspace --locked --test all -- docs:: chart::

site: ## the manual with search and checked links, in target/site
	.ci/site

demo: build ## three nodes, containers with checks, a leader killed, DNS before and after
	.ci/demo target/release/portolan

crash: setup ## 200 rounds of kill -9 under a writing load, replicas compared
	PORTOLAN_CRASH_ROUNDS=$${ROUNDS:-200} $(LONG) crash::

pressure: program ## busy clients, and how long all others wait: CASES
	tests/peers/pressure "$(PROGRAM)" $(CASES)

failpoints: setup ## three servers die at each point in the code, one after another, under a load: POINTS
	PORTOLAN_FAILPOINT=$${POINTS:-all} $(LONG) failpoints::

burst: program ## 5,000 registrations at once, 10,000 idle reads; the real Consul beside
	.ci/peers
	PORTOLAN_BURST_SERVICES=5000 PORTOLAN_IDLE_READS=10000 $(MEASURED) load::

schedule: program ## 1,000 simulated hosts, three real servers, ten projects of 5,000 containers, and autoscaling: SIZE, CONTAINERS, PROJECTS
	PORTOLAN_SCHEDULE_HOSTS=$${SIZE:-1000} PORTOLAN_SCHEDULE_CONTAINERS=$${CONTAINERS:-5000} \
	PORTOLAN_SCHEDULE_PROJECTS=$${PROJECTS:-10} PORTOLAN_SCHEDULE_IDLE_SECONDS=30 PORTOLAN_SCHEDULE_BACK=1 \
	PORTOLAN_TEST_BINARY="$(abspath $(PROGRAM))" $(SIMULATED) --workspace --test all secure::scale:: -- --nocapture --test-threads=1

timing: program ## the limits on time of registrations, failovers, sessions and failure detection
	$(MEASURED) -E 'test(/^(api::(blocking|docker_store)|cluster|containers|identity|pool)::/)'

partition: program ## five servers in network namespaces, every cut three times
	PORTOLAN_PARTITION_ROUNDS=$${ROUNDS:-3} $(MEASURED) $@::

slow-machines: program ## idle elections and failovers by round trip and sync time; Consul and etcd beside
	.ci/peers
	$(MEASURED) slow_machines::

large-snapshot: program ## the time and the memory to save and restore a large store: MB
	PORTOLAN_SNAPSHOT_MB=$${MB:-3000} $(MEASURED) large_snapshot::a_large

datacenters: program ## three sites with delay, loss and NAT: remote reads, failovers, and local reads while a link is cut
	$(MEASURED) datacenters::distance::

resize: program ## one server to five to three under 1,000 writes a second and more
	PORTOLAN_RESIZE_WRITERS=$${WRITERS:-64} $(MEASURED) $@::

rolling: program ## three servers restarted and replaced one at a time, three times, under load
	PORTOLAN_ROLLING_ROUNDS=$${ROUNDS:-3} $(MEASURED) $@::

.PHONY: soak
soak: program ## three protocols, 1,000 watchers and a leader killed every five minutes: lost writes, memory: MINUTES, RATE
	PORTOLAN_SOAK_MINUTES=$${MINUTES:-60} PORTOLAN_SOAK_RATE=$${RATE:-240} $(MEASURED) $@::run::

containers: program ## all scenarios on Docker hosts at length and with their limits on time; then 5,000 simulated containers
	.ci/peers --all
	OUTAGE=60 STEPS=100 PORTOLAN_CONTAINERS=$${CONTAINERS:-5000} $(MEASURED) docker_hosts:: scripts::hosts:: containers::five_hundred

.PHONY: over-ssh
over-ssh: program ## the setup of hosts from a laptop through an operator's mistakes, and an upgrade under load: SUITE
	tests/hosts/engines get
	tests/hosts/debian get
	tests/hosts/setup "$(PROGRAM)"
	$(if $(filter bullseye,$(SUITE)),,PART=upgrade tests/hosts/setup "$(PROGRAM)")

machines: program ## virtual machines with Debian's kernel: encryption between hosts, an upgrade, the tutorial: PARTS, ROUNDS
	.ci/peers --all
	$(if $(TRAFFIC_PARTS),PORTOLAN_BENCHMARK=1 PARTS='$(TRAFFIC_PARTS)' tests/hosts/traffic "$(PROGRAM)")
	$(if $(filter upgrade,$(PARTS)),PARTS=upgrade tests/hosts/traffic "$(PROGRAM)")
	$(if $(filter tutorial,$(PARTS)),KIND=machines tests/hosts/tutorial "$(PROGRAM)")

screenshots: setup ## the pictures in docs/images, from three Docker hosts and Chromium; those of all pages in target/screenshots
	.ci/peers --all
	mkdir -p target/screenshots
	PORTOLAN_SCREENSHOTS="$(CURDIR)/target/screenshots" $(LONG) compose::web::
	cp target/screenshots/{overview-light,overview-phone,container-dark,project-light}.png docs/images/

compose-speed: program ## `compose up` beside Docker Compose, and how soon the copies of a dead host run elsewhere: ROUNDS
	tests/hosts/engines get
	.ci/peers
	PORTOLAN_BENCHMARK=1 tests/hosts/compose "$(PROGRAM)"
	$(MEASURED) the_copies_of_a_dead_host

balance-speed: setup ## the address of a service beside that of its copy, also among 1,000 services: ROUNDS
	BALANCE_ROUNDS=$${ROUNDS:-100} $(CARGO) test --workspace --locked --lib among_a_thousand -- --nocapture

update-speed: program ## an update of ten copies, and the last failed request after a power cut: ROUNDS
	tests/hosts/engines get
	PORTOLAN_UPDATE_ROUNDS=$${ROUNDS:-3} $(MEASURED) compose::updates compose::addresses

databases: program ## PostgreSQL of examples/ in random faults, then Redis and MinIO, and whether a write is lost: FAULTS, SEED
	tests/hosts/engines get
	tests/hosts/database "$(PROGRAM)"
	EXAMPLE=redis FAULTS='power_cut update' tests/hosts/database "$(PROGRAM)"
	EXAMPLE=minio FAULTS='power_cut update' tests/hosts/database "$(PROGRAM)"

anywhere: program ## hosts behind NAT, at home and with only IPv6, also with new addresses, firewalls and a lost relay: PARTS
	tests/hosts/engines get
	tests/hosts/anywhere "$(PROGRAM)"

failover-speed: program ## how long writes to PostgreSQL pause in an update and after a power cut, also with Patroni's shortest timeouts
	tests/hosts/engines get
	PORTOLAN_BENCHMARK=1 FAULTS='update power_cut update power_cut update power_cut' tests/hosts/database "$(PROGRAM)"
	PORTOLAN_BENCHMARK=1 FAULTS='power_cut power_cut' TIMEOUTS='20 1 3' tests/hosts/database "$(PROGRAM)"
	PORTOLAN_BENCHMARK=1 FAULTS='power_cut power_cut' TIMEOUTS='7 1 3' tests/hosts/database "$(PROGRAM)"

volume-speed: program ## a PostgreSQL volume backed up, restored and moved beside `tar | nc`, with power cuts: MB, CUTS
	tests/hosts/engines get
	PORTOLAN_VOLUME_MB=$${MB:-1000} PORTOLAN_VOLUME_CUTS=$${CUTS:-12} $(MEASURED) compose::volumes

backup-speed: program ## backups of PostgreSQL beside restic, their restores, and faults: MB, BACKUPS; PORTOLAN_REFLINKS=1 for XFS
	.ci/peers --all
	PORTOLAN_BACKUP_MB=$${MB:-1000} PORTOLAN_BACKUPS=$${BACKUPS:-20} PORTOLAN_BACKUP_CUTS=1 $(MEASURED) compose::bucket

files-speed: program ## a folder on its way to two more hosts beside `tar | nc`, and `up` with and without an edit: FILES
	tests/hosts/engines get
	PORTOLAN_FILES=$${FILES:-20000} $(MEASURED) compose::files

.PHONY: dry-run-speed
dry-run-speed: program ## `up --dry-run` for chains of 500 and of 2,000 services: ROUNDS
	tests/hosts/engines get
	tests/hosts/dry-run "$(PROGRAM)"

compose-parity: program ## random steps with Docker Compose on one host and on three of ours, and whether any result differs: STEPS, SEED
	tests/hosts/engines get
	.ci/peers
	PORTOLAN_PARITY_STEPS=$${STEPS:-2000} PORTOLAN_PARITY_SEED=$${SEED:-1} $(MEASURED) compose::parity

network-speed: program ## the network between containers on two hosts; Docker's overlay and the plain link beside: ROUNDS
	tests/hosts/engines get
	.ci/peers
	PORTOLAN_BENCHMARK=1 tests/hosts/speed "$(PROGRAM)"

network-steps: program ## random steps on three hosts with Docker, and whether any host differs at the end: STEPS, SEED
	tests/hosts/engines get
	STEPS=$${STEPS:-1000} tests/hosts/drift "$(PROGRAM)"

network-parity: program ## random operations of Docker on bridges and on networks over three hosts, and whether containers see a difference: STEPS, SEED
	tests/hosts/engines get
	.ci/peers
	tests/hosts/parity "$(PROGRAM)"

network-scale: program ## 200 hosts with simulated containers: what agents cost, how soon all know a new container: SIZE, CONTAINERS, ROUNDS
	PORTOLAN_BENCHMARK=1 tests/hosts/scale "$(PROGRAM)"

kubernetes: program ## the API server and all controllers of Kubernetes on three servers, whose leader is killed: OBJECTS
	tests/peers/get --clients
	OBJECTS=$${OBJECTS:-500} CONTROLLERS='*' $(MEASURED) etcd::clients::kubernetes::

etcd-parity: program ## random requests to the real etcd and to our servers, and whether any answer differs: STEPS, SEED
	.ci/peers
	PORTOLAN_PARITY_STEPS=$${STEPS:-20000} PORTOLAN_PARITY_SEED=$${SEED:-1} $(MEASURED) etcd::differential::

zookeeper-parity: program ## random requests to the real ZooKeeper and to our servers, and whether any answer or event differs: STEPS, SEED
	tests/peers/get --clients
	PORTOLAN_PARITY_STEPS=$${STEPS:-50000} PORTOLAN_PARITY_SEED=$${SEED:-1} $(MEASURED) zookeeper::differential::

routines: program ## operators' routines in a random order, on members of etcd and of ZooKeeper: ROUNDS, SEED
	tests/peers/get --clients
	PORTOLAN_ROUTINES_ROUNDS=$${ROUNDS:-10} PORTOLAN_ROUTINES_SEED=$${SEED:-1} $(MEASURED) routines::

encryption: program ## five nodes under a key that changes every 10 s, for five minutes
	.ci/peers
	PORTOLAN_ROTATION_SECONDS=$${DURATION:-300} $(MEASURED) $@::

pool: setup ## simulated pools of 1,000 and of 5,000 members: up to 18 minutes for each, 6 GB
	PORTOLAN_POOL_MEMBERS=$${MEMBERS:-1000,5000} PORTOLAN_POOL_LOSS=$${LOSS:-0,10,100} \
	$(SIMULATED) -p portolan-gossip --lib sim::the_dead -- --nocapture

# openraft's own validation takes more than a third of a seed's time; the seeds of `make test` keep it.
simulate: setup ## servers on simulated disks and networks, from seeds: FROM, SEEDS, JOBS
	$(CARGO) build --locked --profile sim -p portolan-sim \
		--config profile.sim.package.validit.debug-assertions=false
	target/sim/portolan-sim run --from $${FROM:-1} --seeds $${SEEDS:-20000} --jobs $${JOBS:-2}

fuzz: setup ## every parser of untrusted input under libFuzzer: TARGET, SECONDS for each
	CARGO="$(CARGO)" .ci/fuzz $(or $(SECONDS),15) $(TARGET)

jepsen: build ## the harness at length: calibration on the real peers, power cuts, a soak of MINUTES
	.ci/peers
	$(CARGO) build --release --locked -p portolan-jepsen
	target/release/portolan-jepsen calibrate
	$(MAKE) power
	target/release/portolan-jepsen soak --ledger $${LEDGER:-target/ledger.jsonl} --minutes $${MINUTES:-60}

power: build ## 100 power cuts of one server, and 100 of three
	$(CARGO) build --release --locked -p portolan-jepsen
	target/release/portolan-jepsen power --target ours --nodes 1 --cuts $${CUTS:-100} --mode mixed
	target/release/portolan-jepsen power --target ours --nodes 3 --cuts $${CUTS:-100} --mode mixed

jepsen-planted: setup ## every planted bug: what found it, and after how many seeds
	.ci/planted

bench: program ## side by side with the real Consul, etcd and ZooKeeper: throughput, latency, memory: BENCH, PROGRAM
	$(CARGO) build --release --locked -p portolan-bench
	.ci/peers
	$(if $(filter --etcd-api,$(BENCH)),-tests/peers/etcd-benchmark)
	target/release/portolan-bench --ours "$(PROGRAM)" $(BENCH)

performance: program ## the commands behind all tables of docs/performance.md, with their output in target/performance: PARTS, PROGRAM
	benches/performance "$(PROGRAM)"

clean: ## build results; the RocksDB cache stays
	$(CARGO) clean

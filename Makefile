# The front door: every command that a developer or a user of a checkout needs.
PYTHON ?= python3
VENV   ?= .venv
BIN    := $(VENV)/bin
STAMP  := $(VENV)/.installed
COMPILED := build/compiled
# argparse wraps usage lines to COLUMNS.
SPHINX := COLUMNS=72 $(BIN)/sphinx-build --quiet --fail-on-warning --doctree-dir build/docs/doctrees
FRESH  ?= --fresh-env

MINUTES ?=
BUILD   ?=
CLUSTER ?= tests/cluster
NODES   ?= 5
TRANSPORT ?= knet
UPSTREAM ?= 0
INPUTS  ?= 200000
SEED    ?=
MODULE  ?=
SECONDS ?= 1800
ONLY    ?=

# Where it is set, every start would compile all modules, and every run of pytest all tests.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help setup demo lab test extensive pythons compiled lint types imports docs man check interop packages release-check incidents changes monitoring chaos soak replication compare reconfigure bounds fuzz mutate bench failover deb wheel format clean diagnosis

help:  ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 15

setup: $(STAMP)  ## a virtual environment with everything in it

$(STAMP): pyproject.toml
	test -x $(BIN)/pip || $(PYTHON) -m venv $(VENV)  # another Python would corrupt an existing one
	$(BIN)/pip install --quiet --disable-pip-version-check --editable '.[dev]'
	touch $@

demo: $(STAMP)  ## three daemons on this machine: a ring forms, orders messages, loses a node and takes it back
	$(BIN)/python -m demo

lab: $(STAMP)  ## three daemons on this machine for your own programs, until you stop them
	$(BIN)/python -m corosynclab

test: $(STAMP)  ## the tests for every day, of every kind but interop; needs no root (under 3 minutes on two idle cores)
	$(BIN)/python -m pytest -m 'not extensive' --numprocesses 3 tests/unit tests/simulation tests/fuzz
	$(BIN)/python -m pytest -m 'not extensive' --numprocesses 4 --dist loadfile tests/cluster

extensive: $(STAMP)  ## the tests that make test leaves out because they take long
	$(BIN)/python -m pytest -m extensive --numprocesses 3 tests/unit tests/simulation tests/fuzz
	$(if $(CLUSTER),$(BIN)/python -m pytest -m extensive --numprocesses 4 --dist loadfile $(CLUSTER))

pythons: $(STAMP)  ## the unit tests on the other supported versions of Python, which must be installed
	.ci/pythons $(VENV)

compiled: $(COMPILED)  ## the hot modules as C do what the pure ones do: same simulated runs, same unit and cluster tests
	.ci/compiled $(VENV) $(COMPILED)

# What it holds is imported only by those who name this folder.
$(COMPILED): $(STAMP) setup.py $(shell find corosync* coroipc lib* -name '*.py')
	rm -rf build
	COROSYNCD_COMPILE=1 $(BIN)/pip install --quiet --disable-pip-version-check --no-build-isolation --no-deps --target $@ .
	touch $@

lint: $(STAMP)  ## ruff: style and common mistakes
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(STAMP)  ## mypy --strict
	$(BIN)/mypy

imports: $(STAMP)  ## who may import whom
	$(BIN)/lint-imports

docs: $(STAMP)  ## the manual, in build/docs/html; FRESH= rebuilds only the changed pages
	$(SPHINX) $(FRESH) --builder html docs build/docs/html
	$(SPHINX) --builder man docs build/docs/man
	@diff -ruw corosyncctl/data/man build/docs/man || { echo 'The man pages are out of date: run make man.'; exit 1; }

man: $(STAMP)  ## regenerate the committed man pages
	$(SPHINX) $(FRESH) --builder man docs corosyncctl/data/man

check: lint types imports docs test extensive  ## everything that needs neither root nor packages

interop: $(STAMP)  ## against the distribution's corosync: needs root, iproute2 and corosync (see tests/interop)
	$(BIN)/python -m pytest -m 'not extensive' --numprocesses 4 --dist loadfile --no-loadscope-reorder tests/interop --ignore tests/interop/test_compare.py  # they mostly wait for timers
	$(BIN)/python -m pytest tests/interop/test_compare.py  # alone, because it runs nine rings

packages: $(STAMP)  ## the compiled Debian package on booted Debian 12 and 13: two steps of release-check
	$(BIN)/python -m tests.release debian12 debian13

release-check: $(STAMP)  ## what is too slow for CI; needs root, and names what else it needs: ONLY="upgrade musl" selects steps
	$(BIN)/python -m tests.release $(ONLY)

incidents: $(STAMP)  ## sixteen staged incidents, diagnosed by status, explain and doctor: needs what interop needs, and iputils-ping
	$(BIN)/python -m pytest --numprocesses 2 tests/interop/test_incidents.py

changes: $(STAMP)  ## setup, node, link, device and config sync under traffic, also killed halfway, then at random under faults: STEPS=200 SEED=1; needs what interop needs, and openssh-server
	$(BIN)/python -m pytest tests/interop/test_cluster_changes.py tests/interop/test_device_commands.py
	$(BIN)/python -m tests.changes --steps $(or $(STEPS),200) --seed $(or $(SEED),1)

diagnosis: $(STAMP)  ## every view of every node on drawn incidents and healthy clusters: SCENARIOS=100 HEALTHY=20 SEED=1 JOBS=3; needs what compare needs, and iputils-ping
	$(BIN)/python -m pytest tests/diagnosis
	$(BIN)/python -m tests.diagnosis --count $(or $(SCENARIOS),100) --healthy $(or $(HEALTHY),20) --seed $(or $(SEED),1) --jobs $(or $(JOBS),3)

monitoring: $(STAMP)  ## alert rules, dashboard and live page: needs what interop needs, prometheus and chromium
	$(BIN)/python -m pytest tests/interop/test_prometheus.py tests/interop/test_page.py

chaos: $(STAMP)  ## real daemons under random faults, judged by checkers: MINUTES=30 NODES=5 UPSTREAM=0 TRANSPORT=knet SEED=; needs what interop needs
	$(BIN)/python -m tests.chaos --minutes $(or $(MINUTES),30) --corosyncd $(NODES) --upstream $(UPSTREAM) --transport $(TRANSPORT) $(if $(SEED),--seed $(SEED))

soak: $(STAMP)  ## five encrypted nodes under load, packet loss and kills: MINUTES=60 SEED=1 BUILD= (e.g. build/compiled); needs what interop needs
	$(BIN)/python -m tests.chaos.soak --minutes $(or $(MINUTES),60) --seed $(or $(SEED),1) $(if $(BUILD),--build $(BUILD))

replication: $(STAMP)  ## the replicated dictionary: 2,000 simulated seeds, then a mixed ring under faults: MINUTES=10; needs what interop needs
	$(BIN)/python -m tests.replication.model
	$(BIN)/python -m tests.replication --seeds 2000
	$(BIN)/python -m tests.replication.chaos --minutes $(or $(MINUTES),10)

compare: $(STAMP)  ## the same generated scenarios on corosyncd, upstream and mixed rings; fails where corosyncd does worse: SCENARIOS=200 SEED=1 JOBS=3; needs what interop needs
	$(BIN)/python -m tests.compare --scenarios $(or $(SCENARIOS),200) --seed $(or $(SEED),1) --jobs $(or $(JOBS),3)

reconfigure: $(STAMP)  ## the same random reloads on corosyncd, upstream and mixed rings, compared: STEPS=300 SEED=1; needs what interop needs
	$(BIN)/python -m pytest -m extensive tests/interop/test_reconfiguration.py
	$(BIN)/python -m tests.reconfigure.differential --steps $(or $(STEPS),300) --seed $(or $(SEED),1)

bounds: $(STAMP)  ## two real nodes with each numeric setting at its bounds; needs what interop needs
	$(BIN)/python -m tests.reconfigure.bounds

fuzz: $(STAMP)  ## hostile input for everything that decodes: INPUTS=200000 SEED=1; coverage-guided as well where atheris is installed
	$(BIN)/python -m tests.fuzz --inputs $(INPUTS) --seed $(or $(SEED),1)

mutate: $(STAMP)  ## change the code at random places, and list the changes that no unit test notices: MODULE=corosyncd/totem SECONDS=1800 SEED=1
	$(BIN)/python -m tests.mutation --module '$(MODULE)' --seconds $(SECONDS) --seed $(or $(SEED),1)

bench: $(COMPILED)  ## clusters of corosyncd, pure and compiled, and of Corosync in turn, same C programs: needs what interop needs, and gcc
	$(BIN)/python -m bench --compiled $(COMPILED) --rings udpu knet encrypted wide
	$(BIN)/python -m bench --compiled $(COMPILED) --rings encrypted --sched-rr auto
	$(BIN)/python -m bench --compiled $(COMPILED) --rings encrypted --sched-rr yes
	$(BIN)/python -m bench.packet_loss --compiled $(COMPILED)
	$(BIN)/python -m bench.cluster_size --compiled $(COMPILED)
	$(BIN)/python -m bench.cluster_size --compiled $(COMPILED) --sizes 32 --sched-rr auto
	$(BIN)/python -m bench.pacemaker --compiled $(COMPILED)

failover: $(STAMP)  ## kill daemons of corosyncd and of upstream in turn: how soon the others go on (about 15 minutes)
	$(BIN)/python -m bench.failover

deb:  ## in dist/: the source package and the compiled package for this Debian release; needs apt build-dep ./packaging
	packaging/debian/build

wheel: $(STAMP)  ## in dist/: a pure wheel, and a compiled one for each supported Python of this machine
	packaging/wheels $(VENV)

format: $(STAMP)  ## let ruff rewrite the layout
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

clean:  ## remove the virtual environment and caches
	rm -rf $(VENV) .pytest_cache .mypy_cache .ruff_cache .hypothesis build *.egg-info

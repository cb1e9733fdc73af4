# Needs only Python and make. uv installs the libraries, because it is several times as fast as pip: the uv on PATH, or
# else one that pip puts into the environment. `make UV= test` insists on pip.

VENV := .venv
BIN := $(VENV)/bin
# The stages of the environment: empty, with what a run needs, and with everything.
MADE := $(VENV)/.made
RUNS := $(VENV)/.runs
READY := $(VENV)/.ready

# The newest Python for which Ray, pymetis and pypowsybl have packages. On a machine with another one, uv fetches it.
PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?= $(shell sh tools/python.sh $(PYTHON_VERSION))
COMMA := ,
OWN_UV := $(BIN)/uv
UV ?= $(or $(filter-out %/$(OWN_UV),$(shell command -v uv 2>/dev/null)),$(OWN_UV))

# Putting pip into the environment takes seconds, so this is a script that does so when it is first called.
PIP := $(BIN)/pip
# The pip of the outer Python spares that, unless it is missing or older than 22.3.
OUTER_PYTHON = "$$($(BIN)/python -c 'import sys; print(sys._base_executable)')"
any_pip = { $(OUTER_PYTHON) -m pip --python $(BIN)/python $(1) 2>/dev/null || $(PIP) $(1); }
ifeq ($(UV),)
install_packages = $(PIP) install --quiet $(1)
else ifeq ($(UV),$(OWN_UV))
# uv reads no settings of pip. It gets pip's mirror; if it fails for lack of another setting, pip does the work.
MIRROR = $$($(call any_pip,config list) | sed -n "s/.*\.index-url='\(.*\)'/--default-index \1/p" | head -n 1)
install_packages = $(UV) pip install --quiet --python $(VENV) $(MIRROR) $(1) || $(PIP) install --quiet $(1)
else
install_packages = $(UV) pip install --quiet --python $(VENV) $(1)
endif

.PHONY: install run test lint docs protos bench-quick lowest lock clean
.DELETE_ON_ERROR:

# Runs and tests start many processes. Python compiles each module once for all of them.
unexport PYTHONDONTWRITEBYTECODE

# WITH="jupyterlab duckdb" adds packages that are not in the lock.
# Only this target compiles the libraries in advance. Runs and tests import a small part of them.
install: BYTECODE := --compile
install: $(READY)
ifneq ($(WITH),)
	@$(call install_packages,$(WITH:%='%'))
endif

# SCENARIO=FILE runs another scenario.
SCENARIO := examples/rts_gmlc/feeders.yaml
run: $(RUNS)
	$(BIN)/gridaccord run "$(SCENARIO)" $(if $(filter file,$(origin SCENARIO)),--strict)

# ALL=1 adds the slow and the heavy tests. Of large families of seeds, it runs CI's sample and one that the commit's hash
# draws, unless SEEDS=all.
# PART=2/6 with ALL=1 runs only the second of six parts of the cases that CI leaves out.
# SKIPPED=1 leaves out the tests that have passed the last time.
test: $(READY)
	$(BIN)/python -m pytest -n auto --durations 30 $(if $(ALL),,-m "not slow") $(if $(SEEDS),--all-seeds) $(if $(SKIPPED),--rest) \
	  $(if $(PART),--part $(PART))

lint: $(READY)
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python tools/generate_protos.py --check

docs: $(READY)
	$(BIN)/python -m sphinx --fail-on-warning --keep-going --nitpicky --quiet --doctree-dir build/doctrees docs build/docs
	@echo "build/docs/index.html"

protos: $(READY)
	$(BIN)/python tools/generate_protos.py
	$(BIN)/python tools/generate_layouts.py

bench-quick: $(READY)
	$(BIN)/python -m benchmarks.pglib --quick

# Clears and runs a small market with the lowest version of each library that pyproject.toml allows.
lowest: $(RUNS)
	rm -rf build/lowest
	$(OWN_UV) venv --quiet --python $(BIN)/python build/lowest
	$(OWN_UV) pip install --quiet --python build/lowest $(MIRROR) --resolution lowest-direct --editable .
	build/lowest/bin/gridaccord clear examples/five_buses/grid --check
	build/lowest/bin/gridaccord run examples/five_buses/day.yaml --output build/lowest/run

# Two locks with the same versions, for all systems: everything, and what a run needs. pip and uv read both.
# Hashes are of the files, so any mirror of PyPI serves them; sed drops what uv writes of the index it asked. An existing
# pin stays unless pyproject.toml excludes it; `make lock UPGRADE=--upgrade` takes the newest of everything.
COMPILE = $(or $(UV),uv) pip compile pyproject.toml --universal --python-version $(PYTHON_VERSION) --generate-hashes \
  --quiet --fork-strategy fewest --no-emit-index-url --no-emit-find-links --custom-compile-command "make lock"
lock:
	$(COMPILE) --extra test $(UPGRADE) --output-file requirements.lock
	cp requirements.lock requirements-run.lock
	$(COMPILE) --extra install --output-file requirements-run.lock
	sed -i.bak -E '/^ *(-i|--(extra-)?index-url|--find-links|--trusted-host)[ =]/d' *.lock && rm *.lock.bak

clean:
	rm -rf $(VENV) build dist *.egg-info .pytest_cache .ruff_cache .import_linter_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# The project itself is editable, so only a change of what it depends on makes the environment anew.
$(MADE): requirements-run.lock requirements.lock pyproject.toml .python-version
	@echo "creating the environment $(VENV)"
	@python=$$("$(PYTHON)" -c 'import sys; print(sys._base_executable)' 2>/dev/null) && \
	  "$$python" -c 'import sys; sys.exit(sys.version_info < ($(subst .,$(COMMA),$(PYTHON_VERSION))))' || \
	  { echo "GridAccord needs Python $(PYTHON_VERSION); install it, or name it with 'make PYTHON=...'" >&2; exit 1; }; \
	  rm -rf $(VENV) && \
	  $(if $(filter-out $(OWN_UV),$(UV)),$(UV) venv --quiet --python "$$python","$$python" -m venv --without-pip) $(VENV)
	@cp tools/pip.sh $(PIP) && chmod +x $(PIP) && ln -s pip $(PIP)3
ifeq ($(UV),$(OWN_UV))
	@sed -n '/^uv==/,/# via/p' requirements-run.lock > $(VENV)/uv.lock
	@$(call any_pip,install --quiet --require-hashes --requirement $(VENV)/uv.lock)
endif
	@touch $@

# The installation leaves a core idle. It compiles the source meanwhile, which the first run would otherwise wait for.
SOURCE := gridaccord_base topology coordinator actors gridaccord
$(RUNS): $(MADE)
	@echo "installing the libraries that a run needs"
	@$(BIN)/python -m compileall -q $(SOURCE) & $(call install_packages,--require-hashes --requirement requirements-run.lock)
	@$(call install_packages,--no-deps --no-build-isolation --editable .)
	@touch $@

$(READY): $(RUNS)
	@echo "installing the libraries for other formats, devices, tests and the manual"
	@$(call install_packages,--require-hashes $(BYTECODE) --requirement requirements.lock)
	@touch $@

# Everything runs from a virtual environment that this file builds: git, make and Python >= 3.11 suffice.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
RUNTIME := $(VENV)/.installed
TOOLS := $(VENV)/.installed-tools

# Exact versions of everything that is installed here, the tools that build it included; `make lock` renews them.
LOCK := requirements.lock
LOWEST_LOCK := requirements-lowest.lock
LOWEST_VENV := .venv-lowest
LOWEST := VENV=$(LOWEST_VENV) LOCK=$(LOWEST_LOCK)
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check
INSTALL := $(PIP) --constraint $(LOCK)

SELECTED := -m 'not long and not tools'
WORKERS := auto
# Many tests wait for processes, so one worker more than cores keeps the cores busy.
BUSY_WORKERS = $$(($$(nproc) + 1))
PYTEST = $(BIN)/python -m pytest --durations=30
APACHE_TESTS := tests/sdk tests/docs tests/metrics
SOURCES := $(patsubst %/__init__.py,%,$(wildcard */__init__.py))

.PHONY: tools prepare demo test test-long test-tools test-apache test-apache-sdk test-apache-admin test-apache-admin-3 test-apache-oldest test-lowest pytest lint lint-console bench pictures interop bytecode lock clean

$(RUNTIME): pyproject.toml kraft/version.py $(LOCK)
	$(PYTHON) -m venv $(VENV)
	$(INSTALL) --upgrade pip
	$(INSTALL) --group build
	$(INSTALL) --no-compile --no-build-isolation --editable ".[uvloop]"
	touch $@

# One test runs the wheel beside kafka-python 2, which gets its own folder: the other tests need version 3.
$(TOOLS): $(RUNTIME)
	$(INSTALL) --no-compile --no-build-isolation --group dev
	$(PIP) --upgrade --no-deps --target $(VENV)/kafka-python-2 kafka-python==2.2.15
	touch $@

tools: $(TOOLS)

# Installs and downloads for `test-lowest` and `test-apache`, so that CI can do them while other tests run.
prepare: $(TOOLS)
	$(MAKE) tools bytecode $(LOWEST)
	$(BIN)/python -m tests.sdk.servers.downloads

# Both files serve every Python that pyproject.toml allows. The first has the newest versions; the second has the
# lowest versions of the runtime dependencies, and the newest tools that go with them.
RESOLVE := $(BIN)/python -m uv pip compile pyproject.toml --quiet --upgrade --universal --python-version 3.11 \
	--all-extras --no-emit-index-url --no-emit-find-links --no-annotate --custom-compile-command "make lock"

lock: $(RUNTIME)
	$(PIP) uv
	$(RESOLVE) --group dev --output-file $(LOCK)
	$(RESOLVE) --resolution lowest-direct --no-deps --output-file $(VENV)/lowest.txt
	$(RESOLVE) --group dev --constraints $(VENV)/lowest.txt --output-file $(LOWEST_LOCK)

# For the many processes that are started below, which would each compile everything where
# PYTHONDONTWRITEBYTECODE is set. The libraries are compiled here and not by pip, so that mypy can run meanwhile.
# As in pip, a library's file that does not compile is no error.
bytecode: $(RUNTIME)
	@$(BIN)/python -m compileall -q $(SOURCES)
	@$(BIN)/python -W ignore -m compileall -qq -x /tests/ $(VENV)/lib || true

demo: bytecode
	$(BIN)/python -m chaos demo $(ARGS)

lint: $(TOOLS)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# The console's JavaScript and CSS. ARGS=--write formats them.
lint-console: $(TOOLS)
	$(BIN)/python -m tests.admin.console.lint $(filter --write,$(ARGS))

# With bytecode enabled, the workers share the modules whose assertions pytest has rewritten.
test: $(TOOLS)
	$(MAKE) -j2 lint bytecode
	PYTHONDONTWRITEBYTECODE= $(MAKE) pytest WORKERS=$(BUSY_WORKERS)

pytest: $(TOOLS) bytecode
	$(PYTEST) -n $(WORKERS) $(SELECTED) $(ARGS)

test-long:
	$(MAKE) pytest SELECTED="-m long"

# The console in a browser, the metrics in Prometheus, and `kraft top` in a terminal.
test-tools: lint-console
	$(MAKE) pytest SELECTED="-m tools"

# Tests against Apache Kafka and a schema registry. Both need Java 17, and Maven fetches them to ~/.cache/kraft-node.
KAFKA := 4
BESIDE_APACHE = $(BIN)/python -m tests.sdk.servers --release $(KAFKA)

# The administration's tests mostly wait, so the two releases are tested side by side.
test-apache:
	$(MAKE) test-apache-sdk
	$(MAKE) -j2 --output-sync=recurse test-apache-admin test-apache-admin-3

test-apache-admin-3:
	$(MAKE) test-apache-admin KAFKA=3

test-apache-sdk: $(TOOLS) bytecode
	$(BESIDE_APACHE) -- $(PYTEST) -n 3 -m apache $(or $(ARGS),$(APACHE_TESTS))

# One test at a time and in a fixed order, because some tests change the whole cluster. The console's tests also need Chromium.
test-apache-admin: $(TOOLS) bytecode
	$(BESIDE_APACHE) --cluster -- $(PYTEST) -p no:randomly -m apache $(or $(ARGS),tests/admin)

test-apache-oldest:
	$(MAKE) test-apache-sdk KAFKA=2

# The tests of the code that calls a runtime library, and one failover of a real cluster.
LIBRARY_TESTS := $(addprefix tests/, \
	kafkawire logstore/recovery metadata quorum transport security joining metrics formats released cli \
	$(addprefix admin/,frame as_code records top console) \
	$(addprefix sdk/,schemas celery telemetry security reading/test_arrow.py sending/test_value_types.py) \
	chaos/test_report.py cluster/test_cluster_failover.py)
SIMULATIONS := --ignore-glob='*_simulation.py' --ignore-glob='*_model.py'

test-lowest:
	$(MAKE) pytest $(LOWEST) WORKERS=$(BUSY_WORKERS) SELECTED="$(SELECTED) $(SIMULATIONS)" \
		ARGS="$(or $(ARGS),$(LIBRARY_TESTS))"

bench: $(TOOLS) bytecode
	$(BIN)/python -m benchmarks $(ARGS)

# The pictures of README, from a small cluster with live traffic.
pictures: $(TOOLS) bytecode
	$(BIN)/python -m tests.admin.top.picture
	$(BIN)/python -m tests.admin.console.browser.pictures

interop: $(TOOLS) bytecode
	$(BIN)/python -m interop $(ARGS)

clean:
	rm -rf $(VENV) $(LOWEST_VENV) build dist .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache

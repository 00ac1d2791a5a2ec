# Everything runs from a virtual environment that this file builds: git, make and Python >= 3.14 suffice.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
RUNTIME := $(VENV)/.installed
# $(WITH)NAME installs the dependency group NAME of pyproject.toml.
WITH := $(VENV)/.installed-

# Exact versions of everything that is installed here, the tools that build it included; `make lock` renews them.
LOCK := requirements.lock
LOWEST_LOCK := requirements-lowest.lock
LOWEST_VENV := .venv-lowest
LOWEST := VENV=$(LOWEST_VENV) LOCK=$(LOWEST_LOCK)
# UV=uv installs with that program, which is faster than pip but does not read pip's configuration.
ifdef UV
PIP := $(UV) pip install --quiet --python $(BIN)/python
else
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check
endif
INSTALL := $(PIP) --constraint $(LOCK)

# macOS has no nproc, and its make 3.81 cannot keep the output of parallel jobs apart.
CORES = $$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
OUTPUT_SYNC := $(if $(filter output-sync,$(.FEATURES)),--output-sync=recurse)
# Many tests wait for processes, so one worker more than cores keeps the cores busy.
BUSY_WORKERS = $$(($(CORES) + 1))
# tests/targets.py assigns each test to one target. The order of the tests is fixed.
PYTEST = $(BIN)/python -m pytest --durations=30 -p no:randomly
APACHE_TESTS := tests/schemas tests/mirrors tests/sdk tests/docs tests/metrics tests/deploy tests/takeover
SOURCES := $(patsubst %/__init__.py,%,$(wildcard */__init__.py))

# The processes of a target share the modules that one of them has compiled.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help generate tools demo lint lint-console bench docs pictures interop bytecode kernels lock clean release manifest test-newest \
	test test-without-lint test-rest test-full test-long test-simulations test-histories test-planted test-properties test-tools \
	test-alone test-lowest test-celery test-containers \
	test-apache test-apache-sdk test-apache-admin test-apache-admin-3 test-apache-oldest test-takeover \
	prepare-windows test-windows test-install lint-platforms release-check release-tools kerberos-tools search select-tests \
	mutation

help:
	@echo 'make test           lint, types and the quick tests; .ci/run runs all that CI runs'
	@echo 'make lint           ruff, mypy and the import contracts'
	@echo 'make generate       renews the generated pages and files'
	@echo 'make tools          installs the libraries of all tests, for .venv/bin/pytest FOLDER'
	@echo 'make demo           kills nodes of a cluster, and compares every record'
	@echo 'make search         simulates clusters with new seeds; ARGS="--for 5m"'
	@echo 'make interop        runs other Kafka clients against this broker'
	@echo 'make bench          runs the benchmarks'
	@echo 'make docs           builds the manual as a site, in build/docs/site'
	@echo 'make release-check  runs all that CI leaves out, for hours'

$(RUNTIME): pyproject.toml kraft/version.py $(LOCK)
	$(PYTHON) -m venv $(if $(UV),--without-pip) $(VENV)
	$(INSTALL) --upgrade pip
	$(INSTALL) --no-compile --group build
	$(INSTALL) --no-compile --no-build-isolation --editable ".[uvloop]"
	touch $@

# Compiles the record kernels again if their source has changed.
kernels: $(RUNTIME)
	@$(BIN)/python hatch_build.py

$(WITH)%: $(RUNTIME) | kernels
	$(INSTALL) --no-compile --group $*
	touch $@

# gssapi comes as source, and needs krb5-config and Cython. Tests need no optimised build, which takes longer.
$(WITH)kerberos: $(RUNTIME)
	CFLAGS="-O0 -g0" $(INSTALL) --no-compile --group kerberos
	touch $@

# One test runs the wheel beside kafka-python 2, which gets its own folder: the other tests need version 3.
$(VENV)/kafka-python-2: $(RUNTIME)
	$(PIP) --upgrade --no-deps --target $@ kafka-python==2.2.15
	touch $@

# Only mutmut's operators are used. Its command needs a newer click than Faust allows.
$(VENV)/mutmut: $(RUNTIME)
	$(PIP) --upgrade --no-deps --target $@ mutmut==3.10.0 libcst==1.10.0
	touch $@

# The readers of Iceberg tables include DuckDB with its extensions, whose packages hold DuckDB at their version.
$(VENV)/duckdb-reader: $(RUNTIME)
	$(PIP) --upgrade --target $@ $(foreach name,avro httpfs iceberg,duckdb-extension-$(name)==2.0.0)
	touch $@

# Quix Streams needs its own version of confluent-kafka.
$(VENV)/quixstreams: $(RUNTIME)
	$(PIP) --upgrade --target $@ 'quixstreams>=3,<4'
	touch $@

# A collection compiles the tests and what they import. Otherwise each worker would compile the same modules.
# The run itself reports an error of the collection.
$(addprefix $(VENV)/.compiled-,test test-full): $(VENV)/.compiled-%: $(WITH)%
	$(BIN)/python -m compileall -q -j0 $(SOURCES)
	$(PYTEST) --target=$* --collect-only -q >/dev/null || true
	touch $@

# Everything from PyPI that needs no system package.
tools: $(WITH)dev $(VENV)/kafka-python-2

# Both files serve every Python that pyproject.toml allows. The first has the newest versions; the second has the
# lowest versions of the runtime dependencies, and the newest tools that go with them.
RESOLVE := $(BIN)/python -m uv pip compile pyproject.toml --quiet --upgrade --universal --python-version 3.14 \
	--all-extras --no-emit-index-url --no-emit-find-links --no-annotate --custom-compile-command "make lock"

$(BIN)/uv: $(RUNTIME)
	$(PIP) uv==0.14.1
	touch $@

lock: $(BIN)/uv
	$(RESOLVE) --group dev --output-file $(LOCK)
	$(RESOLVE) --resolution lowest-direct --no-deps --output-file $(VENV)/lowest.txt
	$(RESOLVE) --group dev --constraints $(VENV)/lowest.txt --output-file $(LOWEST_LOCK)

# The many processes that start at once would each compile the same modules.
bytecode: kernels
	@$(BIN)/python -m compileall -q -j0 $(SOURCES)

demo: bytecode
	$(BIN)/python -m chaos demo $(ARGS)

lint: $(WITH)lint
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# The types as on Windows and on macOS.
lint-platforms: $(WITH)lint
	$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin

# The console's JavaScript and CSS. ARGS=--write formats them.
lint-console: $(WITH)test-tools
	$(BIN)/python -m tests.admin.console.lint $(filter --write,$(ARGS))

test: $(WITH)test $(WITH)lint
	$(MAKE) -j2 lint test-without-lint

# The profile `quick` tries a fifth of the examples. CI sets HYPOTHESIS_PROFILE=suite, which tries them all.
test-without-lint: $(VENV)/.compiled-test
	HYPOTHESIS_PROFILE=$(or $(HYPOTHESIS_PROFILE),quick) $(PYTEST) --target=test -n $(BUSY_WORKERS) --dist=loadfile $(ARGS)

# The modules that tests/selection/deferred.txt takes out of `make test`.
test-rest: $(WITH)test bytecode
	$(PYTEST) --target=test-rest -n $(BUSY_WORKERS) --dist=loadfile $(ARGS)

# Renews that list by measuring both targets.
select-tests: $(WITH)test
	rm -rf build/test-selection
	HYPOTHESIS_PROFILE=quick $(BIN)/python -m pytest -q -p no:randomly -p tests.selection.measuring \
		--target=test --target=test-rest -n auto --dist=loadfile
	$(BIN)/python -m tests.selection.choosing

test-full: $(VENV)/.compiled-test-full $(VENV)/kafka-python-2 bytecode
	$(PYTEST) --target=test-full -n $(BUSY_WORKERS) $(ARGS)

# The long tests, and the properties of `make test` again, with random examples and in a random order.
test-long: $(WITH)test-long $(WITH)kerberos $(VENV)/duckdb-reader $(VENV)/quixstreams bytecode
	HYPOTHESIS_PROFILE=$(or $(HYPOTHESIS_PROFILE),random) $(BIN)/python -m pytest --durations=30 \
		--target=test-long -n auto -o faulthandler_timeout=3000 $(ARGS)
	$(if $(ARGS),,$(MAKE) test-properties)

# The tests that saturate the machine themselves, one at a time.
test-alone: $(WITH)test-long bytecode
	$(PYTEST) --target=test-alone $(ARGS)

test-properties: $(WITH)test-long
	HYPOTHESIS_PROFILE=$(or $(HYPOTHESIS_PROFILE),random) $(BIN)/python -m pytest -n auto \
		--target=test --target=test-rest -k 'hypothesis or _model.py'

# Simulated histories with fixed seeds. They run in virtual time, so in CI they can take what other tests leave
# of the cores, however little that is.
test-simulations: $(WITH)test-full bytecode
	$(PYTEST) --target=test-simulations -n auto --dist=worksteal -o faulthandler_timeout=3000 $(ARGS)

# The fixed seeds that CI has no time for, and the whole sweeps.
test-histories: $(WITH)test-full bytecode
	$(PYTEST) --target=test-histories -n auto --dist=worksteal -o faulthandler_timeout=3000 $(ARGS)

# Each planted bug must be found. These tests check the checks, and not the product.
test-planted: $(WITH)test-full bytecode
	$(PYTEST) --target=test-planted -n auto --dist=worksteal -o faulthandler_timeout=3000 $(ARGS)

# New seeds of all simulations. ARGS="--for 5m --layer bucket" narrows the search.
search: bytecode
	$(BIN)/python -m chaos search --for 1h --jobs $(CORES) $(ARGS)

# A random sample of mutants of the code that can cost a record; lists the survivors. ARGS=--help has the options.
mutation: $(WITH)test $(VENV)/mutmut bytecode
	PYTHONPATH=$(abspath $(VENV))/mutmut $(BIN)/python -m tests.mutation --jobs $(CORES) $(ARGS)

# The console in a browser, the metrics in Prometheus, `kraft top` in a terminal, buckets on real servers, and Kerberos.
test-tools: lint-console $(WITH)kerberos bytecode
	$(PYTEST) --target=test-tools -n auto $(ARGS)

# Tests against Apache Kafka and a schema registry. Both need Java 25, and Maven fetches them to ~/.cache/kraft-node.
KAFKA := 4
BESIDE_APACHE = $(BIN)/python -m tests.sdk.servers --release $(KAFKA)

# The administration's tests mostly wait, so the two releases are tested side by side.
test-apache:
	$(MAKE) test-apache-sdk
	$(MAKE) -j2 $(OUTPUT_SYNC) test-apache-admin test-apache-admin-3

test-apache-admin-3:
	$(MAKE) test-apache-admin KAFKA=3

test-apache-sdk: $(WITH)test-apache bytecode
	$(BESIDE_APACHE) -- $(PYTEST) -n 3 --target=test-apache $(or $(ARGS),$(APACHE_TESTS))

# One test at a time, because some tests change the whole cluster. The console's tests also need Chromium.
test-apache-admin: $(WITH)test-apache bytecode
	$(BESIDE_APACHE) --cluster -- $(PYTEST) --target=test-apache $(or $(ARGS),tests/admin)

test-apache-oldest:
	$(MAKE) test-apache-sdk KAFKA=2

# Takeovers of Apache Kafka's directories, each compared with Kafka's own restart. ARGS="4 12" runs two seeds.
test-takeover: $(WITH)test bytecode
	$(BIN)/python -m tests.takeover.oracle $(ARGS)

# The tests of the code that calls a runtime library, and one failover of a real cluster.
LIBRARY_TESTS := $(addprefix tests/, \
	$(addprefix kafkawire/,test_compression.py test_records.py) coordinator/test_patterns.py \
	metadata/test_metadata_serde.py quorum/test_quorum_on_a_real_loop.py formats transport cli metrics \
	takeover/test_zookeeper_session.py \
	$(addprefix security/,tls sasl/test_oauth.py) joining/test_certificate_keeper.py schemas \
	$(addprefix admin/,frame as_code records/test_decoding.py top console) \
	$(addprefix sdk/,schemas celery django/test_backend.py django/test_worker.py telemetry) \
	$(addprefix sdk/,reading/test_arrow.py sending/test_value_types.py) \
	$(addprefix bucket/store/,test_cloud.py test_secrets.py) \
	$(addprefix iceberg/,test_columns_of_records.py test_fast_decoders.py test_upkeep.py) \
	$(addprefix iceberg/,test_cdc.py test_hard_columns.py test_json_oracle.py test_query_warnings.py test_sql_command.py) \
	chaos/test_report.py cluster/test_cluster_failover.py::test_sigterm_moves_leaderships_first)

# The chords need the databases' libraries of test-full.
test-lowest:
	$(MAKE) $(LOWEST_VENV)/.installed-test-lowest $(LOWEST)
	HYPOTHESIS_PROFILE=quick $(LOWEST_VENV)/bin/python -m pytest --durations=30 -p no:randomly -n $(BUSY_WORKERS) \
		--target=test --target=test-rest --target=test-full --ignore=tests/sdk/celery/test_chords.py \
		$(or $(ARGS),$(LIBRARY_TESTS))

# The tests on the newest Python that pyproject.toml names, in an environment of its own.
PYTHONS := $(shell sed -n 's/.*"Programming Language :: Python :: \(3\.[0-9]*\)".*/\1/p' pyproject.toml)
NEWEST = PYTHON=$$(.ci/find-python $(lastword $(PYTHONS))) VENV=.venv-newest

test-newest:
	$(MAKE) --keep-going test-without-lint test-rest test-full $(NEWEST)

# The wheel in Windows' CPython. Needs Wine, MinGW's linker and micromamba.
$(VENV)/.prepared-windows: $(WITH)pytest .ci/wine
	.ci/wine prepare
	touch $@

prepare-windows: $(VENV)/.prepared-windows

test-windows: prepare-windows
	.ci/wine install
	.ci/wine test $(ARGS)

# Celery's and kombu's own integration tests, with this broker. Needs redis-server. ARGS="--suite kombu" runs one.
SOURCE_PACKAGES := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kraft-node/source-packages

test-celery: $(WITH)test-celery bytecode
	$(BIN)/python -m pip download --quiet --disable-pip-version-check --constraint $(LOCK) --no-deps \
		--no-binary celery,kombu --no-build-isolation --dest $(SOURCE_PACKAGES) celery kombu
	$(BIN)/python -m interop.celery $(SOURCE_PACKAGES) $(ARGS)

# The image under the user's Docker or podman, or else in the rig of tests/containers/rig. The chart runs in the rig.
$(VENV)/testcontainers: $(RUNTIME)
	$(INSTALL) --upgrade --target $@ 'testcontainers>=4.15,<5'
	touch $@

test-containers: $(WITH)test $(VENV)/testcontainers
	PYTHONPATH=$(abspath $(VENV))/testcontainers $(PYTEST) --target=test-containers -o faulthandler_timeout=3000 $(ARGS)

# Every generated file that needs no measurement. A generator that fails leaves its page as it was.
write = $(BIN)/python -m $(1) > $(VENV)/generated.md && cp $(VENV)/generated.md $(2)

generate: tools
	$(call write,metadata.configs.docs,docs/configuration.md)
	$(call write,kafkawire.apis_page,docs/protocol.md)
	$(call write,tests.sdk.api.reference_page,docs/sdk/reference.md)
	$(call write,tests.docs.command_reference,docs/admin/reference.md)
	$(call write,kraft.server.metrics.reference_page,docs/metrics.md)
	$(BIN)/python -m tests.docs.lists
	$(BIN)/python -m benchmarks.pages
	$(MAKE) manifest
	WRITE_OUTPUTS=1 $(BIN)/python -m pytest -q -n auto tests/docs/test_commands.py::test_the_lines_run

# deploy/kubernetes.yaml, from the chart. Takes helm from the PATH, or installs it with micromamba.
manifest: $(RUNTIME)
	$(BIN)/python -m tests.deploy.chart

bench: tools bytecode
	$(BIN)/python -m benchmarks $(ARGS)

# The manual as a site with search, in build/docs/site. A broken link fails the build.
docs: $(WITH)docs
	$(BIN)/python -m tests.docs.site

# The pictures of README, from a small cluster with live traffic.
pictures: $(WITH)test-tools bytecode
	$(BIN)/python -m tests.admin.top.picture
	$(BIN)/python -m tests.admin.console.browser.pictures

# Everything that CI leaves out. ARGS=tests or ARGS=simulations runs one half, and ARGS=test-windows one stage.
release-check:
	$(PYTHON) .ci/release_check.py $(ARGS)

# What the stages of the release check would otherwise install into the same environment at the same time.
release-tools: tools $(addprefix $(WITH),pytest lint test test-full test-long test-apache test-celery) bytecode
kerberos-tools: $(WITH)kerberos

# A wheel, a git URL and the sdist, each installed outside the checkout, without a lock file, and then used.
test-install:
	$(PYTHON) .ci/install_check.py $(ARGS)

# The sdist, and this system's wheels for each supported Python, in dist/.
release:
	$(PYTHON) .ci/release.py

interop: $(WITH)interop $(VENV)/duckdb-reader bytecode
	$(BIN)/python -m interop $(ARGS)

clean:
	rm -rf $(VENV) $(LOWEST_VENV) .venv-newest build dist .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache
	rm -rf kafkawire/kernels/_compiled

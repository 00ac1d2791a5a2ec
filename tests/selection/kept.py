"""The modules that always run in `make test`, whatever their coverage."""

_UNMEASURED = (
    "tests/chaos/test_random_histories.py",
    "tests/cluster/",
    "tests/node/protocol/requests/",
)
"""The measurement does not see the work of their child processes."""

_COMPARISONS = (
    "tests/admin/cluster/test_config_commands.py",
    "tests/admin/console/test_permissions.py",
    "tests/admin/frame/test_flag_values.py",
    "tests/admin/frame/test_synonyms.py",
    "tests/cli/test_dev_timings.py",
    "tests/cli/test_plain_arguments.py",
    "tests/docs/",
    "tests/formats/test_versions.py",
    "tests/interop/test_permission_matrix.py",
    "tests/kafkawire/test_api_table.py",
    "tests/kafkawire/test_client_messages.py",
    "tests/kafkawire/test_fetch.py",
    "tests/kafkawire/test_group_traffic.py",
    "tests/kafkawire/test_headers.py",
    "tests/kafkawire/test_messages.py",
    "tests/kafkawire/test_produce.py",
    "tests/kafkawire/test_varints.py",
    "tests/metadata/controller/test_two_sizes.py",
    "tests/metadata/test_config_keys.py",
    "tests/metadata/test_key_levels.py",
    "tests/metadata/test_metadata_serde.py",
    "tests/metrics/test_page.py",
    "tests/metrics/test_request_series.py",
    "tests/mirrors/test_copied_configs.py",
    "tests/mirrors/test_moving_page.py",
    "tests/mutation/test_subject.py",
    "tests/node/protocol/connections/test_frames.py",
    "tests/released/test_completeness.py",
    "tests/repository/",
    "tests/sdk/api/test_names.py",
    "tests/sdk/telemetry/test_metrics.py",
    "tests/syncs/test_sweep.py",
    "tests/transport/test_limits_fit.py",
)
"""They compare with an oracle, a table or a generated page. That covers few lines, but catches much."""

ALWAYS_KEPT = (*_UNMEASURED, *_COMPARISONS)

"""A preview shows the refusal that the change would meet."""

import pytest


def refusal(cli, line, *flags, status=1, **options):
    """The error, which must be the same with and without a preview."""
    previewed, executed = (
        cli(line, mode, *flags, status=status, **options).stderr for mode in ("--dry-run", "--execute")
    )
    assert previewed == executed
    return executed


def test_a_compacted_topic_cannot_be_truncated(cli, name):
    cli("topics create -p 1 -c cleanup.policy=compact", name)
    cli("produce -k key", name, "value")
    assert "only compacted" in refusal(cli, f"topics truncate {name}")


def test_a_quota_is_validated_by_the_cluster(cli):
    assert "INVALID_REQUEST" in refusal(cli, "quotas set --ip 127.0.0.1 connection_creation_rate=0.5")


@pytest.mark.parametrize(
    "line", ["users set ann,bob", "users set User:ann", "quotas set --user ann,bob request_percentage=5"]
)
def test_a_list_is_not_taken_for_a_name(cli, line):
    assert "ann" in refusal(cli, line, status=2)


@pytest.mark.cluster
async def test_a_missing_permission_shows_in_the_preview(offline_cli, secured, name):
    await secured.add_user(name)
    admin = secured.flags("admin")
    await offline_cli.run("topics create", name, *admin)
    await offline_cli.run(f"acls create --principal {name} --topic {name} --operation describe", *admin)
    for verb in ("truncate", "delete"):
        preview = await offline_cli.run(f"topics {verb} {name} --dry-run", *secured.flags(name), status=None)
        assert preview.status
        assert "you lack DELETE" in preview.stderr

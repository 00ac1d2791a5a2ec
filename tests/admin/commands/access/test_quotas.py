"""`kraft quotas`."""


def test_quotas_are_set_listed_and_deleted(cli, name):
    done = cli(f"quotas set --user {name} producer_byte_rate=10MiB/s request_percentage=12.5")
    assert "older brokers" not in done.stderr
    cli(f"quotas set --user {name} --client-id '<default>' consumer_byte_rate=2048")
    assert cli("quotas list --user", name).rows[1:] == [
        f"{name} - - producer_byte_rate 10.0 MiB/s",
        f"{name} - - request_percentage 12.5 %",
        f"{name} <default> - consumer_byte_rate 2.0 KiB/s",
    ]
    cli(f"quotas delete --user {name} request_percentage")
    cli(f"quotas delete --user {name} --client-id '<default>'")
    assert cli.json("quotas delete --user", name)["limits"] == {"producer_byte_rate": 10 * 2**20}
    assert cli.json("quotas list --user", name) == {"quotas": []}


def test_a_protected_cluster_asks_before_the_quota_of_an_address_changes(protected_cli):
    for line in ("quotas set --ip 127.0.0.9 connection_creation_rate=50", "quotas delete --ip 127.0.0.9"):
        protected_cli(line, status=7)
        assert "50/s" in protected_cli(line, "--confirm", "live").stdout


def test_mistakes_give_one_line(cli, name):
    for words, status, message in (
        ("set producer_byte_rate=1", 2, "--user"),
        (f"set --user {name} --ip 127.0.0.9 producer_byte_rate=1", 2, "or else --ip"),
        (f"set --user {name} producer_rate=1", 2, "'producer_byte_rate'?"),
        (f"set --user {name} producer_byte_rate=0", 2, "delete the quota"),
        (f"set --user {name} request_percentage=much", 2, "positive number"),
        (f"set --user User:{name} producer_byte_rate=1", 2, f"--user {name}"),
        ("set --client-id '*' producer_byte_rate=1", 2, "<default>"),
        (f"delete --user {name}", 1, "has no quotas"),
    ):
        (line,) = cli(f"quotas {words}", status=status).stderr.splitlines()
        assert message in line

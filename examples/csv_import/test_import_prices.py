import os
import subprocess
import sys
from itertools import islice

import import_prices

import kraft
from kraft.testing import Cluster


def test_each_row_becomes_a_record(kafka: Cluster) -> None:
    output = subprocess.check_output(
        [sys.executable, import_prices.__file__],
        input=b"product,cents\ntea,350\ncake,420\n",
        env={**os.environ, "BOOTSTRAP_SERVERS": kafka.bootstrap_servers},
    )
    assert output == b"2 prices\n"
    with (
        kraft.sync.connect(kafka.bootstrap_servers) as k,
        k.topic("prices", key=str, value=import_prices.Price).read() as records,
    ):
        assert {record.key: record.value.cents for record in islice(records, 2)} == {"tea": 350, "cake": 420}

"""Loads CSV rows with the columns `product` and `cents`: `python import_prices.py < prices.csv`."""

import csv
import os
import sys
from collections.abc import Iterable
from dataclasses import dataclass

import kraft


@dataclass
class Price:
    product: str
    cents: int


def load(servers: str, lines: Iterable[str]) -> int:
    """Send each row to a compacted topic, and return the number of rows."""
    with kraft.sync.connect(servers, client_id="import-prices") as k:
        prices = k.topic("prices", key=str, value=Price)
        prices.create(config={"cleanup.policy": "compact"}, exist_ok=True)
        rows = (Price(row["product"], int(row["cents"])) for row in csv.DictReader(lines))
        return prices.send_many(rows, key=lambda price: price.product)


if __name__ == "__main__":
    print(load(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092"), sys.stdin), "prices")

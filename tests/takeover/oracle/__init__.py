"""Apache Kafka as the oracle of takeovers: `make test-takeover`.

A seeded history (`history.py`) runs on real Kafka, which then stops or is killed. Kafka restarts on one copy
of its directories, and nodes take over another copy. Clients must see the same in both (`view.py`).
`trial.py` has the steps, and `settings.py` the kinds of cluster.
"""

"""The lists of events, findings, routes, metrics and settings. `python -m tests.docs.lists` writes them."""

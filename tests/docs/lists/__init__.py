"""The lists of log events, findings, routes and settings. `python -m tests.docs.lists` writes them."""

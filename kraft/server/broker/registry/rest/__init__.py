"""Confluent's REST API as a function, without HTTP. `api` has the table of routes."""

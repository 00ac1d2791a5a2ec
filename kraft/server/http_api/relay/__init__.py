"""Connections to the brokers' dispatchers, for a caller that has logged in over HTTP."""

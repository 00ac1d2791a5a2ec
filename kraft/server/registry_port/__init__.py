"""Serves the schema registry over HTTP: on a broker's node.listener, and on a listener of its own."""

"""Certificates, first users and secrets, as nodes and commands make and store them."""

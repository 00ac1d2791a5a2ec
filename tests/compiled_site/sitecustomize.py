"""Loads the compiled build's modules in every Python process that has this folder on its PYTHONPATH."""

from kraft import compiled

compiled.load()

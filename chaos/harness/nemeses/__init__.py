"""Nemeses: one small class per fault kind, listed by name in `registry`."""

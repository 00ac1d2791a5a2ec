"""Contexts: named clusters with their settings."""

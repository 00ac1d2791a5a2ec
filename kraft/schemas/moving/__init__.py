"""The state of another registry, as an import and a mirror read it."""
